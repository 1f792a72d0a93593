"""Rate limits. The cluster keeps the token buckets and their queues."""

import hashlib
import math
import os
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from operator import itemgetter
from typing import TYPE_CHECKING

from ._clock import now
from ._core import RELEASE_TIMEOUT, ClientCore
from ._errors import Error, NotAcquired
from ._frames import encode_bytes
from ._lock_spec import DECADE, Seconds, check_paths, check_seconds, check_wait
from ._loop import Semaphore
from ._request import RoutedRequest, WaitingRequest
from ._runtime import make_blocking

if TYPE_CHECKING:
    from ._messages import NodeFrame, RateLimit, ResetLimiter, TakePermits

_MAX_PERMITS = 10**15
_MAX_UNHASHED_KEY_BYTES = 1024  # longer keys are sent as hashes, so that end users cannot make a request large or invalid
_HASH_PREFIX = "lockstep-sha256:"
_MAX_POLLERS = 1000  # more would not fit in the server's queue, and would use up the request quota


@dataclass(frozen=True)
class RateResult:
    """The result of a rate limit request. It is truthy if the request was allowed."""

    allowed: bool
    remaining: int
    """The number of permits left in the most constrained limiter."""
    retry_after: float
    """Seconds until a denied request could succeed, assuming no other callers."""

    def __bool__(self) -> bool:
        return self.allowed


class RateLimiter:
    """A handle for one token bucket. Threads, tasks and forked processes may share it."""

    def __init__(self, get_core: Callable[[], ClientCore], limit: RateLimit) -> None:
        self._get_core, self._limit = get_core, limit

    def for_key(self, key: str) -> RateLimiter:
        """Returns a limiter with the same settings and a separate bucket. The key can be any string.

        Each bucket counts toward a quota until it has refilled. A flood of invented keys can therefore make
        calls for other keys raise Exhausted, but does not affect limiters without a key.
        """
        if not isinstance(key, str):
            raise TypeError(f"key must be a str, not {type(key).__name__}")
        key = re.sub("[\ud800-\udfff]", lambda lone: f"\ufffd{ord(lone[0]):x}", key)  # UTF-8 has no surrogates
        if len(key.encode()) > _MAX_UNHASHED_KEY_BYTES or key.startswith(_HASH_PREFIX):
            key = _HASH_PREFIX + hashlib.sha256(key.encode()).hexdigest()
        return RateLimiter(self._get_core, {**self._limit, "key": encode_bytes(key.encode())})

    def cost(self, permits: int) -> Charge:
        """Returns a charge for `Client.take_all`."""
        return Charge(self, _check_count("the cost", permits, int(self._limit["burst"])))

    async def take_async(self, permits: int = 1, *, wait: Seconds | None = 0) -> RateResult:
        """Consumes permits, or denies the request immediately if they would not be available within `wait`."""
        return await take_all(self._get_core, [self.cost(permits)], wait)

    take = make_blocking(take_async)

    async def allow_async(self, permits: int = 1) -> bool:
        """Consumes permits if they are available immediately."""
        return (await self.take_async(permits)).allowed

    allow = make_blocking(allow_async)

    async def wait_async(self, permits: int = 1, *, wait: Seconds | None = None) -> None:
        """Waits for permits, in order of arrival at the cluster. Raises NotAcquired once `wait` is sure to be exceeded."""
        result = await self.take_async(permits, wait=wait)
        if not result:
            raise NotAcquired(f"{self._limit['path']}: rate limit exceeded, retry after {result.retry_after} s", "rate_limited")

    wait = make_blocking(wait_async)

    async def peek_async(self) -> RateResult:
        """Returns whether one permit is available and how many remain, without consuming any or creating a bucket."""
        body: TakePermits = {"limits": [{**self._limit, "cost": 1}], "requestId": os.urandom(16).hex(), "peek": True}
        return _parse_rate_result(await RoutedRequest(self._get_core(), self._limit["path"], {"takePermits": body}).wait())

    peek = make_blocking(peek_async)

    async def reset_async(self) -> None:
        """Refills the bucket. Other keys and periods are not affected."""
        path, key, period_ms = self._limit["path"], self._limit["key"], int(self._limit["periodNs"]) // 1_000_000
        body: ResetLimiter = {"path": path, "binaryKey": key, "periodMs": period_ms, "requestId": os.urandom(16).hex()}
        await RoutedRequest(self._get_core(), path, {"resetLimiter": body}, pin_once_sent=True).wait()

    reset = make_blocking(reset_async)


@dataclass(frozen=True)
class Charge:
    """A number of permits to consume from a limiter. Created by `RateLimiter.cost`."""

    limiter: RateLimiter
    permits: int


def check_limit(path: str, rate: int, period: Seconds, burst: int | None) -> RateLimit:
    period_ns = round(check_seconds("period", period, 0.001, DECADE) * 1e9)
    return {
        "path": check_paths(path)[0],
        "key": "",
        "rate": _check_count("rate", rate, _MAX_PERMITS),
        "periodNs": math.ceil(period_ns / 1_000_000) * 1_000_000,  # rounding down would raise the rate
        "burst": rate if burst is None else _check_count("burst", burst, _MAX_PERMITS),
    }


def _check_count(name: str, value: int, maximum: int) -> int:
    if type(value) is not int:
        raise TypeError(f"{name} must be an integer")
    if not 1 <= value <= maximum:
        raise ValueError(f"{name} is {value}: must be between 1 and {maximum}")
    return value


async def take_all(get_core: Callable[[], ClientCore], charges: Sequence[Charge], wait: Seconds | None) -> RateResult:
    if not charges or not all(isinstance(charge, Charge) and charge.limiter._get_core == get_core for charge in charges):
        raise TypeError("take_all needs charges from this client's limiters, such as limiter.cost(1)")
    limits: list[RateLimit] = [{**charge.limiter._limit, "cost": charge.permits} for charge in charges]
    return _parse_rate_result(await _TakePermitsCall(get_core(), limits, check_wait(wait)).send())


def _parse_rate_result(response: NodeFrame) -> RateResult:
    decision = response["rateDecision"]
    retry_after_ms = math.ceil(int(decision.get("retryAfterNs", 0)) / 1_000_000)
    return RateResult(decision.get("allowed", False), int(decision.get("remaining", 0)), retry_after_ms / 1000)


class _TakePermitsCall(WaitingRequest):
    """Polls until the server allows or denies the request."""

    pin_once_sent = True  # only the cluster that charged a request can deduplicate a retry

    def __init__(self, core: ClientCore, limits: list[RateLimit], wait: float) -> None:
        limits = sorted(limits, key=itemgetter("path"))  # the server routes by the smallest path
        self._body: TakePermits = {"limits": limits, "requestId": os.urandom(16).hex()}
        super().__init__(core, limits[0]["path"], {"takePermits": self._body}, wait)
        self._limiter_keys = tuple({f"rate {limit['path']} {limit['periodNs']} {limit['key']}" for limit in limits})
        self._next_poll_at = -math.inf

    def last_progress_at(self) -> float:
        return max(super().last_progress_at(), self._next_poll_at)  # the pause between polls is not an outage

    async def acquire(self) -> None:
        if self.spec.wait < math.inf:
            await self._wait_for_decision()
            return
        self._next_poll_at = math.inf
        async with self.core.poll_limiters.setdefault(self._limiter_keys, Semaphore(lambda: _MAX_POLLERS)):
            self._next_poll_at = now()
            if self.is_wanted():
                await self._wait_for_decision()

    async def _wait_for_decision(self) -> None:
        try:
            while await self._poll():
                while self.is_wanted() and now() < self._next_poll_at:
                    await self.record.changed.wait(self._next_poll_at - now())
        except Error:
            if self.stopped and self.spec.wait:
                await self._withdraw()
            raise

    async def _poll(self) -> bool:
        """Returns whether the request is still queued."""
        left = self._wait_time_left()
        self._body["waitNs"] = -1 if left == math.inf else math.ceil(left * 1e9)
        await super().acquire()
        self.target.link.progress_at, self.target.rejection = now(), None
        self._next_poll_at = now() + min(_parse_rate_result(self.response).retry_after, self._wait_time_left())
        return self.response["rateDecision"].get("queued", False)

    async def _withdraw(self) -> None:
        end = now() + RELEASE_TIMEOUT
        with suppress(Error):  # the queue entry expires anyway
            await self.target.link.call({"takePermits": {**self._body, "withdraw": True}}, lambda: now() < end)

    def _wait_time_left(self) -> float:
        return max(self.started_at + self.spec.wait - now(), 0)
