"""A three-member Raft cluster in one process, with no network, disk or clock.

A `RaftCore` does no I/O. The caller feeds it messages and ticks, and performs the work listed in each `Ready` that
it returns. In a real node, the caller is `raftkeeper/server/driver/driver.py`. See
`raftkeeper/raft/__init__.py` for the contract.
"""

import random
from collections import deque

from raftkeeper.raft import EntryKind, InitialState, Membership, Message, RaftConfig, RaftCore

cores = {member: RaftCore(RaftConfig(member, nonce=member), InitialState()) for member in (1, 2, 3)}
states: dict[int, dict[str, str]] = {member: {} for member in cores}
network: deque[Message] = deque()


def work(member: int) -> None:
    """Process a core's pending work in the order that `Ready` requires."""
    core = cores[member]
    while core.may_have_ready:
        ready = core.ready()
        network.extend(ready.messages)
        core.persisted(ready.number)  # a real node must fsync before this call
        network.extend(ready.messages_after_persist)
        for entry in ready.committed:
            if entry.kind == EntryKind.BATCH:
                name, value = entry.payload.decode().split("=")
                states[member][name] = value
            core.applied(entry.index)
        if ready.reset_election_timeout:  # randomized to avoid split votes
            core.set_election_timeout(random.randint(10, 18))


def deliver(sender: int) -> None:
    """Deliver messages until none are left, dropping those addressed to a stopped member."""
    work(sender)
    while network:
        if (message := network.popleft()).to in cores:
            cores[message.to].step(message)
            work(message.to)


def write(payload: bytes) -> int:
    """Tick until a leader is elected, propose the payload, and return the leader's ID."""
    while True:
        for member, core in cores.items():
            core.tick()
            deliver(member)
            if core.may_propose:
                core.propose(payload)
                deliver(member)
                return member


for new_core in cores.values():
    new_core.bootstrap(Membership.of([1, 2, 3]))
leader = write(b"colour=green")
del cores[leader], states[leader]
write(b"size=10")
print(*states.values(), sep="\n")
