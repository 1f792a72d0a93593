"""The Grant object returned to lock holders."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, NoReturn, TypeVar

from ._claim import Claim
from ._clock import now
from ._core import RELEASE_TIMEOUT, Call
from ._errors import Error, copy_error
from ._holding import Fence
from ._host import blocking, logger
from ._link import Wanted
from ._terms import DAY, Seconds, check_value, seconds

T = TypeVar("T")

_TICK = 1.0


class Grant:
    """A thread-safe handle to held locks. If it is garbage collected, the locks remain held and a warning is logged."""

    def __init__(self, claim: Claim, site: str) -> None:
        self._site, self._claim = site, claim
        self._released = False  # by the application

    @property
    def path(self) -> str:
        """The first path in the request."""
        return self._claim.terms.paths[0]

    @property
    def token(self) -> int:
        """The fencing token for `path`. Include it in every write to the protected resource."""
        return self._claim.holding.fences[self.path].token

    @property
    def floor(self) -> int:
        """The fencing floor. The resource can safely reject writes with tokens at or below it."""
        return self._claim.holding.fences[self.path].floor

    @property
    def fences(self) -> Mapping[str, Fence]:
        """The fencing token and floor for each path."""
        return {path: self._claim.holding.fences[path] for path in self._claim.terms.paths}

    @property
    def lost(self) -> Lost:
        """An event that is set when the locks are lost. It is not set by a normal release."""
        return Lost(self)

    def check(self) -> None:
        """Raises LockLost unless the grant is valid for longer than the margin. This check does not contact the server."""
        if problem := self._claim.problem():
            raise copy_error(problem)

    def remaining(self) -> float:
        """Returns the remaining validity in seconds, including the margin."""
        return self._claim.remaining()

    def release_async(self) -> Coroutine[Any, Any, None]:
        """Releases the locks, and then raises LockLost if they were lost.

        The release starts immediately. If it takes more than 2 seconds or is canceled, it continues in the background.
        """
        claim, first = self._claim, not self._released
        self._released = True
        claim.stop()

        async def release_async() -> None:
            if first and not claim.core.loop.is_current():  # the garbage collector can end a block in the background thread
                if not await claim.ended.wait_async(RELEASE_TIMEOUT) and not claim.loss() and claim.core.may_warn():
                    logger.warning("%s remains held until a node responds or its TTL expires", self.path)
                claim.core.rest_before_fork()
            if claim.loss():
                self.check()

        return release_async()

    release = blocking(release_async)

    async def set_value_async(self, value: str | bytes, *, until_released: bool | None = None) -> int:
        """Sets the value of the first lock, which must be exclusive, and returns the new version. Raises LockLost if it was lost.

        With `until_released`, the value is cleared on release. This is the default if the lock was acquired with a
        value, as in an election.
        """
        claim, data = self._claim, check_value(value)
        ends = bool(claim.terms.value) if until_released is None else until_released
        return await self._call(lambda wanted: claim.set_value(data, wanted, until_released=ends)).wait()

    set_value = blocking(set_value_async)

    async def extend_async(self, hold: Seconds) -> None:
        """Extends the hold limit to at least the given time from now. Raises LockLost if the locks were lost."""
        claim, length = self._claim, seconds("hold", hold, 0.1, 30 * DAY)
        self.check()
        await self._call(lambda wanted: claim.extend(length, wanted)).wait()

    extend = blocking(extend_async)

    def _call(self, work: Callable[[Wanted], Awaitable[T]]) -> Call[T]:
        claim = self._claim

        async def while_held(wanted: Wanted) -> T:
            try:
                return await work(lambda: wanted() and claim.remaining() > 0)
            except Error as error:
                if error.reason == "not_holder":
                    claim.holding.end("it was force-released", "broken")
                raise claim.problem() or error from None

        if not self.remaining():  # allow writes during the margin so that the application can save progress
            self.check()
        return Call[T](claim.core, claim.target).start(while_held)

    def __repr__(self) -> str:
        return f"Grant(path={self.path!r}, token={self.token}, floor={self.floor})"

    def __del__(self) -> None:
        claim = getattr(self, "_claim", None)  # Ctrl-C may have interrupted the constructor
        if claim and not claim.stopped and not claim.lost.is_set:
            message = f"the grant for {self.path}, acquired at {self._site}, was dropped but is still held"
            claim.core.post(lambda: claim.core.warn(claim.host, message))

    def __await__(self) -> NoReturn:
        self._claim.stop()
        raise TypeError("acquire() blocks, and cannot be awaited: use `async with`, or acquire_async() and release_async()")

    def __reduce__(self) -> NoReturn:
        raise TypeError("a grant cannot be sent to another process: pass its token, or use acquire_lease() and adopt()")


class Lost:
    """A read-only event that threads, greenlets and tasks can wait on."""

    def __init__(self, grant: Grant) -> None:
        self._grant, self._claim = grant, grant._claim

    def is_set(self) -> bool:
        return self._claim.loss() is not None

    __bool__ = is_set

    async def wait_async(self, timeout: float | None = None) -> bool:
        """Waits for the lock to be lost. Returns True if it was, or False after `timeout` seconds."""
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            await self._claim.lost.wait_async(min(end - now(), _TICK))
        return self.is_set()

    wait = blocking(wait_async)
