"""Carries clients' logins out: takes their tokens from the engine, and answers each when a mechanism has judged it.

The mechanisms run in a thread of their own, because Kerberos reads files. The loop, on which consensus runs, only
moves tokens. A connection sends no second token before the first is answered, so nothing needs more order than that.

The thread has one token at a time, chosen by the scheduler. The others stay in the engine, where they count against
the client memory budget and are freed when their connection closes.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raftkeeper._engine import Engine
from raftkeeper.server.clock import Clock
from raftkeeper.server.followed_files import UNUSABLE
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.sasl.digest_md5 import PasswordMechanism
from raftkeeper.server.sasl.mechanism import Answer, Exchange, LoginRefused, Mechanism
from raftkeeper.server.sasl.name_rules import NameRules, parse_rules
from raftkeeper.server.scheduler import Cancel, Lane, Scheduler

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
            from raftkeeper.server.sasl.kerberos import KerberosMechanism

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


@dataclass(slots=True)
class _Login:
    exchange: Exchange | None = None
    """Used only by the thread."""
    cancel: Cancel | None = None


class ClientLogins:
    """One node's."""

    def __init__(
        self,
        engine: Engine,
        mechanisms: Mechanisms,
        clock: Clock,
        *,
        scheduler: Scheduler,
        super_user: str,
        on_work: Callable[[], None],
    ) -> None:
        """`on_work`: the engine has answers."""
        self._engine = engine
        self._mechanisms = mechanisms
        self._clock = clock
        self._scheduler = scheduler
        self._super_user = super_user
        self._on_work = on_work
        self._thread = ThreadPoolExecutor(1, "logins")
        self._open: dict[int, _Login] = {}
        """Exchanges in progress, by connection."""

    def take_events(self) -> None:
        """Schedule new tokens for verification, and discard the exchanges of closed connections."""
        for conn, address in self._engine.take_sasl_events():
            if address is None:
                self._discard(conn)
            else:
                login = self._open.setdefault(conn, _Login())
                step = partial(self._start_step, conn, login)
                login.cancel = self._scheduler.submit(Lane.SASL, address, step)

    def close(self) -> None:
        """Nobody logs in any more."""
        for conn in tuple(self._open):
            self._discard(conn)
        self._thread.shutdown(wait=True, cancel_futures=True)

    # ---- in the thread ---------------------------------------------------------------------------

    def _judge(self, login: _Login, token: bytes) -> Answer:
        """Raises LoginRefused."""
        if login.exchange is None:
            login.exchange = self._begin(token)
        return login.exchange.step(token)

    def _begin(self, token: bytes) -> Exchange:
        """A client does not name its mechanism: with a password it sends an empty token first, otherwise a ticket."""
        mechanism = self._mechanisms.kerberos if token else self._mechanisms.password
        if mechanism is None:
            missing = "auth.kerberos_keytab" if token else "auth.sasl_users_file"
            raise LoginRefused(f"{missing} is not set, and the client logs in by that")
        return mechanism.begin()

    # ---- on the loop -----------------------------------------------------------------------------

    def _start_step(self, conn: int, login: _Login) -> None:
        token = self._engine.take_sasl_token(conn)
        if token is not None:
            self._scheduler.pause(Lane.SASL)
            loop = asyncio.get_running_loop()
            judged = loop.run_in_executor(self._thread, self._judge, login, token)
            judged.add_done_callback(partial(self._answer, conn))

    def _discard(self, conn: int) -> None:
        login = self._open.pop(conn, None)
        if login is not None and login.cancel is not None:
            login.cancel()

    def _answer(self, conn: int, judged: "asyncio.Future[Answer]") -> None:
        self._scheduler.resume(Lane.SASL)
        if judged.cancelled():
            return
        now_us = self._clock.now_us()
        error = judged.exception()
        if error is not None or judged.result().name is not None:
            self._discard(conn)
        if error is None:
            token, name = judged.result()
            is_super = bool(name) and name == self._super_user
            self._engine.send_sasl_response(conn, token, now_us, name=name, is_super=is_super)
        else:
            self._engine.fail_sasl(conn, now_us)
            if not isinstance(error, LoginRefused):
                log.critical("sasl.internal_error", exc_info=error)
            else:
                log.warning("sasl.auth_failed", reason=str(error))
        self._on_work()
