"""Tests of the latency benchmark that need no servers."""

from __future__ import annotations

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from load import Measurement

from harness.cluster.ports import HOST, free_port
from raftkeeper.bench.options import Workload
from raftkeeper.bench.results import Latency, Result

from . import page, verdicts
from .parts import PARTS, Case, Part
from .results import RAFTKEEPER, ZOOKEEPER, Results, Summary, paired_ratio, summarize
from .wan import TICK_S, WanProxy

PART = {part.name: part for part in PARTS}
SLOW = Summary(1000, p50_ms=160, p99_ms=200, max_ms=300, cpu_us=800, saturated=False, errors=0)
FAST = Summary(3000, p50_ms=80, p99_ms=120, max_ms=300, cpu_us=200, saturated=False, errors=0)
TIMEOUT_S = 60.0


def results_of(part: Part, ours: Summary = FAST) -> Results:
    return {case: {RAFTKEEPER: ours, ZOOKEEPER: SLOW} for case in part.cases}


def outcomes(name: str, ours: Summary = FAST) -> dict[str, bool]:
    evaluated = verdicts.evaluate(PART[name], results_of(PART[name], ours))
    return {f"{one.case.title}: {one.metric}": one.met for one in evaluated}


def sample(completed: int, latency_ms: int, *, errors: int = 0, offered: int = 1000) -> Measurement:
    result = Result(
        seconds=1.0,
        completed=completed,
        requests=completed,
        offered=offered,
        unfinished=0,
        dropped=0,
        latency=Latency({latency_ms * 1_000_000: completed}),
        steps={},
        lag=Latency(),
        errors={-4: errors},
        lost_connections={},
        longest_silence_ms=0.0,
        generator_cpu_s=0.0,
    )
    return Measurement(result, server_cpu_s=0.5)


def test_a_pause_in_one_sample_counts_in_the_summary() -> None:
    samples = [sample(1000, 2), sample(400, 900, errors=3), sample(1000, 1)]
    summary = summarize(Case(Workload.SET, 1000), samples)
    assert summary == Summary(800, 2, 900, max_ms=900, cpu_us=625, saturated=False, errors=3)


def test_every_figure_covers_at_least_30_seconds() -> None:
    assert min(part.timing.samples * part.timing.measured_s for part in PARTS) >= 30


def test_only_an_open_loop_can_be_saturated() -> None:
    assert summarize(Case(Workload.SET, 1000), [sample(900, 50)]).saturated
    assert not summarize(Case(Workload.SET), [sample(900, 50)]).saturated


def test_random_variation_in_a_small_sample_is_not_saturation() -> None:
    assert not summarize(Case(Workload.SET, 200), [sample(180, 400, offered=200)]).saturated


def test_ratios_are_compared_with_the_target_of_their_case() -> None:
    assert outcomes("closed") == {
        "set, closed loop: throughput": True,
        "mixed, closed loop: throughput": False,
    }
    open_loop = outcomes("open", replace(FAST, p50_ms=100))
    assert open_loop["set, 200/s: p50"]
    assert not open_loop["set, 2,000/s: p50"]
    assert not open_loop["set, 2,000/s: p99"]
    assert open_loop["set, 2,000/s: CPU"]
    follower = "80 ms RTT, follower, set, 200/s: p50 in round trips"
    assert outcomes("wan")[follower]
    assert not outcomes("wan", SLOW)[follower]
    assert list(outcomes("disk", replace(FAST, p50_ms=120)).values()) == [True, False, True]
    assert outcomes("serial") == outcomes("tls") == {}


def test_paired_ratio_compares_samples_of_the_same_turn() -> None:
    ours, theirs = (
        summarize(Case(Workload.SET), [sample(completed, 1) for completed in turns])
        for turns in ((200, 1000, 900), (100, 500, 1000))
    )
    assert paired_ratio(ours, theirs, "per_second") == 2


@pytest.mark.parametrize("ours", [replace(FAST, saturated=True), replace(FAST, errors=1)])
def test_no_target_is_met_if_raftkeeper_is_saturated_or_has_errors(ours: Summary) -> None:
    assert set(outcomes("open", ours).values()) == {False}


def test_rerunning_a_part_replaces_only_its_section_and_verdicts() -> None:
    def render_all(text: str, *runs: tuple[str, Summary]) -> str:
        for name, ours in runs:
            text = page.render(text, PART[name], results_of(PART[name], ours), f"Run of {name}.")
        return text

    first = render_all("", ("wan", FAST), ("closed", SLOW), ("open", FAST))
    expected = render_all("", ("open", FAST), ("closed", FAST), ("wan", FAST))
    assert first != expected
    assert render_all(first, ("closed", FAST)) == expected
    assert [expected.count(f"Run of {name}.") for name in ("open", "closed", "wan")] == [1, 1, 1]
    assert (
        "| [open](#latency-against-offered-load) | set, 200/s | p50 | ≤ 0.7 | 0.500 |" in expected
    )


def test_page_shows_a_warning_while_it_contains_smoke_test_results() -> None:
    closed, wan = PART["closed"], PART["wan"]
    text = page.render("", closed, results_of(closed), page.SMOKE_TEST)
    text = page.render(text, wan, results_of(wan), "")
    assert f"## Targets\n\n{page.SMOKE_TEST}" in text
    assert page.SMOKE_TEST not in page.render(text, closed, results_of(closed), "")


@pytest.mark.parametrize("name", ["open", "wan"])
def test_the_page_links_to_the_published_chart(name: str, tmp_path: Path) -> None:
    text = page.publish(PART[name], results_of(PART[name]), "", tmp_path).read_text("utf-8")
    (chart,) = tmp_path.glob("*.svg")
    assert f"]({chart.name})" in text


def test_the_proxy_delays_both_directions_and_preserves_the_data() -> None:
    # Use more data than the socket buffers hold, so that the proxy must handle partial sends.
    data = os.urandom(16 << 20)
    proxy, port = WanProxy(), free_port()
    proxy.rtt_ms = 100
    address = (HOST, proxy.forward(port))
    with (
        socket.create_server((HOST, port)) as listener,
        proxy,
        socket.create_connection(address, TIMEOUT_S) as client,
        ThreadPoolExecutor() as pool,
    ):
        listener.settimeout(TIMEOUT_S)
        with listener.accept()[0] as server:
            server.settimeout(TIMEOUT_S)
            started = time.monotonic()
            client.sendall(b"?")
            server.sendall(server.recv(1))
            assert client.recv(1) == b"?"
            assert time.monotonic() - started > 0.1 - 10 * TICK_S
            pool.submit(client.sendall, data).add_done_callback(lambda _: client.close())
            with server.makefile("rb") as received:
                assert received.read() == data
