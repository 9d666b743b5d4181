"""Server side of SASL GSSAPI (RFC 4752), which authenticates clients with Kerberos tickets.

The gssapi package is optional because it must be compiled against the system's Kerberos library.
Only this module and `peers/member_tickets.py` import it.
"""

from pathlib import Path

import gssapi

from raftkeeper.protocol.sasl import AuthenticationFailed
from raftkeeper.server.clients.sasl.mechanism import StepResult
from raftkeeper.server.settings.name_rules import NameRules

NO_LAYER = b"\x01\0\0\0"
"""The server's offer of SASL security layers, which contains only "no security layer".

Use TLS to protect the traffic.
"""

LAYER_BYTES = 4


class KerberosMechanism:
    """The GSSAPI mechanism, which accepts tickets for any service principal in a keytab.

    The keytab is read again for each client.
    """

    def __init__(self, keytab: Path, rules: NameRules) -> None:
        """Load the keytab, or raise OSError or ValueError if it has no usable key."""
        keytab.open("rb").close()  # Opening the file first gives a clearer error than GSSAPI does.
        self._rules = rules
        try:
            self._credentials = gssapi.Credentials(
                usage="accept", mechs=[gssapi.MechType.kerberos], store={"keytab": str(keytab)}
            )
        except gssapi.exceptions.GSSError as error:
            raise ValueError(f"{keytab} has no usable key: {error}") from error

    def begin(self) -> KerberosExchange:
        """Start an exchange. The client's first token contains its ticket."""
        context = gssapi.SecurityContext(creds=self._credentials, usage="accept")
        return KerberosExchange(context, self._rules)


class KerberosExchange:
    """One client's GSSAPI exchange."""

    def __init__(self, context: gssapi.SecurityContext, rules: NameRules) -> None:
        self._context = context
        self._rules = rules
        self._has_offered = False

    def step(self, token: bytes) -> StepResult:
        """Process the client's next token, or raise AuthenticationFailed."""
        try:
            return self._step(token)
        except gssapi.exceptions.GSSError as error:
            raise AuthenticationFailed(str(error)) from error

    def _step(self, token: bytes) -> StepResult:
        context = self._context
        if not context.complete:
            output = context.step(token)
            if output or not context.complete:
                return StepResult(output or b"")
        if not self._has_offered:
            self._has_offered = True
            return StepResult(context.wrap(NO_LAYER, encrypt=False).message)
        chosen = context.unwrap(token).message
        # The first four bytes hold the chosen security layer and buffer size, and the rest is the requested
        # authorization ID. Like ZooKeeper, ignore that ID and use the ticket's principal.
        if len(chosen) < LAYER_BYTES or chosen[0] != NO_LAYER[0]:
            raise AuthenticationFailed(
                "client requested a Kerberos security layer, which is not supported"
            )
        own_realm = str(context.target_name).rpartition("@")[2]
        return StepResult(None, self._rules.id_of(str(context.initiator_name), own_realm))
