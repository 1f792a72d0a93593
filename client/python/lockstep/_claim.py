"""Tracks a lock call from request to release. All loss notifications are derived from this state."""

from __future__ import annotations

import math
from contextvars import ContextVar

from ._clock import Span, now
from ._core import Call, Core
from ._errors import Deadlock, Error, LockLost, NotAcquired, Unavailable
from ._holding import Holding
from ._host import Latch, current_host, logger, running_loop
from ._link import Wanted
from ._reads import set_value
from ._router import Target
from ._terms import Terms

_BEYOND_WAIT = 1.0  # extra time for the server to report a timeout
_MIN_TIMEOUT = 3.0  # long enough for a non-blocking request to survive an election
_MAX_CHAIN = 64  # limits traversal of overlapping requests, which is quadratic
_MAX_SLEEP = 30.0
_RECHECK_EVERY = 0.25

surrounding: ContextVar[tuple[Claim, ...]] = ContextVar("lockstep.surrounding", default=())
"""The blocks that the current code was started from, even in another task. It may delay a release, but never decides nesting."""


def open_surrounding() -> tuple[Claim, ...]:
    return tuple(claim for claim in surrounding.get() if claim.in_block)


class Claim(Call[None]):
    """Subclasses acquire and release the locks. Coroutines run in the background thread."""

    client: object = None
    """Keeps the Client alive, which would otherwise close when the application drops it."""
    margin = 0.0
    lost_inner: Claim | None = None
    """The most recently lost claim that this one surrounds."""

    def __init__(self, core: Core, terms: Terms, outer: Claim | None = None) -> None:
        super().__init__(core, Target(core.router, min(terms.paths)))  # the server routes by the smallest path
        self.terms, self.outer, self.result = terms, outer, None
        self.host, self.event_loop = current_host(), running_loop()
        self.surrounding = (*open_surrounding(), *(outer.stack() if outer else ()))
        self.holding = Holding(terms)
        self.lost, self.ended = Latch(), Latch()
        self.nested_waiters: set[Claim] = set()
        self._loss: dict[None, tuple[str, str, Span]] = {}  # setdefault picks the first one without a mutex

    async def acquire(self) -> None:
        """Waits until the locks are granted or the claim is stopped."""
        raise NotImplementedError

    async def release(self) -> bool:
        """Releases the locks or withdraws the request. Returns False if a grant had already expired or been revoked."""
        raise NotImplementedError

    async def extend(self, seconds: float, wanted: Wanted) -> None:
        """Extends the hold limit, if there is one."""

    def stack(self) -> list[Claim]:
        """Returns the enclosing claims for a call nested in this one."""
        return [*(self.outer.stack() if self.outer else ()), self]

    async def set_value(self, data: bytes, wanted: Wanted, *, until_released: bool) -> int:
        path = self.terms.paths[0]
        fence = {"token": self.holding.fences[path].token, "ephemeral": until_released and bool(data)}
        return await set_value(self.core.session(self.target.link), path, data, fence, wanted)

    async def run(self) -> None:
        try:
            await self.acquire()
        except Error as error:
            if isinstance(error, NotAcquired) and self.terms.deadlock_advice:
                error = Deadlock(self.terms.deadlock_advice, "deadlock")
            self.fail(type(error)(f"{self.terms.paths[0]}: {error}", error.reason))
        self.core.unqueued.leave(self)
        if not self.stopped:
            self.granted = True
            self.target.rejection = None
            self.done.set()
            await self._hold()
        intact = await self.release()
        # A grant that ended before it could expire was force-released during the work.
        if not intact and self.granted and min(self.holding.validity(), self.holding.hold_left()) > 0:
            self._record_loss((*(self.holding.must_stop or ("it was force-released", "broken")), Span()))
            self.lost.set()
        self.surrounding, self.lost_inner = (), None
        self.core.calls.discard(self)
        self.ended.set()

    async def _hold(self) -> None:
        """Waits until the work stops. Unless a block is still open, a loss limits the wait to the margin."""
        changed = self.holding.changed
        while not self.problem():
            await changed.wait(min(self.holding.left() - self.margin, _MAX_SLEEP))
        end = now() + self.margin
        while not self.stopped and (self.in_block or now() < end):
            await changed.wait(_MAX_SLEEP if self.in_block else end - now())
        self.stopped = True
        self.core.holder_stopped.notify()

    def is_in_use(self) -> bool:
        """Reports whether the locks will stay held until the application acts."""
        return not self.stopped and (self.in_block or not self.lost.is_set)

    def check_breaker(self) -> None:
        """Fails fast during an outage, unless the caller's wait is at least the request timeout."""
        link = self.target.link
        if self.terms.wait < self.core.timeout and self.core.circuit_breaker and link.breaker.is_open:
            raise Unavailable(f"cluster unavailable (circuit breaker is open): {link.describe()}", "circuit_open")

    async def wait_for_turn(self) -> None:
        """Waits until the server has queued or decided the earlier requests that this one must not overtake."""
        self.core.unqueued.enter(self, self.terms.paths, shared=self.terms.shared)
        while not self.stopped and self.core.unqueued.blocker(self):
            if self.outer and self._delayed_at().rejection:
                return  # the blocker is waiting for a move, which may be waiting for the outer grant
            await self.holding.changed.wait(_RECHECK_EVERY if self.outer else math.inf)
        if now() >= self.began + self.terms.wait:  # no need to queue, so let later calls proceed
            self.core.unqueued.leave(self)

    def _delayed_at(self) -> Target:
        """Returns the target of the running request that this one is waiting for, or else its own."""
        call: Call[None] = self
        for _ in range(_MAX_CHAIN):
            if not (blocker := self.core.unqueued.blocker(call)):
                break
            call = blocker
        return call.target

    def heard_at(self) -> float:
        """Returns the last time the server made progress on this request or an earlier one."""
        return self._delayed_at().link.progress_at

    def deadline(self) -> float:
        heard_at, timeout = self.heard_at(), self.core.timeout
        deadline = self.began + max(self.terms.wait + _BEYOND_WAIT, _MIN_TIMEOUT)
        if not self.holding.queued and not self._delayed_at().rejection:  # it may be behind thousands of local requests
            deadline = max(deadline, min(heard_at + 1, deadline + timeout))
        return deadline if self.terms.campaign else min(deadline, max(self.began, heard_at) + timeout)

    def overdue(self) -> Error:
        if self.holding.queued and now() - self.heard_at() < 1:  # the server's wait timer excludes elections
            return NotAcquired(f"{self.terms.paths[0]}: timed out waiting for the lock", "timed_out")
        error = self._delayed_at().unavailable()
        if error.reason == "moving" and self.terms.wait:  # a move counts as waiting
            return NotAcquired(f"{self.terms.paths[0]}: {error}", error.reason)
        return error

    def wake(self) -> None:
        self.holding.changed.notify()

    def stop(self) -> None:
        """Starts releasing the locks or withdrawing the request."""
        if self.granted:
            self.problem()  # records a loss that happened during the work
        self.stopped = True
        self.core.post(self.wake)
        if self.core.inherited() or self.core.loop.stopped:
            self.ended.set()

    def interrupt(self, why: str, reason: str) -> None:
        if self.granted:
            self._lose(why, reason)
        else:
            super().interrupt(why, reason)

    def loss(self) -> LockLost | None:
        """Checks for expiry and returns the error if the locks were lost. A loss is permanent."""
        holding = self.holding
        left = holding.left()
        if self.core.inherited():
            self._lose("it belongs to the parent process", "forked")
        elif holding.must_stop:
            self._lose(*holding.must_stop)
        elif holding.hold_left() <= self.margin:
            self._lose("its hold limit was reached", "hold_expired")
        elif left <= self.margin:
            self._lose("it could not be extended in time", "not_extended")
        elif self.core.closing and self.granted:
            self._lose("the client is closed", "closed")
        return self._error(*self._loss[None][:2]) if self._loss else None

    def problem(self) -> LockLost | None:
        """Like `loss`, but also reports a release."""
        return self.loss() or (self._error("it was released", "released") if self.stopped else None)

    def remaining(self) -> float:
        lost = self.loss()
        if self.stopped or self.core.inherited():
            return 0.0
        return min(self.holding.left(), self._loss[None][2].left() if lost else math.inf)

    def _record_loss(self, loss: tuple[str, str, Span]) -> bool:
        """Returns whether this is the first loss."""
        for claim in () if self._loss else self.surrounding:
            claim.lost_inner = self
        return self._loss.setdefault(None, loss) is loss

    def _lose(self, why: str, reason: str) -> None:
        if self.stopped or not self._record_loss((why, reason, Span(min(self.margin, self.holding.left())))):
            return
        if self.core.inherited():
            return  # the parent still holds its locks, so don't run its callbacks
        if reason != "canceled":  # cancellation only affects one block
            self.holding.must_stop = self.holding.must_stop or (why, reason)  # for reentrant claims
        self.lost.set()
        if self.core.loop.stopped:
            self._report_loss()
        else:
            self.core.post(self._report_loss)  # this may be running in a finalizer
            self.core.post(self.wake)

    def _report_loss(self) -> None:
        loss, on_lost = self._error(*self._loss[None][:2]), self.terms.on_lost

        def call_on_lost() -> None:
            try:
                if on_lost and not self.core.inherited():  # a pending greenlet survives a fork
                    surrounding.set((*self.surrounding, self))
                    on_lost(loss)
            except Exception:
                logger.exception("on_lost callback for %s failed", self.terms.paths[0])

        for waiter in self.nested_waiters.copy():  # the work cannot stop while it waits for them
            waiter.fail(loss)
        if loss.reason != "closed":
            self.core.warn(self.host, str(loss))
        if on_lost:
            self.host.spawn(call_on_lost)

    def _error(self, why: str, reason: str) -> LockLost:
        return LockLost(f"lock {self.terms.paths[0]} is no longer safe to use: {why}", reason)
