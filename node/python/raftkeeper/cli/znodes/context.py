"""The execution context of a znode command: the session, the current znode and the output format."""

import json
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum, auto
from itertools import batched
from typing import Any

from raftkeeper.cli.failures import (
    current_outcome,
    find_code,
    name_code,
    reason_of,
    report_failure,
    wants_json,
    with_outcome,
)
from raftkeeper.cli.output import (
    print_json,
    print_message,
    print_text,
    print_verbatim,
    terminal_safe,
)
from raftkeeper.cli.znodes import formats, zkcli_formats
from raftkeeper.cli.znodes.paths import resolve_path
from raftkeeper.client.description import OTHER_SERVER
from raftkeeper.client.errors import ClientError, InvalidArgument, ListError, ZnodeError
from raftkeeper.client.session import Server
from raftkeeper.client.znodes import subtree
from raftkeeper.client.znodes.client import Client, Event
from raftkeeper.client.znodes.session import State
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.failures import Failure
from raftkeeper.server.basics.node_error import EXIT_FAILED, EXIT_OK, InsufficientResources

INPUT_BYTES_MAX = 256 << 20
"""The limit for a value or a line on standard input. No member accepts a larger request."""
OTHER_FAILURES_MAX = 100
"""The number of earlier failures, such as skipped znodes, that the JSON of a command's last one lists."""


class FrontEnd(Enum):
    """The way in which a znode command was invoked, which determines its input and output conventions."""

    SUBCOMMAND = auto()
    """`raftkeeper VERB`, with one session per command and output for Unix pipelines."""
    PROMPT = auto()
    """`raftkeeper shell` or `zkCli.sh`, used interactively on a terminal."""
    SCRIPT = auto()
    """`raftkeeper shell`, running commands from a script or from --command options."""
    ZKCLI_SCRIPT = auto()
    """`zkCli.sh` with a command or a script. It accepts and prints only what ZooKeeper's shell does."""


class Context:
    """The session and output conventions that a znode command runs with. The session is opened on first use."""

    def __init__(self, options: Server, front_end: FrontEnd, *, is_zkcli: bool = False) -> None:
        self.front_end = front_end
        self.is_zkcli = is_zkcli
        """Whether the program is `zkCli.sh`, which words errors as ZooKeeper does, even at its prompt."""
        self.directory = None if front_end is FrontEnd.ZKCLI_SCRIPT else "/"
        """The base path for relative paths (changed by `cd`), or None if relative paths are not accepted."""
        self.prints_watches = True
        self.expired = threading.Event()
        """Set when the session has expired."""
        self._options = options
        self._client: Client | None = None
        self._is_closed = False
        self._exit_code = EXIT_OK
        self._failures: deque[ClientError] = deque(maxlen=OTHER_FAILURES_MAX + 1)
        self._output_lock = threading.RLock()

    @property
    def in_shell(self) -> bool:
        """Whether the command runs in a shell, and therefore prints in the format of ZooKeeper's zkCli.sh."""
        return self.front_end is not FrontEnd.SUBCOMMAND

    @property
    def options(self) -> Server:
        """The connection options, including the identities that `addauth` has added."""
        return self._client.session.server if self._client else self._options

    @property
    def is_connected(self) -> bool:
        return self._client is not None and self._client.session.is_connected

    @property
    def client(self) -> Client:
        """The client, which connects on first use. Raises ClientError if connecting fails or `close` was called."""
        if self._is_closed:
            raise ClientError("Not connected; run `connect` to open a new session")
        return self._client or self.connect(self._options)

    def connect(self, options: Server) -> Client:
        """Open a new session, and close the previous session only if that succeeds."""
        client = Client(options, self._on_event, self._on_state)
        self.close()
        self._options, self._client, self._is_closed = options, client, False
        self.expired.clear()
        return client

    def close(self) -> None:
        client, self._client, self._is_closed = self._client, None, True
        if client is not None:
            client.close()

    def run(self, command: Callable[..., None], values: Mapping[str, Any]) -> int:
        """Run a command, report its errors, and return its exit code."""
        self._exit_code = EXIT_OK
        self._failures.clear()
        try:
            command(self, **values)
        except ClientError as error:
            self.report(error)
        except InsufficientResources as error:
            self.report(ClientError(str(error), error.hint, Failure.NO_RESOURCES))
        except UnicodeEncodeError as error:
            self.report(InvalidArgument(f"{error.object!r} cannot be encoded as {error.encoding}"))
        sys.stdout.flush()
        if self._failures:
            *others, last = map(self._as_json, self._failures)
            report_failure(**(last | {"others": others} if others else last))
        return self._exit_code

    def walk(
        self, root: str, *, depth_max: int | None = None, watch: bool = False
    ) -> Iterator[subtree.Visited]:
        """Yield the znodes of a subtree, and report those that cannot be read. See `subtree.walk`."""
        options = self.choose_reads()
        return subtree.walk(
            self.client, root, self.report, options, depth_max=depth_max, watch=watch
        )

    def choose_reads(
        self, progress: Progress = no_progress, *, is_remedy: bool = False
    ) -> subtree.ReadOptions:
        """Return the options of a walk in this session, under the memory guard."""
        from raftkeeper.headroom.memory_guard import guard_reads

        # A shell's session lives on, and must not take on ClickHouse's dialect.
        describe_server = (lambda: OTHER_SERVER) if self.in_shell else self.client.describe_server
        return guard_reads(describe_server, progress, is_remedy=is_remedy)

    def parse_acl(self, text: str) -> list[wire.AclEntry]:
        """Parse an ACL argument. Raise ClientError if an entry is malformed, or can match nobody on this server."""
        server = self.client.describe_server() if "digest:" in text else OTHER_SERVER
        return formats.parse_acl(text, server.digest_algorithm)

    def resolve(self, path: str, *, is_prefix: bool = False) -> str:
        """Return the absolute form of a path argument."""
        return resolve_path(path, self.directory, is_prefix=is_prefix)

    def resolve_or_current(self, path: str | None) -> str:
        """Return the absolute form of an optional path argument, which defaults to the current znode."""
        return (self.directory or "/") if path is None else self.resolve(path)

    def print_line(self, line: str) -> None:
        """Print one line that may contain untrusted text."""
        with self._output_lock:
            print_text(line, multiline=False)

    def print_name(self, name: str) -> None:
        """Print a znode's name or path on a line of its own, unescaped in a pipe, so that a script can use it."""
        with self._output_lock:
            print_verbatim(name)

    def print_all(self, lines: Iterable[str], print_one: Callable[[str], None]) -> None:
        """Print what `print_line` or `print_name` would for each line, in far fewer calls."""
        for some in batched(lines, subtree.BATCH, strict=False):
            if "".join(some).isprintable():
                with self._output_lock:
                    sys.stdout.write("\n".join(some) + "\n")
            else:
                for line in some:
                    print_one(line)

    def print_data(self, data: bytes, end: bytes = b"\n") -> None:
        """Print znode data. Escape it on a terminal; otherwise write the raw bytes followed by `end`."""
        with self._output_lock:
            if sys.stdout.isatty():
                print(terminal_safe(data.decode(errors="backslashreplace"), multiline=True))
            else:
                sys.stdout.flush()
                sys.stdout.buffer.write(data + end)

    def print_result(self, result: object, *, as_json: bool, plain: str, in_shell: str) -> None:
        """Print a command's result in the format of the current front end.

        If `as_json` is set, print `result` as JSON. Otherwise print the text `in_shell` in a shell,
        or `plain` in a subcommand. Empty text is not printed.
        """
        if as_json:
            print_json(result)
        elif line := in_shell if self.in_shell else plain:
            self.print_line(line)

    def print_record(self, record: object, line: str, *, as_json: bool) -> None:
        """Print one record of streamed output on a single line: `record` as JSON if `as_json`, otherwise `line`."""
        self.print_line(json.dumps(record) if as_json else line)

    def print_stat(self, stat: wire.Stat) -> None:
        """Print a Stat in the format of ZooKeeper's shell."""
        for line in zkcli_formats.format_stat(stat):
            self.print_line(line)

    def notify(self, message: str) -> None:
        """Print a message to standard error, after all earlier output."""
        with self._output_lock:
            sys.stdout.flush()
            if sys.stderr.isatty() and not self.is_zkcli:
                print_message(terminal_safe(message))
            else:
                print_text(message, file=sys.stderr, multiline=False)

    def report(self, error: ClientError) -> None:
        """Print an error and make the current command fail when it finishes."""
        self._exit_code = EXIT_FAILED
        if wants_json():
            self._failures.append(error)
            return
        message = self._describe(error)
        if self.is_zkcli and isinstance(error, ZnodeError):
            # Scripts parse ZooKeeper's line, and expect no other unless the command has changed something.
            if (outcome := current_outcome()) and not outcome.is_untouched:
                self.notify(str(outcome))
            self.notify(message)
        else:
            self.notify(("" if self.in_shell else "raftkeeper: ") + with_outcome(message))
        if error.hint:
            self.notify(f"hint: {error.hint}")

    def _describe(self, error: ClientError) -> str:
        # ZooKeeper has no limit for a list, so its wording would only hide the cause.
        if not isinstance(error, ZnodeError) or (
            isinstance(error, ListError) and error.is_too_large
        ):
            return reason_of(error)
        describe = zkcli_formats.describe_error if self.in_shell else formats.describe_error
        return describe(error)

    def _as_json(self, error: ClientError) -> dict[str, Any]:
        fields = {
            "code": name_code(find_code(error)),
            "message": with_outcome(self._describe(error)),
            "hint": error.hint,
        }
        return fields | ({"path": error.path} if isinstance(error, ZnodeError) else {})

    @property
    def is_attended(self) -> bool:
        """Whether a user at a terminal can be asked for confirmation."""
        return self.front_end is FrontEnd.PROMPT or (
            self.front_end is FrontEnd.SUBCOMMAND and sys.stdin.isatty()
        )

    @contextmanager
    def until_interrupted(self) -> Iterator[None]:
        """Run a block that the user ends with Ctrl-C, without treating that as an error.

        A subcommand also ends normally on SIGTERM. In a script, Ctrl-C still stops the whole script.
        """
        if self.in_shell:
            # In the interactive shell, Ctrl-C ends only the current command. In a script, let KeyboardInterrupt
            # propagate so that the whole script stops.
            with suppress(*([KeyboardInterrupt] if self.front_end is FrontEnd.PROMPT else [])):
                yield
            return
        signals = (signal.SIGINT, signal.SIGTERM)
        previous = {number: signal.signal(number, signal.default_int_handler) for number in signals}
        try:
            with suppress(KeyboardInterrupt):
                yield
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _on_event(self, event: Event) -> None:
        # Printing fails if stdout is a broken pipe. Ignore the error on this background thread, because the main
        # thread gets the same error the next time it prints.
        if self.prints_watches:
            with self._output_lock, suppress(OSError):
                for line in zkcli_formats.format_event(event):
                    self.print_line(line)
                sys.stdout.flush()

    def _on_state(self, state: State) -> None:
        if state is State.EXPIRED:
            self.expired.set()
        if self.front_end is FrontEnd.PROMPT:
            with suppress(OSError):
                self.notify(formats.STATE_MESSAGES[state])
