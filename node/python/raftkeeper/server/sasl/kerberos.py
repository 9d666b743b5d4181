"""GSSAPI (RFC 4752), the server's half: a client shows a ticket of Kerberos for this service.

The library does all that is cryptography. It is not installed with a node, because it has to be compiled against the
Kerberos of the machine. Only this file and `peers/member_tickets.py` load it.
"""

from pathlib import Path

import gssapi

from raftkeeper.server.sasl.mechanism import Answer, LoginRefused
from raftkeeper.server.sasl.name_rules import NameRules

NO_LAYER = b"\x01\0\0\0"
"""What is agreed on after the ticket: requests are neither signed nor encrypted by Kerberos. TLS does that."""

LAYER_BYTES = 4


class KerberosMechanism:
    """The mechanism, for every principal whose key is in the keytab. The library reads that again for each client."""

    def __init__(self, keytab: Path, rules: NameRules) -> None:
        """Raises OSError or ValueError when there are no keys."""
        keytab.open("rb").close()  # the library would say less
        self._rules = rules
        try:
            self._credentials = gssapi.Credentials(
                usage="accept", mechs=[gssapi.MechType.kerberos], store={"keytab": str(keytab)}
            )
        except gssapi.exceptions.GSSError as error:
            raise ValueError(f"{keytab} has no usable key: {error}") from error

    def begin(self) -> "KerberosExchange":
        """The first token has the ticket."""
        context = gssapi.SecurityContext(creds=self._credentials, usage="accept")
        return KerberosExchange(context, self._rules)


class KerberosExchange:
    """One login."""

    def __init__(self, context: gssapi.SecurityContext, rules: NameRules) -> None:
        self._context = context
        self._rules = rules
        self._has_offered = False

    def step(self, token: bytes) -> Answer:
        """Raises LoginRefused."""
        try:
            return self._step(token)
        except gssapi.exceptions.GSSError as error:
            raise LoginRefused(str(error)) from error

    def _step(self, token: bytes) -> Answer:
        context = self._context
        if not context.complete:
            answer = context.step(token)
            if answer or not context.complete:
                return Answer(answer or b"")
        if not self._has_offered:
            self._has_offered = True
            return Answer(context.wrap(NO_LAYER, encrypt=False).message)
        chosen = context.unwrap(token).message
        # What follows is a name that the client would like to have. As in ZooKeeper, the ticket says who it is.
        if len(chosen) < LAYER_BYTES or chosen[0] != NO_LAYER[0]:
            raise LoginRefused("the client insists on a layer of Kerberos around its requests")
        own_realm = str(context.target_name).rpartition("@")[2]
        return Answer(None, self._rules.id_of(str(context.initiator_name), own_realm))
