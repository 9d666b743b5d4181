"""Prints the steps to a violation as a scenario, which can be saved in node/tests/scenarios/scenarios.

The steps run again in an ordinary scenario with all members, without the search's fingerprints and caches.
"""

import textwrap
from collections.abc import Sequence

from harness.explorer.bounds import Bounds
from harness.explorer.members import Move
from harness.scenarios.cluster_runner import ClusterScenario
from harness.sim.failure import SimFailure
from raftkeeper.raft import Message

COMMENT_WIDTH = 80


class _NotInFlight(Exception):
    """A step delivers a message that no earlier step has sent."""


def show_trace(bounds: Bounds, moves: Sequence[Move], failure: SimFailure) -> str:
    """Return the scenario that runs `moves` and ends in `failure`."""
    moves = list(moves)
    # The search takes every step that only causes a reply. Keep those whose reply is delivered in turn.
    for position in reversed(range(len(moves) - 1)):
        if moves[position].is_reply:
            shorter = moves[:position] + moves[position + 1 :]
            try:
                _replay(bounds, shorter)
            except _NotInFlight:
                continue
            moves = shorter
    verdict = textwrap.fill(
        str(failure), COMMENT_WIDTH, initial_indent="# ", subsequent_indent="# "
    )
    return "\n\n".join([*_replay(bounds, moves), verdict]) + "\n"


def _replay(bounds: Bounds, moves: Sequence[Move]) -> list[str]:
    """Run the moves, and return a paragraph for each command."""
    scenario, paragraphs = ClusterScenario(), []

    def run(command: str) -> None:
        paragraphs.append(f"{command}\n----\n{scenario.run(command)}")

    for command in bounds.setup():
        run(command)
    for position, move in enumerate(moves):
        commands = list(move.commands)
        if (message := move.step.message) is not None:
            later = (one.step.message for one in moves[position + 1 :])
            verb = "repeat" if any(_is_same(message, one) for one in later) else "deliver"
            commands[0] = f"{verb} {_select(scenario.network, message)}"
        for command in commands:
            try:
                run(command)
            except Exception as error:
                if not move.failure:
                    raise
                return [*paragraphs, f"{command}\n----\n{type(error).__name__}: {error}"]
    run("state")
    return paragraphs


def _select(network: list[Message], message: Message) -> str:
    """Return the filter that selects only `message`."""
    alike = [one for one in network if type(one) is type(message) and one[:2] == message[:2]]
    if message not in alike:
        raise _NotInFlight(message)
    nth = f" nth={alike.index(message) + 1}" if len(alike) > 1 else ""
    return f"from={message.sender} to={message.to} kind={type(message).__name__}{nth}"


def _is_same(message: Message, other: Message | None) -> bool:
    return type(other) is type(message) and other == message
