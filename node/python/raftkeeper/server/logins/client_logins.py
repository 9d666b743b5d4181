"""Carries clients' logins out: takes their tokens from the engine, and answers each when a mechanism has judged it.

The mechanisms run in a thread of their own, because Kerberos reads files. The loop, on which consensus runs, only
moves tokens. A connection sends no second token before the first is answered, so nothing needs more order than that.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raftkeeper._engine import Engine
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.followed_files import UNUSABLE
from raftkeeper.server.logins.digest_md5 import PasswordMechanism
from raftkeeper.server.logins.mechanism import Answer, Exchange, LoginRefused, Mechanism
from raftkeeper.server.logins.name_rules import NameRules, parse_rules
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError

if TYPE_CHECKING:
    from raftkeeper.server.settings.client_sections import Auth

log = get_logger(__name__)


class Mechanisms(NamedTuple):
    """Those that the node is configured for."""

    password: Mechanism | None
    kerberos: Mechanism | None


def open_mechanisms(auth: "Auth") -> Mechanisms:
    """Reads the files that they need. Raises NodeError."""
    password: Mechanism | None = None
    kerberos: Mechanism | None = None
    try:
        if auth.sasl_users_file:
            password = PasswordMechanism(Path(auth.sasl_users_file))
        if auth.kerberos_keytab:
            from raftkeeper.server.logins.kerberos import KerberosMechanism

            rules = NameRules(
                auth.kerberos_remove_host,
                auth.kerberos_remove_realm,
                parse_rules(auth.kerberos_name_rules),
            )
            kerberos = KerberosMechanism(Path(auth.kerberos_keytab), rules)
    except ImportError as error:
        raise NodeError(
            f"auth.kerberos_keytab needs the package gssapi ({error}): pip install 'raftkeeper[kerberos]'"
        ) from error
    except UNUSABLE as error:
        raise NodeError(f"clients could not log in: {error}") from error
    return Mechanisms(password, kerberos)


class _Login(NamedTuple):
    exchange: Exchange
    begun_us: int


class ClientLogins:
    """One node's."""

    def __init__(
        self,
        engine: Engine,
        mechanisms: Mechanisms,
        clock: Clock,
        *,
        super_user: str,
        on_work: Callable[[], None],
    ) -> None:
        """`on_work`: the engine has answers."""
        self._engine = engine
        self._mechanisms = mechanisms
        self._clock = clock
        self._super_user = super_user
        self._on_work = on_work
        self._thread = ThreadPoolExecutor(1, "logins")
        self._open: dict[int, _Login] = {}
        """By connection, the oldest first. Belongs to the thread."""

    def take_tokens(self) -> None:
        """Has the thread judge what clients have sent."""
        loop = asyncio.get_running_loop()
        for conn, token in self._engine.take_login_tokens():
            judged = loop.run_in_executor(self._thread, self._judge, conn, token)
            judged.add_done_callback(partial(self._answer, conn))

    def close(self) -> None:
        """Nobody logs in any more."""
        self._thread.shutdown(wait=True, cancel_futures=True)

    # ---- in the thread ---------------------------------------------------------------------------

    def _judge(self, conn: int, token: bytes) -> Answer:
        """Raises LoginRefused."""
        login = self._open.pop(conn, None)
        if login is None:
            self._forget_abandoned()
            login = _Login(self._begin(token), self._clock.now_us())
        answer = login.exchange.step(token)
        if answer.name is None:
            self._open[conn] = login
        return answer

    def _begin(self, token: bytes) -> Exchange:
        """A client does not name its mechanism: with a password it sends an empty token first, otherwise a ticket."""
        mechanism = self._mechanisms.kerberos if token else self._mechanisms.password
        if mechanism is None:
            missing = "auth.kerberos_keytab" if token else "auth.sasl_users_file"
            raise LoginRefused(f"{missing} is not set, and the client logs in by that")
        return mechanism.begin()

    def _forget_abandoned(self) -> None:
        """Clients that went away in the middle of their login."""
        oldest_us = self._clock.now_us() - limits.LOGIN_US_MAX
        while self._open:
            conn, login = next(iter(self._open.items()))
            if login.begun_us > oldest_us and len(self._open) < limits.LOGINS_OPEN_MAX:
                return
            del self._open[conn]

    # ---- on the loop -----------------------------------------------------------------------------

    def _answer(self, conn: int, judged: "asyncio.Future[Answer]") -> None:
        if judged.cancelled():
            return
        now_us = self._clock.now_us()
        error = judged.exception()
        if error is None:
            token, name = judged.result()
            is_super = bool(name) and name == self._super_user
            self._engine.answer_login(conn, token, now_us, name=name, is_super=is_super)
        else:
            self._engine.refuse_login(conn, now_us)
            if not isinstance(error, LoginRefused):
                log.critical("login.broken", exc_info=error)
            else:
                log.warning("login.refused", reason=str(error))
        self._on_work()
