"""Kerberos between members (GSSAPI, RFC 4121): the dialer shows a ticket for the acceptor, which proves its own key.

Each end takes the other only if its principal is that of a member. The ticket is bound to all that was said on the
connection before it, so it is worthless on another one. `authentication.py` has the frames; the library does all that
is cryptography. This file is loaded only where `peer.kerberos_keytab` is set.
"""

import asyncio
import secrets
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

import gssapi

from raftkeeper.server.logins.mechanism import LoginRefused
from raftkeeper.server.peers import link_limits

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
        # A KDC that does not answer must hold up neither the loop nor the threads that write snapshots.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="raftkeeper-tickets")
        with _refusing():
            self._accepting = gssapi.Credentials(
                name=_name(principal),
                usage="accept",
                mechs=[KERBEROS],
                store={"keytab": str(keytab)},
            )

    async def show(self, principal: str, said: bytes) -> tuple[bytes, Callable[[bytes], object]]:
        self._check_member(principal)
        asking = asyncio.get_running_loop().run_in_executor(
            self._thread, self._ask_kdc, principal, said
        )
        try:
            return await asyncio.wait_for(asking, link_limits.KDC_TIMEOUT_S)
        except TimeoutError:
            raise LoginRefused("the KDC does not answer") from None

    def accept(self, ticket: bytes, said: bytes) -> bytes:
        with _refusing():
            context = gssapi.SecurityContext(
                creds=self._accepting, usage="accept", channel_bindings=_bindings(said)
            )
            proof = _finish(context, ticket)
            self._check_member(str(context.initiator_name))
        return proof

    def _ask_kdc(self, principal: str, said: bytes) -> tuple[bytes, Callable[[bytes], object]]:
        with _refusing():
            own = gssapi.Credentials(
                name=_name(self.principal), usage="initiate", mechs=[KERBEROS], store=self._store
            )
            context = gssapi.SecurityContext(
                name=_name(principal),
                creds=own,
                usage="initiate",
                mech=KERBEROS,
                flags=MUTUAL,
                channel_bindings=_bindings(said),
            )
            return context.step(), partial(_finish, context)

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


def _name(principal: str) -> gssapi.Name:
    return gssapi.Name(principal, gssapi.NameType.kerberos_principal)


def _bindings(said: bytes) -> gssapi.raw.ChannelBindings:
    return gssapi.raw.ChannelBindings(application_data=said)


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except (gssapi.exceptions.GSSError, UnicodeError) as error:
        raise LoginRefused(str(error)) from error
