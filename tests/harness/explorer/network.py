"""Sets of messages in flight. A set is an integer, with one bit for each message that any member has ever sent.

An acknowledgement that waits for its sender's disk is in the set too, under another bit. It cannot be delivered until
that write completes, and a crash of the sender removes it. If it were part of the sender's state instead, every
combination of waiting acknowledgements would be another state of that member.
"""

from collections import defaultdict
from collections.abc import Iterator

from raftkeeper.raft import MemberId, Message


class Network:
    """Assigns the bits."""

    def __init__(self) -> None:
        self.addressed_to: dict[MemberId, int] = defaultdict(int)
        """The messages that can be delivered to each member."""
        self.held_by: dict[MemberId, int] = defaultdict(int)
        """The messages that wait for each member's disk."""
        self._bits: dict[tuple[type, Message, int], int] = {}
        self._messages: dict[int, tuple[Message, int]] = {}

    def bit_of(self, message: Message, awaited: int = 0) -> int:
        """Return the bit of a message. If it waits for a write, `awaited` is the number of that Ready."""
        # Messages of different types can be equal.
        bit = self._bits.setdefault((type(message), message, awaited), 1 << len(self._bits))
        self._messages[bit] = (message, awaited)
        if awaited:
            self.held_by[message.sender] |= bit
        else:
            self.addressed_to[message.to] |= bit
        return bit

    def list_messages(self, messages: int) -> Iterator[tuple[int, Message, int]]:
        """Yield the bit, the content and the awaited Ready of each message in a set."""
        while messages:
            bit = messages & -messages
            yield bit, *self._messages[bit]
            messages ^= bit

    def release(self, messages: int, sender: MemberId, persisted_number: int) -> int:
        """Return a set in which the messages that waited for the sender's durable writes can be delivered."""
        for bit, message, awaited in self.list_messages(messages & self.held_by[sender]):
            if awaited <= persisted_number:
                messages = messages & ~bit | self.bit_of(message)
        return messages
