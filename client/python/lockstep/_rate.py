"""One rate for many processes. Permits are leases that nobody releases."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from ._clock import now
from ._core import Core
from ._errors import NotAcquired, Rejected
from ._host import blocking
from ._lease import LeaseRequest
from ._terms import DAY, Seconds, Terms, check_paths, check_wait, seconds

_MAX_LIMIT = 100_000_000


class _PermitRequest(LeaseRequest):
    """Only the first few waiters for a rate are sent to the server."""

    async def acquire(self) -> None:
        waiters, end = self.core.rate_waiters, self.began + self.terms.wait
        if self.terms.wait:
            waiters.enter(self, self.terms.paths)
        try:
            while not self.stopped and waiters.blocker(self):
                if now() >= end:
                    raise NotAcquired("timed out behind earlier calls of this process", "timed_out")
                await self.holding.changed.wait(end - now())
            await super().acquire()
        finally:
            waiters.leave(self)


class RateLimiter:
    """Hands out the permits of one rate. Threads, tasks and forked processes may share it.

    Its methods raise Rejected with the reason "permits" if others use the path with another rate.
    """

    def __init__(self, get_core: Callable[[], Core], path: str, limit: int, window: Seconds) -> None:
        self._get_core, self._path = get_core, check_paths(path)[0]
        self._limit = _count("limit", limit, _MAX_LIMIT)
        self._window = seconds("window", window, 0.1, 7 * DAY)

    async def wait_async(self, permits: int = 1, *, wait: Seconds | None = None) -> None:
        """Waits in the lock's queue for the permits. It raises NotAcquired after `wait`."""
        # The service compares the totals of a lock, but not the TTLs of its leases. So the total of a second lock carries the window.
        locks = [
            {"path": self._path, "permits": _count("permits", permits, self._limit), "of": self._limit},
            {"path": self._path + "/window", "of": self._limit + round(self._window * 1000)},
        ]
        request = _PermitRequest(self._get_core(), Terms((self._path,), {}, check_wait(wait)), self._window, locks)
        try:
            await request.wait()
        except Rejected as error:
            if error.reason != "permits":
                raise
            problem = f"{self._path}: the path is in use with another rate than {self._limit} in {self._window:g} seconds"
            raise Rejected(f"{problem}: give all its users one rate, or give the new rate a new path", error.reason) from None
        request.keep()

    wait = blocking(wait_async)

    async def allow_async(self, permits: int = 1) -> bool:
        """Acquires the permits if they are free and there are no waiters. Returns whether it succeeded."""
        with suppress(NotAcquired):
            await self.wait_async(permits, wait=0)
            return True
        return False

    allow = blocking(allow_async)


def _count(name: str, value: int, most: int) -> int:
    if type(value) is not int:
        raise TypeError(f"{name} must be an integer")
    if not 1 <= value <= most:
        raise ValueError(f"{name} is {value}: want 1 to {most}")
    return value
