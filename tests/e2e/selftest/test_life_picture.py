"""The picture of a cluster's life shows exactly what was recorded."""

from xml.etree import ElementTree as ET

import pytest

from e2e.demos.life import Command, Look, Recording
from e2e.demos.life_picture import draw, fitting, per_second, strips, tells

LOOKS = [
    Look(0.0, 0, {"zoo-0": "starting"}, {"zoo-0": "dev"}),
    Look(1.0, 10, {"zoo-0": "leader"}, {"zoo-0": "dev"}),
    Look(2.0, 110, {"zoo-0": "leader"}, {"zoo-0": "dev"}),
    Look(3.0, 110, {}, {}),
    Look(4.0, 130, {"zoo-0": "follower"}, {"zoo-0": "next"}),
]


def test_a_pause_is_shown_as_a_pause() -> None:
    """A second without an acknowledged write has the value zero."""
    assert list(per_second([(look.at, look.acknowledged) for look in LOOKS])) == [
        (1, 100),
        (2, 0),
        (3, 20),
    ]


def test_counts_between_two_looks_are_shared_by_time() -> None:
    """If a look is half a second late, half of its count belongs to the second before."""
    assert list(per_second([(1.0, 10), (2.5, 160), (3.0, 160)])) == [(1, 100), (2, 50)]


def test_a_pod_is_what_it_was_seen_as() -> None:
    """Equal looks make one strip, a missing pod makes a gap, and a new image has another colour."""
    assert strips(LOOKS, "zoo-0") == [
        ("starting", 0.0, 1.0),
        ("leader", 1.0, 3.0),
        ("follower next", 4.0, 4.0),
    ]


@pytest.mark.parametrize("sentence", ['Add <zoo-3> & "wait"', "x" * 500])
def test_any_sentence_of_the_operator_can_be_drawn(sentence: str) -> None:
    """The picture is valid XML for every message, and contains the counts."""
    summary = {"acknowledged": 130, "missing_count": 0, "gap_max_ms": 12}
    recording = Recording([Command(0.0, "kubectl apply")], LOOKS, [(0.5, sentence)], [3.0], summary)
    root = ET.fromstring(draw(recording))
    words = " ".join(root.itertext())
    assert "130 writes acknowledged, 0 lost" in words
    assert sentence[:20] in words


def test_waiting_and_ordinary_objects_are_left_out() -> None:
    """The lanes show this already. Changes of the ensemble have a sentence."""
    assert not tells("zoo-3 is to be added: it does not answer yet")
    assert not tells("Service zoo differs from the spec")
    assert tells("zoo-0 has an old template and leads; zoo-2 takes over")


def test_command_that_would_run_into_the_next_one_is_shortened() -> None:
    """The word `kubectl` is left out if there is not enough space."""
    assert fitting("kubectl scale rk/zoo", 400) == "kubectl scale rk/zoo"
    assert fitting("kubectl scale rk/zoo", 120) == "scale rk/zoo"
