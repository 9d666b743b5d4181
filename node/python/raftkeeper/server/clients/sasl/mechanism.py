"""The interface of a SASL mechanism."""

from typing import NamedTuple, Protocol


class StepResult(NamedTuple):
    """The server's response to one token."""

    token: bytes | None
    """The token to send. None only in the final step, where Java clients expect a null token."""
    name: str | None = None
    """The authenticated name. Set only in the final step."""


class Exchange(Protocol):
    """One client's authentication exchange."""

    def step(self, token: bytes) -> StepResult:
        """Process the client's next token, or raise AuthenticationFailed."""


class Mechanism(Protocol):
    """A factory for the exchanges of one SASL mechanism."""

    def begin(self) -> Exchange:
        """Start an exchange with a new client."""
