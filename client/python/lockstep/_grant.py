"""The Grant object returned to lock holders."""

import math
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, NoReturn

from ._acquire_record import Fence
from ._clock import now
from ._core import RELEASE_TIMEOUT, BackgroundCall
from ._errors import Error, copy_error, escape_control
from ._link import WantedCheck
from ._lock_call import LockCall
from ._lock_spec import DAY, Seconds, check_seconds, check_value
from ._runtime import logger, make_blocking


_LOSS_POLL_INTERVAL = 1.0


class Grant:
    """A thread-safe handle to held locks, which must be released even if they are lost.

    If it is garbage collected first, a warning is logged, and the locks remain held until one margin after a loss.
    """

    def __init__(self, call: LockCall) -> None:
        self._call = call
        self._released = False  # by the application

    @property
    def path(self) -> str:
        """The first path in the request."""
        return self._call.spec.paths[0]

    @property
    def token(self) -> int:
        """The fencing token for `path`. Include it in every write to the protected resource."""
        return self._call.record.fences[self.path].token

    @property
    def floor(self) -> int:
        """The fencing floor. The resource can safely reject writes with tokens at or below it."""
        return self._call.record.fences[self.path].floor

    @property
    def fences(self) -> Mapping[str, Fence]:
        """The fencing token and floor for each path."""
        return {path: self._call.record.fences[path] for path in self._call.spec.paths}

    @property
    def lost(self) -> Lost:
        """An event that is set when the locks are lost. It is not set by a normal release."""
        return Lost(self)

    def check(self) -> None:
        """Raises LockLost unless the grant is valid for longer than the margin. This check does not contact the server."""
        if problem := self._call.invalid_error():
            if self._call.on_failed_check:
                self._call.on_failed_check()
            raise copy_error(problem)

    def remaining(self) -> float:
        """Returns the remaining validity in seconds, including the margin."""
        return self._call.remaining()

    def release_async(self) -> Coroutine[Any, Any, None]:
        """Releases the locks, and then raises LockLost if they were lost.

        The release starts immediately. If it takes more than 2 seconds or is canceled, it continues in the background.
        """
        self._call.stop()
        self._call.record_release()
        return self._finish_release_async()

    release = make_blocking(release_async)

    def _finish_release_async(self) -> Coroutine[Any, Any, None]:
        """Waits for a release that has already started."""
        call, first = self._call, not self._released
        self._released = True

        async def release_async() -> None:
            # The garbage collector can end a block in the background thread.
            if first and not call.core.loop.is_loop_thread() and not call.running_jobs:
                if not await call.ended.wait_async(RELEASE_TIMEOUT) and not call.loss_error() and call.core.may_warn():
                    logger.warning("%s remains held until a node responds or its TTL expires", escape_control(self.path))
                call.core.close_before_uwsgi_fork()
            if call.loss_error():
                self.check()

        return release_async()

    _finish_release = make_blocking(_finish_release_async)

    async def set_value_async(self, value: str | bytes, *, until_released: bool | None = None) -> int:
        """Sets the value of the first lock, which must be exclusive, and returns the new version. Raises LockLost if it was lost.

        With `until_released`, the value is cleared on release. This is the default if the lock was acquired with a
        value, as in an election.
        """
        call, data = self._call, check_value(value)
        is_ephemeral = bool(call.spec.value) if until_released is None else until_released
        return await self._start_while_held(lambda is_wanted: call.set_value(data, is_wanted, until_released=is_ephemeral)).wait()

    set_value = make_blocking(set_value_async)

    async def extend_async(self, hold: Seconds) -> None:
        """Extends the hold limit to at least the given time from now. Raises LockLost if the locks were lost."""
        call, length = self._call, check_seconds("hold", hold, 0.1, 30 * DAY)
        self.check()
        await self._start_while_held(lambda is_wanted: call.extend(length, is_wanted)).wait()

    extend = make_blocking(extend_async)

    def _start_while_held[T](self, work: Callable[[WantedCheck], Awaitable[T]]) -> BackgroundCall[T]:
        call = self._call

        async def while_held(is_wanted: WantedCheck) -> T:
            try:
                return await work(lambda: is_wanted() and call.remaining() > 0)
            except Error as error:
                if error.reason == "not_holder":
                    call.record.mark_ended("it was force-released", "broken")
                raise call.invalid_error() or error from None

        if not self.remaining():  # allow writes during the margin so that the application can save progress
            self.check()
        return BackgroundCall[T](call.core, call.target).start(while_held)

    def __repr__(self) -> str:
        return f"Grant(path={self.path!r}, token={self.token}, floor={self.floor})"

    def __del__(self) -> None:
        call = getattr(self, "_call", None)  # Ctrl-C may have interrupted the constructor
        if not call or call.stopped:
            return
        call.has_bare_grant = False
        call.core.post(call.wake)
        if not call.lost.is_set:
            message = f"the grant for {self.path}, acquired at {call.site}, was dropped but is still held"
            call.core.post(lambda: call.core.warn(call.runtime, message))

    def __await__(self) -> NoReturn:
        self._call.stop()
        raise TypeError("acquire() blocks, and cannot be awaited: use `async with`, or acquire_async() and release_async()")

    def __reduce__(self) -> NoReturn:
        raise TypeError("a grant cannot be sent to another process: pass its token, or use acquire_lease() and adopt()")


class Lost:
    """A read-only event that threads, greenlets and tasks can wait on."""

    def __init__(self, grant: Grant) -> None:
        self._grant, self._call = grant, grant._call

    def is_set(self) -> bool:
        return self._call.loss_error() is not None

    __bool__ = is_set

    async def wait_async(self, timeout: float | None = None) -> bool:
        """Waits for the lock to be lost. Returns True if it was, or False after `timeout` seconds."""
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            await self._call.lost.wait_async(min(end - now(), _LOSS_POLL_INTERVAL))
        return self.is_set()

    wait = make_blocking(wait_async)
