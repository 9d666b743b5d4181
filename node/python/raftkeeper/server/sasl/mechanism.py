"""What a mechanism of SASL is to the rest."""

from typing import NamedTuple, Protocol


class LoginRefused(Exception):
    """The client is not who it says, or does not speak the mechanism. The text is for the log."""


class Answer(NamedTuple):
    """What the client gets for a token."""

    token: bytes | None
    """None only at the end, where the mechanism has nothing more to say. Java's clients wait for that."""
    name: str | None = None
    """Who the client is, once that is known. It is the end of the login."""


class Exchange(Protocol):
    """One login of one client."""

    def step(self, token: bytes) -> Answer:
        """Takes what the client has sent. Raises LoginRefused."""


class Mechanism(Protocol):
    """Begins the logins of one kind."""

    def begin(self) -> Exchange:
        """For a client that has not sent anything yet."""
