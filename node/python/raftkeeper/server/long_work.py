"""Watches the node's work that takes longer as the tree grows (ADR 42)."""

import asyncio
import itertools

from raftkeeper.protocol.serving_state import Service
from raftkeeper.server import limits
from raftkeeper.server.logs import get_logger
from raftkeeper.server.serving import assess_serving
from raftkeeper.server.view import NodeView

log = get_logger(__name__)


async def watch_progress(view: NodeView) -> None:
    """Sample the member's catch-up, and log the work in progress, until cancelled."""
    for sample in itertools.count(1):
        await asyncio.sleep(limits.PROGRESS_SAMPLE_S)
        _sample_catch_up(view)
        if sample % limits.PROGRESS_SAMPLES_PER_LINE:
            continue
        trackers = [view.loading, view.parts.snapshotter.progress] if view.parts else [view.loading]
        for tracker in trackers:
            if tracker.latest.is_active:
                log.info("node.progress", work=tracker.latest.describe(), idle_ms=tracker.idle_ms)


def _sample_catch_up(view: NodeView) -> None:
    parts = view.parts
    if parts is None or parts.driver.installer.is_replacing:
        return  # The loading of a snapshot reports its own progress.
    state = assess_serving(view).state
    if state.is_ready or state.service > Service.NONE:
        view.loading.reset()
        return
    # A follower's commit index ends with its log. Its read barrier tells how far the leader is.
    awaited = [index for index, _ in parts.driver.barriers.granted]
    view.loading.sample_replay(parts.engine.applied_index, max([parts.core.commit_index, *awaited]))
