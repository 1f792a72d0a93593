"""A call that an application thread or task hands to the background thread, and waits for."""

import itertools
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from . import _native
from ._clock import now
from ._errors import Closed, Error, copy_error
from ._link import WantedCheck
from ._router import RouteTarget
from ._runtime import Latch

if TYPE_CHECKING:
    from ._core import ClientCore

_MAX_WAIT_SLICE = 3.0
_PROCESS_PAUSE_THRESHOLD = 1.0

_call_numbers = itertools.count()


def new_owner_id() -> int:
    """Returns an owner that no lock call has. Those use their call number plus one."""
    return next(_call_numbers) + 1


class BackgroundCall[T]:
    """Work for the background thread. The caller keeps its own deadline, in case that thread is stuck."""

    # Without slots, CPython stops optimizing attribute access at 30 attributes, and a lock call has more.
    __slots__ = ("core", "done", "error", "granted", "in_block", "number", "result", "started_at", "stopped", "target", "thread_id")
    result: T

    def __init__(self, core: ClientCore, target: RouteTarget) -> None:
        self.core, self.target = core, target
        self.number, self.started_at, self.thread_id = next(_call_numbers), now(), _native.thread_id()
        self.done = Latch()
        self.error: Error | None = None
        self.granted = False
        self.in_block = False
        """True until the block that made the call exits. The client does not release its locks before then."""
        self.stopped = False
        """Set when the application is no longer waiting for the result or using the locks."""

    def __lt__(self, other: BackgroundCall[Any]) -> bool:
        return self.number < other.number

    def start(self, work: Callable[[WantedCheck], Awaitable[T]]) -> BackgroundCall[T]:
        async def run() -> None:
            try:
                self.result = await work(self.is_wanted)
            except Error as error:
                self.fail(error)
            self.core.calls.discard(self)
            self.done.set()

        self.core.submit(self, run)
        return self

    def is_wanted(self) -> bool:
        return not self.stopped

    def stop(self) -> None:
        self.stopped = True

    def wake(self) -> None:
        """Wakes the call to recheck its wait condition. Background thread only."""

    def fail(self, error: Error) -> None:
        self.stop()
        if not self.done.is_set:
            self.error = error
            self.done.set()

    def interrupt(self, detail: str, reason: str) -> None:
        """Ends the call because its core is shutting down."""
        self.fail(Closed(detail, reason))

    def may_release_at_exit(self, *, is_process_idle: bool) -> bool:
        """The process is idle if it has no other threads and has had no children that could be using the locks."""
        return not self.granted or (is_process_idle and not self.in_block)

    def deadline(self) -> float:
        return self.started_at + self.core.timeout

    def timeout_error(self) -> Error:
        return self.target.unavailable_error()

    async def wait(self) -> T:
        """Waits in the application's thread or task. Any exception stops the call."""
        wake_at, catch_up_until = max(self.started_at + min(self.core.timeout, _MAX_WAIT_SLICE), now()), 0.0  # no deadline is earlier
        try:
            while not await self.done.wait_async(wake_at - now()):
                woke_at = now()
                if woke_at - wake_at > _PROCESS_PAUSE_THRESHOLD and woke_at - catch_up_until > _MAX_WAIT_SLICE:
                    catch_up_until = woke_at + _MAX_WAIT_SLICE  # the process was paused, including the background thread
                wake_at = min(max(self.deadline(), catch_up_until), woke_at + _MAX_WAIT_SLICE)
                if wake_at <= woke_at and not self.done.is_set:
                    raise self.timeout_error()
            if self.error:
                raise copy_error(self.error)
            return self.result
        except BaseException:
            self.stop()
            raise
        finally:
            self.core.close_before_uwsgi_fork()
