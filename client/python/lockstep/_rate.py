"""One rate for many processes. Permits are leases that nobody releases."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from typing import TYPE_CHECKING

from ._clock import now
from ._errors import NotAcquired, Rejected
from ._lease import LeaseRequest
from ._link import CONNECTIONS
from ._terms import DAY, Seconds, Terms, check_paths, check_wait, seconds

if TYPE_CHECKING:
    from ._client import Client

_MAX_LIMIT = 100_000_000


class _Queue:
    """The requests of this process for one path, in the order of their arrival."""

    def __init__(self) -> None:
        self.requests: OrderedDict[PermitRequest, None] = OrderedDict()
        self.front: list[PermitRequest] = []  # replaced as a whole, because callers read it

    def advance(self) -> None:
        self.front = list(islice(self.requests, CONNECTIONS))


class PermitRequest(LeaseRequest):
    """Each request takes a connection, so only the first few of a path go to the service."""

    _queue: _Queue | None = None

    def heard_at(self) -> float:
        front = self._queue.front if self._queue else []
        return max(request._heard_at for request in (self, *front))

    async def obtain(self) -> None:
        key = self.terms.paths[0] if self.terms.wait else self.target.choose()  # the tries at one cluster share a queue
        queue: _Queue = self.core.permit_queues.setdefault(key, _Queue())
        self._queue = queue
        queue.requests[self] = None
        queue.advance()
        try:
            await self._await_turn(queue)
            await super().obtain()
            if not self.given_up:
                self._heard_at = now()
        finally:
            del queue.requests[self]
            for request in islice(queue.requests, CONNECTIONS):
                request._heard_at = max(request._heard_at, self._heard_at)
            queue.advance()
            if not queue.requests:
                del self.core.permit_queues[key]
            for request in queue.front:
                request.holding.changed.notify()

    async def _await_turn(self, queue: _Queue) -> None:
        end = self.began + (self.terms.wait or math.inf)
        while not self.given_up and self not in queue.front:
            if now() >= end:
                raise NotAcquired("the wait is over, and earlier calls of this process still wait", "timed_out")
            await self.holding.changed.wait(end - now())


class RateLimiter:
    """Hands out the permits of one rate. Threads, tasks and forked processes may share it.

    Its methods raise Rejected with the reason "permits" if others use the path with another rate.
    """

    def __init__(self, client: Client, path: str, limit: int, window: Seconds) -> None:
        self._client, self._path = client, check_paths(path)[0]
        self._limit = _count("limit", limit, _MAX_LIMIT)
        self._window = seconds("window", window, 0.1, 7 * DAY)

    def wait(self, permits: int = 1, *, wait: Seconds | None = None) -> None:
        """Waits in the lock's queue for the permits. It raises NotAcquired after `wait`."""
        with self._request(permits, wait) as request:
            request.wait()

    async def wait_async(self, permits: int = 1, *, wait: Seconds | None = None) -> None:
        """Is `wait` for asyncio."""
        with self._request(permits, wait) as request:
            await request.wait_async()

    def allow(self, permits: int = 1) -> bool:
        """Takes the permits if they are free and nobody waits, and returns whether it has."""
        with suppress(NotAcquired):
            self.wait(permits, wait=0)
            return True
        return False

    async def allow_async(self, permits: int = 1) -> bool:
        """Is `allow` for asyncio."""
        with suppress(NotAcquired):
            await self.wait_async(permits, wait=0)
            return True
        return False

    @contextmanager
    def _request(self, permits: int, wait: Seconds | None) -> Iterator[LeaseRequest]:
        # The service compares the totals of a lock, but not the TTLs of its leases. So the total of a second lock carries the window.
        locks = [
            {"path": self._path, "permits": _count("permits", permits, self._limit), "of": self._limit},
            {"path": self._path + "/window", "of": self._limit + round(self._window * 1000)},
        ]
        request = PermitRequest(self._client._running(), Terms((self._path,), {}, check_wait(wait), self._window), locks)
        request.core.submit(request, request.run)
        try:
            yield request
        except Rejected as error:
            if error.reason != "permits":
                raise
            problem = f"{self._path}: the path is in use with another rate than {self._limit} in {self._window:g} seconds"
            raise Rejected(f"{problem}: give all its users one rate, or give the new rate a new path", error.reason) from None
        request.keep()


def _count(name: str, value: int, most: int) -> int:
    if type(value) is not int:
        raise TypeError(f"{name} must be an integer")
    if not 1 <= value <= most:
        raise ValueError(f"{name} is {value}: want 1 to {most}")
    return value
