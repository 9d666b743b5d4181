"""An asyncio event loop on simulated time, on which the real peer transport runs unchanged.

It implements only the methods that the node calls. Any other one raises NotImplementedError, which fails the
simulation.
"""

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from contextvars import Context
from typing import TYPE_CHECKING, Any, NoReturn

from harness.sim.loop import MachineLoop

if TYPE_CHECKING:
    from harness.sim.tcp import SimSocket


class Callback:
    """A scheduled callback. It can be canceled until it runs, even while a stall delays it."""

    __slots__ = ("_arguments", "_context", "_function")

    def __init__(
        self, function: Callable[..., object], arguments: tuple[Any, ...], context: Context | None
    ) -> None:
        self._function: Callable[..., object] | None = function
        self._arguments = arguments
        self._context = context

    def cancel(self) -> None:
        self._function = None

    def run(self) -> None:
        """Run the callback. If it is the last step of a task that failed, raise the task's exception."""
        function = self._function
        if function is None:
            return
        if self._context is None:
            function(*self._arguments)
            return
        self._context.run(function, *self._arguments)
        task = getattr(function, "__self__", None)
        if isinstance(task, asyncio.Task) and task.done() and not task.cancelled():
            task.result()


class SimEventLoop(asyncio.AbstractEventLoop):
    """The event loop of one simulated process."""

    def __init__(self, loop: MachineLoop) -> None:
        self.error: BaseException | None = None
        """The error that ends the process, kept here because a task's top-level handler may swallow it."""
        self._loop = loop
        self._tasks: dict[asyncio.Task[Any], None] = {}

    def fail(self, error: BaseException) -> NoReturn:
        """End the process with `error` once the current callback returns."""
        self.error = self.error or error
        raise error

    def close(self) -> None:
        """Unwind the tasks of a dead process now, so that the garbage collector does not do it at a random time."""
        for task in self._tasks:
            coroutine: Any = task.get_coro()
            while not task.done() and coroutine.cr_frame is not None:
                try:
                    coroutine.close()
                except RuntimeError:  # its cleanup code tried to wait for something
                    continue
        self._tasks.clear()

    # Callbacks and tasks

    def time(self) -> float:
        return self._loop.now_us() / 1_000_000

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        handle = Callback(callback, args, context)
        self._loop.soon(handle.run)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *args: Any, context: Context | None = None
    ) -> Any:
        handle = Callback(callback, args, context)
        self._loop.after(round(delay * 1_000_000), handle.run)
        return handle

    def call_at(  # type: ignore[override]
        self, when: float, callback: Any, *args: Any, context: Context | None = None
    ) -> Any:
        return self.call_later(when - self.time(), callback, *args, context=context)

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, coro: Coroutine[Any, Any, Any], **_: Any) -> asyncio.Task[Any]:
        task = asyncio.Task(coro, loop=self)
        self._tasks[task] = None
        task.add_done_callback(lambda done: self._tasks.pop(done, None))
        return task

    def run_in_executor(self, executor: Executor, func: Any, *args: Any) -> Any:  # type: ignore[override]
        return asyncio.wrap_future(executor.submit(func, *args), loop=self)

    def get_debug(self) -> bool:
        return False

    def is_closed(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Do nothing: `Callback.run` raises the errors of tasks, and a dead process's tasks never finish."""

    # Sockets

    async def sock_connect(self, sock: Any, address: Any) -> None:
        connected = self.create_future()
        sock.connect(address, connected)
        await connected

    async def create_connection(self, protocol_factory: Any, *, sock: SimSocket) -> Any:  # type: ignore[override]
        protocol = protocol_factory()
        sock.attach(protocol)
        return sock, protocol

    async def connect_accepted_socket(self, protocol_factory: Any, sock: Any) -> Any:  # type: ignore[override]
        return await self.create_connection(protocol_factory, sock=sock)

    def add_reader(self, fd: Any, callback: Any) -> None:  # type: ignore[override]
        fd.watch(callback)

    def remove_reader(self, fd: Any) -> bool:
        fd.watch(None)
        return True
