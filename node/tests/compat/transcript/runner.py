"""Run scenarios sequentially against one server and return their recordings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from types import ModuleType

from harness.cluster import Ensemble, Server

from .recording import Recording
from .run import Run
from .stories import STORIES, chance

EXPLORED_STEPS = 500
"""The length of one random walk, which takes about half a second on either server."""


def story_names() -> list[str]:
    return [name(story) for story in STORIES]


def name(story: ModuleType) -> str:
    return story.__name__.rpartition(".")[2]


def run_story(story: ModuleType, server: Server | Ensemble) -> Recording:
    """Run one scenario, and close its clients even if it fails."""
    summary = (story.__doc__ or "").partition("\n")[0]
    recording = Recording(name(story), summary)
    run = Run(server, recording)
    try:
        story.story(run)
    finally:
        run.finish()
    run.close_abandoned_sessions()
    return recording


def walk_on(server: Server | Ensemble, seed: int) -> Recording:
    """Run a random walk with the given seed."""
    recording = Recording(f"random walk {seed}", "")
    run = Run(server, recording)
    try:
        chance.explore(run, seed, EXPLORED_STEPS)
    finally:
        run.finish()
    return recording


def run_stories(server: Server | Ensemble, wanted: Iterable[str] = ()) -> Iterator[Recording]:
    """Run the selected scenarios (by default, all) in their fixed order."""
    names = set(wanted) or set(story_names())
    if unknown := names - set(story_names()):
        raise ValueError(f"unknown scenario: {', '.join(sorted(unknown))}")
    for story in STORIES:
        if name(story) in names:
            yield run_story(story, server)
