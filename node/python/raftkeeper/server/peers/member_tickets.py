"""Kerberos between members (GSSAPI, RFC 4121): the dialer shows a ticket for the acceptor, which proves its own key.

Each end takes the other only if its principal is that of a member. At the end the dialer signs all that was said on
the connection with the key of this exchange. So a ticket that somebody has overheard is worthless. Channel bindings
would not do: the library also accepts a ticket that has none.

`authentication.py` has the frames; the library does all that is cryptography. This file is loaded only where
`peer.kerberos_keytab` is set.
"""

import asyncio
import secrets
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

import gssapi

from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import Sign, Verify
from raftkeeper.server.sasl.mechanism import LoginRefused

KERBEROS = gssapi.MechType.kerberos
MUTUAL = gssapi.RequirementFlag.mutual_authentication


class MemberTickets:
    """`authentication.Tickets` of one node."""

    def __init__(self, keytab: Path, principal: str, members: tuple[str, ...]) -> None:
        """`members`: patterns of the other principals. Raises OSError or LoginRefused when the keytab lacks the key."""
        keytab.open("rb").close()  # the library would say less
        self.principal = principal
        self._members = members
        # The library gets tickets by this keytab, keeps them in memory, and gets new ones when they run out.
        self._store = {"client_keytab": str(keytab), "ccache": f"MEMORY:{secrets.token_hex(8)}"}
        self._one_at_a_time = threading.Lock()
        self._overdue: Future[tuple[bytes, Sign]] | None = None
        """The question that the KDC has not answered in time."""
        with _refusing():
            self._accepting = gssapi.Credentials(
                name=_name(principal),
                usage="accept",
                mechs=[KERBEROS],
                store={"keytab": str(keytab)},
            )

    async def show(self, principal: str) -> tuple[bytes, Sign]:
        self._check_member(principal)
        if self._overdue is None or self._overdue.done():
            answer: Future[tuple[bytes, Sign]] = Future()
            answer.set_running_or_notify_cancel()  # nobody can cancel it from here on
            # A daemon: a KDC that does not answer must hold up neither the loop nor the end of the process.
            threading.Thread(target=self._ask_kdc, args=(principal, answer), daemon=True).start()
            try:
                return await asyncio.wait_for(
                    asyncio.wrap_future(answer), link_limits.KDC_TIMEOUT_S
                )
            except TimeoutError:
                self._overdue = answer
        raise LoginRefused("the KDC does not answer")

    def accept(self, ticket: bytes) -> tuple[bytes, Verify]:
        with _refusing():
            context = gssapi.SecurityContext(creds=self._accepting, usage="accept")
            proof = _finish(context, ticket)
            self._check_member(str(context.initiator_name))
        return proof, partial(_verify, context)

    def _ask_kdc(self, principal: str, answer: Future[tuple[bytes, Sign]]) -> None:
        try:
            with self._one_at_a_time, _refusing():
                own = gssapi.Credentials(
                    name=_name(self.principal),
                    usage="initiate",
                    mechs=[KERBEROS],
                    store=self._store,
                )
                context = gssapi.SecurityContext(
                    name=_name(principal), creds=own, usage="initiate", mech=KERBEROS, flags=MUTUAL
                )
                answer.set_result((context.step(), partial(_sign, context)))
        except Exception as error:  # noqa: BLE001  the top frame of a thread: whoever waits gets it
            answer.set_exception(error)

    def _check_member(self, principal: str) -> None:
        if principal != self.principal and not any(
            fnmatchcase(principal, one) for one in self._members
        ):
            raise LoginRefused(f"{principal} is not in peer.kerberos_members")


def _finish(context: gssapi.SecurityContext, token: bytes) -> bytes:
    """Takes the last token of the other end, and returns the answer to it, if there is one."""
    with _refusing():
        answer = context.step(token)
        # The library may raise what went wrong in the step only now.
        if not context.complete or MUTUAL not in context.actual_flags:
            raise LoginRefused("the exchange does not prove both ends")
    return answer or b""


def _sign(context: gssapi.SecurityContext, proof: bytes, said: bytes) -> bytes:
    _finish(context, proof)
    with _refusing():
        return bytes(context.get_signature(said))


def _verify(context: gssapi.SecurityContext, signature: bytes, said: bytes) -> None:
    with _refusing():
        context.verify_signature(said, signature)


def _name(principal: str) -> gssapi.Name:
    return gssapi.Name(principal, gssapi.NameType.kerberos_principal)


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except (gssapi.exceptions.GSSError, UnicodeError) as error:
        raise LoginRefused(str(error)) from error
