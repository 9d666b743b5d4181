"""Three members agree on a log, in one process: no network, no disk, no clock.

A `RaftCore` does nothing by itself: messages and ticks go in, and a `Ready` says what is to be done. A real node does
that in `raftkeeper/server/write_path/driver.py`. The whole contract is in `raftkeeper/raft/__init__.py`.
"""

import random
from collections import deque

from raftkeeper.raft import EntryKind, InitialState, Membership, Message, RaftConfig, RaftCore

cores = {member: RaftCore(RaftConfig(member, nonce=member), InitialState()) for member in (1, 2, 3)}
states: dict[int, dict[str, str]] = {member: {} for member in cores}
network: deque[Message] = deque()


def work(member: int) -> None:
    """Does what a core has ready, in the order that `Ready` asks for."""
    core = cores[member]
    while core.may_have_ready:
        ready = core.ready()
        network.extend(ready.messages)
        core.persisted(ready.number)  # a real node first writes hard state and entries, and syncs
        network.extend(ready.messages_after_persist)
        for entry in ready.committed:
            if entry.kind == EntryKind.BATCH:
                name, value = entry.payload.decode().split("=")
                states[member][name] = value
            core.applied(entry.index)
        if ready.reset_election_timeout:  # so that not all campaign at the same moment
            core.set_election_timeout(random.randint(10, 18))


def deliver(sender: int) -> None:
    """Passes messages on until nobody has anything to say. A member that is gone hears nothing."""
    work(sender)
    while network:
        if (message := network.popleft()).to in cores:
            cores[message.to].step(message)
            work(message.to)


def write(payload: bytes) -> int:
    """Time goes by until somebody leads and takes the write. Returns that member."""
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
