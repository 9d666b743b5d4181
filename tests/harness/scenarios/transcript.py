"""Formats messages, effects and states for scenario transcripts."""

from raftkeeper.raft import (
    BASE_LEVEL,
    Append,
    AppendReply,
    Entry,
    EntryKind,
    Heartbeat,
    Membership,
    Message,
    PreVoteReply,
    RaftCore,
    ReadReply,
    ReadRequest,
    Ready,
)


def show_message(message: Message) -> str:
    """Format a message as its sender, receiver, type, term and fields."""
    head = f"{message.sender}→{message.to} {type(message).__name__} term {message.term}"
    if isinstance(message, Append):
        entries = "".join(f" {show_entry(entry)}," for entry in message.entries).rstrip(",")
        after = f"after {message.prev_index}/{message.prev_term}"
        return f"{head}, {after}:{entries or ' nothing'}; commit {message.commit}"
    if isinstance(message, AppendReply):
        if message.accepted:
            return f"{head}: has {message.match_index}"
        return f"{head}: rejected, hint {message.match_index}/{message.hint_term}"
    if isinstance(message, Heartbeat):
        asks = f", sequence {message.sequence}" if message.sequence else ""
        return f"{head}, commit {message.commit}{asks}"
    if isinstance(message, ReadRequest | ReadReply):
        context = f", context {message.context}"
        at = f", from entry {message.read_index} on" if isinstance(message, ReadReply) else ""
        return head + context + at
    if isinstance(message, PreVoteReply):
        return f"{head}, granted {message.granted}"
    rest = zip(message._fields[3:], message[3:], strict=True)
    return head + "".join(f", {name} {value}" for name, value in rest)


def show_effects(member: int, ready: Ready) -> list[str]:
    """Format everything in a Ready except its messages."""
    lines = []
    if ready.soft_state:
        leader = ready.soft_state.leader_id or "none"
        lines.append(f"{ready.soft_state.role.value}, leader {leader}")
    if ready.membership:
        lines.append(show_membership(ready.membership))
    if ready.snapshot:
        lines.append(f"the log restarts after entry {ready.snapshot.index}")
    if ready.hard_state:
        lines.append(f"persist term {ready.hard_state.term}, vote {ready.hard_state.vote}")
    lines += [f"persist {show_entry(entry)}" for entry in ready.entries]
    if ready.committed_on_disk:
        lines.append(f"apply {ready.committed_on_disk[0]}..{ready.committed_on_disk[1]} from disk")
    lines += [f"apply {show_entry(entry)}" for entry in ready.committed]
    lines += [f"read {grant.token} may be served at {grant.index}" for grant in ready.reads]
    lines += [f"read {token} failed" for token in ready.reads_failed]
    if ready.snapshot_fetch:
        fetch = ready.snapshot_fetch
        lines.append(f"fetch the snapshot of {fetch.sender}, which covers {fetch.covers_index}")
    return [f"  {member}: {line}" for line in lines]


def show_state(core: RaftCore) -> list[str]:
    """Format a member's Raft state as two lines."""
    leader = core.leader_id or "none"
    role = f"{core.role.value} in term {core.term}, vote {core.vote}, leader {leader}"
    log = f"log {core.first_index}..{core.last_index}, durable {core.persisted_index}"
    done = f"committed {core.commit_index}, applied {core.applied_index}"
    return [
        f"{core.config.member_id}: {role}; {show_membership(core.membership)}",
        f"   {log}, {done}",
    ]


def show_followers(core: RaftCore) -> list[str]:
    """Format the leader's progress for each follower."""
    return [
        f"{view.member}: {view.state.value}, has {view.match_index}, next {view.next_index},"
        f" {view.in_flight} in flight{', caught up' if view.caught_up else ''}"
        f"{'' if view.active else ', silent'}{f', {view.ineligible}' if view.ineligible else ''}"
        for view in core.followers()
    ]


def show_membership(membership: Membership) -> str:
    parts = [f"voters {_ids(membership.voters)}"]
    if membership.outgoing:
        parts.append(f"joint with {_ids(membership.outgoing)}")
    if membership.learners:
        parts.append(f"learners {_ids(membership.learners)}")
    if membership.level > BASE_LEVEL:
        parts.append(f"level {membership.level}")
    return ", ".join(parts)


def show_entry(entry: Entry) -> str:
    """Format a log entry. The content of a membership entry is shown separately, when it takes effect."""
    kind = EntryKind(entry.kind)
    text = f" {entry.payload.decode()}" if kind is EntryKind.BATCH else f" {kind.name}"
    return f"{entry.index}/{entry.term}{text}"


def _ids(members: frozenset[int]) -> str:
    return ",".join(str(member) for member in sorted(members)) or "none"
