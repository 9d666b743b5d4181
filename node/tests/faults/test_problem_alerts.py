"""Tests with promtool that a member's problems and restarts fire the shipped alerts."""

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import pytest
from prometheus_client.parser import text_string_to_metric_families
from tests.unit.admin.fake_ensemble import FakeEnsemble
from tests.unit.admin.fake_node import build_view

from harness.faults.diagnosis.alerts import Recording, RuleSet, Scrape, Series, rule_sets
from raftkeeper.admin import problems
from raftkeeper.admin.prometheus import render_metrics
from raftkeeper.server.lifecycle.view import NodeView

pytestmark = [
    pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH"),
    pytest.mark.parametrize("rules", rule_sets(), ids=lambda rules: rules.name),
]

Values = Mapping[Series, float]


async def scrape(view: NodeView) -> Values:
    families = text_string_to_metric_families((await render_metrics(view)).decode())
    return {
        (sample.name, tuple(sample.labels.items())): sample.value
        for family in families
        for sample in family.samples
        if sample.name in {"raftkeeper_problem", "process_start_time_seconds"}
    }


def assert_fired(rules: RuleSet, history: Sequence[Values], *expected: str) -> None:
    """Assert which alerts fire if a member has each of these values for 30 seconds."""
    recording = Recording()
    recording.scrapes[1] = [Scrape(30 * step, values) for step, values in enumerate(history)]
    until_s = 30 * len(history)
    assert not recording.check(rules, expected, until_s=until_s, then_s=0, ignored=["NoLeader"])


async def test_new_problem_fires_an_alert_once_it_lasts(
    rules: RuleSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    healthy = await scrape(build_view())
    monkeypatch.setattr(problems, "_truncation", lambda _parts: [("fan-too-loud", "rattles")])
    troubled = await scrape(build_view())
    assert_fired(rules, [healthy, *[troubled] * 6, *[healthy] * 6])
    assert_fired(rules, [healthy, *[troubled] * 12], "fan-too-loud")


async def test_critical_state_fires_sooner_even_if_it_flaps(rules: RuleSet) -> None:
    view: Any = build_view()
    healthy = await scrape(view)
    view.parts.writer.full = "no space"
    assert_fired(rules, [healthy, await scrape(view)] * 3, "writes-rejected")


async def test_followers_that_catch_up_in_turn_do_not_add_up(rules: RuleSet) -> None:
    view: Any = build_view()
    history = [await scrape(view)]
    for follower in (2, 3):
        view.parts.driver.members = FakeEnsemble(lagging={follower}).members
        history += [await scrape(view)] * 6
    assert_fired(rules, history)
    assert_fired(rules, history + history[-6:], "member-lagging")


async def test_leader_reports_a_lost_voter_but_not_a_rolling_restart(rules: RuleSet) -> None:
    view: Any = build_view()
    history = [await scrape(view)]
    for voter in (2, 3):
        view.parts.driver.members = FakeEnsemble(silent={voter}).members
        history += [await scrape(view)] * 6
    assert_fired(rules, history)
    assert_fired(rules, history + history[-6:], "member-down")


async def test_no_alert_for_a_silent_learner_or_from_a_follower(rules: RuleSet) -> None:
    view: Any = build_view()
    own, second, third = FakeEnsemble(silent={2, 3}).members()
    # A follower does not know who is active.
    members = (own, replace(second, role="learner"), replace(third, active=None))
    view.parts.driver.members = lambda: members
    assert_fired(rules, [await scrape(view)] * 12)


async def test_fourth_restart_fires_an_alert_even_if_the_data_never_loads(rules: RuleSet) -> None:
    view = build_view()
    view.parts = None
    history = []
    for _ in range(5):
        view.started_ms += 30_000
        history.append(await scrape(view))
    assert_fired(rules, history[:4])
    assert_fired(rules, history, "MemberRestarting")
