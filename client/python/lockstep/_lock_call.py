"""Tracks a lock call from request to release. All loss notifications are derived from this state."""

import itertools
import math
from collections.abc import Awaitable, Iterator
from contextvars import ContextVar
from typing import Any, ClassVar
from weakref import WeakSet

from ._acquire_record import AcquireRecord
from ._clock import Countdown, now
from ._core import BackgroundCall, ClientCore
from ._errors import Deadlock, Error, LockLost, NotAcquired, Unavailable, escape_control
from ._link import WantedCheck
from ._lock_spec import LockSpec
from ._metrics import CallMeter
from ._reads import set_value
from ._router import RouteTarget
from ._runtime import Callback, Latch, current_runtime, logger, running_loop

_RESPONSE_ALLOWANCE = 1.0  # extra time for the server to report a timeout
MIN_TIMEOUT = 3.0  # long enough for a non-blocking request to survive an election
_MAX_BLOCKER_CHAIN = 64  # limits traversal of overlapping requests, which is quadratic
_MAX_SLEEP = 30.0
_RECHECK_INTERVAL = 0.25

_loss_numbers = itertools.count(1)

context_call: ContextVar[LockCall | None] = ContextVar("lockstep.context_call", default=None)
"""The innermost block that the current code was started from, even in another task. It may delay a release, but never decides nesting."""


def first_open_call(call: LockCall | None) -> LockCall | None:
    """Skips the blocks that have exited."""
    while call and not call.in_block:
        call = call.context_parent
    return call


def open_calls_from(call: LockCall | None) -> Iterator[LockCall]:
    """Yields a call and those that it was started from, if their blocks are open."""
    while call := first_open_call(call):
        yield call
        call = call.context_parent


class CallerLocks:
    """Detects that a thread or task is waiting for its own lost lock. It must not keep the caller's grants reachable."""

    def __init__(self) -> None:
        self.overdue_calls: set[LockCall] = set()
        """Lost locks whose margin has ended."""
        self.on_overdue: dict[LockCall, Callback] = {}
        """A thread-safe callback for each queued request."""


class LockCall(BackgroundCall[None]):
    """Subclasses acquire and release the locks. Coroutines run in the background thread."""

    __slots__ = (
        "_executor_jobs", "_first_loss", "_is_stop_requested", "_on_lost", "_outer_calls", "bypassed", "callers", "client",
        "context_parent", "ended", "event_loop", "has_bare_grant", "is_bare", "is_reentrant", "last_nested_call", "lost", "lost_inner_call",
        "margin", "meter", "nested_waiters", "on_failed_check", "on_nested_call", "outer", "outer_loss_check", "record", "running_jobs",
        "runtime", "site", "spec",
    )
    last_loss_number: ClassVar[int] = 0
    """Changes whenever this process loses a lock."""

    def __init__(self, core: ClientCore, spec: LockSpec, outer: LockCall | None = None) -> None:
        super().__init__(core, RouteTarget(core.router, min(spec.paths)))  # the server routes by the smallest path
        # The callback often references the grant, so the client forgets it after the loss.
        self._on_lost, spec = spec.on_lost, spec._replace(on_lost=None) if spec.on_lost else spec
        self.spec, self.outer, self.result = spec, outer, None
        self.margin = 0.0
        self.client: object = None
        """Keeps the Client alive, which would otherwise close when the application drops it."""
        self.site = ""
        """The file and line of the application's call."""
        self.callers: tuple[CallerLocks, ...] = ()
        """The task that made the call, if any, and its thread."""
        self.is_bare = False
        """True for a call without a block."""
        self.has_bare_grant = False
        """True for a call without a block, until its Grant is garbage collected."""
        self.is_reentrant = False
        """True if the call shares the grant of an enclosing one."""
        self.meter: CallMeter | None = None
        self.on_failed_check: Callback | None = None
        """Called by `Grant.check` before it raises."""
        self.on_nested_call: Callback | None = None
        """Called when another call is about to share this one's owner."""
        self.last_nested_call: LockCall | None = None
        self.bypassed: LockCall | None = None
        self.lost_inner_call: LockCall | None = None
        """A lost call that has this one among its context calls."""
        self.outer_loss_check: tuple[int, LockCall | None] = -1, None
        """The lost context call that an inner block has found, if any, and `last_loss_number` at that time."""
        self.runtime, self.event_loop = current_runtime(), running_loop()
        self.context_parent = first_open_call(context_call.get())
        self._outer_calls = outer.call_chain() if outer else ()
        if outer:
            outer.last_nested_call = self
        self.record = AcquireRecord(spec)
        self.lost, self.ended = Latch(), Latch()
        self.running_jobs: set[object] = set()
        """Executor jobs that have outlived the block because of the client's cancellation. They delay the release."""
        self._executor_jobs: WeakSet[Any] | None = None
        self._is_stop_requested = False
        self.nested_waiters: set[LockCall] = set()
        self._first_loss: dict[None, tuple[str, str, Countdown]] = {}  # setdefault picks the first one without a mutex

    async def acquire(self) -> None:
        """Waits until the locks are granted or the call is stopped."""
        raise NotImplementedError

    def release(self) -> Awaitable[bool]:
        """Releases the locks or withdraws the request. Returns False if a grant had already expired or been revoked."""
        raise NotImplementedError

    async def extend(self, seconds: float, is_wanted: WantedCheck) -> None:
        """Extends the hold limit, if there is one."""

    def call_chain(self) -> list[LockCall]:
        """Returns the enclosing calls for a call nested in this one."""
        return [*(self.outer.call_chain() if self.outer else ()), self]

    def context_calls(self) -> Iterator[LockCall]:
        """Yields the calls that this one is nested in, and then the blocks that it was started from."""
        yield from self._outer_calls
        yield from open_calls_from(self.context_parent)

    async def set_value(self, data: bytes, is_wanted: WantedCheck, *, until_released: bool) -> int:
        path = self.spec.paths[0]
        token, session = self.record.fences[path].token, self.core.session(self.target.link)
        return await set_value(session, path, data, {"token": token, "ephemeral": until_released and bool(data)}, is_wanted)

    async def run(self) -> None:
        try:
            await self.acquire()
        except Error as error:
            if isinstance(error, NotAcquired) and self.spec.deadlock_advice:
                error = Deadlock(self.spec.deadlock_advice, "deadlock")
            self.fail(type(error)(f"{self.spec.paths[0]}: {error}", error.reason))
        self.core.send_order.dequeue(self)
        for caller in self.callers:
            caller.on_overdue.pop(self, None)
        if not self.stopped:
            self.granted = True
            self.target.rejection = None
            self.done.set()
            await self._hold_until_stopped()
        intact = await self.release()
        # A grant that ended before it could expire was force-released during the work.
        if not intact and self.granted and min(self.record.validity(), self.record.hold_time_left()) > 0:
            self._record_loss((*(self.record.stop_cause or ("it was force-released", "broken")), Countdown()))
            self.lost.set()
        self._outer_calls, self.context_parent = (), first_open_call(self.context_parent)
        self.lost_inner_call = self.last_nested_call = None
        self.core.calls.discard(self)
        self.ended.set()

    async def _hold_until_stopped(self) -> None:
        """Waits until the work stops. After a loss, work that the application cannot report as stopped gets one margin."""
        changed = self.record.changed
        while not self.stopped and not self.loss_error():
            await changed.wait(min(self.record.time_left() - self.margin, _MAX_SLEEP))
        if not self.stopped:
            await self._wait_after_loss()
        self.stopped = True
        self.core.holder_stopped.notify()

    async def _wait_after_loss(self) -> None:
        margin_end = now() + self.margin
        await self._wait_for_stop(margin_end)
        if self._is_kept_after_loss():
            await self._keep_beyond_margin()
        if self.has_bare_grant and self.record.held_tokens:  # a close starts its own margin, even long after the loss
            margin_end = max(margin_end, self.core.close_started_at + self.margin)
            await self._wait_for_stop(margin_end)
        while not self.stopped and (delay := self.release_delay()) and now() < margin_end + delay:
            await self.record.changed.wait(margin_end + delay - now())

    def release_delay(self) -> float:
        """Returns the lock delay that the client must add before it releases a bare grant, since the server skips it after a release."""
        record = self.record
        return record.spec.lock_delay if self.is_bare and record.held_tokens and not record.is_revoked else 0

    def may_release_at_exit(self, *, is_process_idle: bool) -> bool:
        return super().may_release_at_exit(is_process_idle=is_process_idle) and not (self.granted and self.release_delay())

    async def _wait_for_stop(self, deadline: float) -> None:
        while not self.stopped and now() < deadline:
            await self.record.changed.wait(deadline - now())

    async def _keep_beyond_margin(self) -> None:
        # A grant that has outlived its event loop belongs to the thread.
        caller = self.callers[0 if not self.event_loop or self.event_loop.is_running() else -1]
        caller.overdue_calls.add(self)
        for notify in caller.on_overdue.copy().values():
            notify()
        self.core.loop.spawn(self._warn_if_kept())
        while self._is_kept_after_loss():
            await self.record.changed.wait(_MAX_SLEEP)
        caller.overdue_calls.remove(self)

    async def _warn_if_kept(self) -> None:
        if self.has_bare_grant:
            await self.core.collector.collect(self._is_kept_after_loss)
        if self._is_kept_after_loss() and self.record.held_tokens and not self.record.has_warned:
            self.record.has_warned = True
            message = f"lock {', '.join(self.spec.paths)} was lost, but is still held because {self.describe_holder()}"
            await self.core.warn_in_batch(self.runtime, message)

    def describe_holder(self) -> str:
        """Explains why a lost lock is still held."""
        if self.in_block:
            return "its `with` block has not exited"
        if self.running_jobs:
            return "a thread that its `async with` block was awaiting is still running"
        return f"its grant, acquired at {self.site}, has not been released"

    def _is_kept_after_loss(self) -> bool:
        """Reports whether the application can still release the locks. `Client.close` takes that over for bare grants."""
        is_bare_grant_kept = self.has_bare_grant and self.record.held_tokens and not self.core.closing
        return not self.stopped and bool(self.in_block or self.running_jobs or is_bare_grant_kept)

    def add_executor_job(self, job: Any) -> None:
        """Remembers a concurrent.futures.Future that the block is awaiting while the client cancels it."""
        if self._executor_jobs is None:
            self._executor_jobs = WeakSet()
        self._executor_jobs.add(job)

    def keep_for_running_jobs(self) -> None:
        """Called when the block exits. Queued jobs count too, because `wait` and `shield` do not pass a cancellation on."""
        for job in self._executor_jobs.copy() if self._executor_jobs and not self.core.is_inherited() else ():
            if not job.done():
                self.running_jobs.add(job)
                job.add_done_callback(self.remove_running_job)

    def remove_running_job(self, job: object) -> None:
        self.running_jobs.discard(job)
        if self._is_stop_requested:
            self.stop()
        self.core.post(self.wake)

    def is_in_use(self) -> bool:
        """Reports whether the locks will stay held until the application acts."""
        return self._is_kept_after_loss() if self.lost.is_set else not self.stopped

    def check_breaker(self) -> None:
        """Fails fast during an outage, unless the caller's wait is at least the request timeout."""
        link = self.target.link
        if self.spec.wait < self.core.timeout and self.core.circuit_breaker and link.breaker.is_open:
            raise Unavailable(f"cluster unavailable (circuit breaker is open): {link.describe_outage()}", "circuit_open")

    async def wait_for_turn(self) -> None:
        """Waits until the server has queued or decided the earlier requests that this one must not overtake."""
        self.core.send_order.enqueue(self, self.spec.paths, shared=self.spec.shared)
        while not self.stopped and self.core.send_order.find_blocker(self):
            if self.outer and self._blocking_target().rejection:
                return  # the blocker is waiting for a move, which may be waiting for the outer grant
            await self.record.changed.wait(_RECHECK_INTERVAL if self.outer else math.inf)
        if self.spec.wait < math.inf and now() >= self.started_at + self.spec.wait:  # no need to queue, so let later calls proceed
            self.core.send_order.dequeue(self)

    def _blocking_target(self) -> RouteTarget:
        """Returns the target of the running request that this one is waiting for, or else its own."""
        call: BackgroundCall[None] = self
        for _ in range(_MAX_BLOCKER_CHAIN):
            if not (blocker := self.core.send_order.find_blocker(call)):
                break
            call = blocker
        return call.target

    def last_progress_at(self) -> float:
        """Returns the last time the server made progress on this request or an earlier one."""
        return self._blocking_target().link.progress_at

    def deadline(self) -> float:
        progress_at, timeout = self.last_progress_at(), self.core.timeout
        deadline = self.started_at + max(self.spec.wait + _RESPONSE_ALLOWANCE, MIN_TIMEOUT)
        if not self.record.queued and not self._blocking_target().rejection:  # it may be behind thousands of local requests
            deadline = max(deadline, min(progress_at + 1, deadline + timeout))
        return deadline if self.spec.waits_out_outages else min(deadline, max(self.started_at, progress_at) + timeout)

    def timeout_error(self) -> Error:
        if self.record.queued and now() - self.last_progress_at() < 1:  # the server's wait timer excludes elections
            return NotAcquired(f"{self.spec.paths[0]}: timed out waiting for the lock", "timed_out")
        error = self._blocking_target().unavailable_error()
        if error.reason == "moving" and self.spec.wait:  # a move counts as waiting
            return NotAcquired(f"{self.spec.paths[0]}: {error}", error.reason)
        return error

    def wake(self) -> None:
        self.record.changed.notify()

    def stop(self) -> None:
        """Starts releasing the locks or withdrawing the request."""
        if self.granted:
            self.loss_error()  # records a loss that happened during the work
        self._is_stop_requested = True
        if self.running_jobs and not self.core.is_inherited():
            return
        self.stopped = True
        if not self.core.post(self.wake) or self.core.loop.stopped:
            self.ended.set()

    def interrupt(self, detail: str, reason: str) -> None:
        if self.granted:
            self._mark_lost(detail, reason)
            self.core.post(self.wake)  # it may have been lost already
        else:
            super().interrupt(detail, reason)

    def loss_error(self) -> LockLost | None:
        """Checks for expiry and returns the error if the locks were lost. A loss is permanent."""
        if self.stopped and not self._first_loss:
            return None
        record = self.record
        left = record.time_left()
        if self.core.is_inherited():
            self._mark_lost("it belongs to the parent process", "forked")
        elif record.stop_cause:
            self._mark_lost(*record.stop_cause)
        elif left <= self.margin and record.hold_time_left() <= self.margin:
            self._mark_lost("its hold limit was reached", "hold_expired")
        elif left <= self.margin:
            self._mark_lost("it could not be extended in time", "not_extended")
        elif self.core.closing and self.granted:
            self._mark_lost("the client is closed", "closed")
        return self._new_lost_error(*self._first_loss[None][:2]) if self._first_loss else None

    def invalid_error(self) -> LockLost | None:
        """Like `loss_error`, but also reports a release."""
        return self.loss_error() or (self._new_lost_error("it was released", "released") if self.stopped else None)

    def remaining(self) -> float:
        lost = self.loss_error()
        if self.stopped or self.core.is_inherited():
            return 0.0
        return min(self.record.time_left(), self._first_loss[None][2].time_left() if lost else math.inf)

    def record_release(self, *, is_finalizing: bool = False) -> None:
        """Ends the hold time in the metrics."""
        if self.meter and not self.core.is_inherited():
            self.meter.record_release(defer=is_finalizing)

    def start_hold(self, meter: CallMeter) -> None:
        """Records the grant in the metrics, and any loss from now on."""
        if not self.is_reentrant:
            meter.record_grant()
            self.meter = meter

    def _record_loss(self, loss: tuple[str, str, Countdown]) -> bool:
        """Returns whether this is the first loss."""
        if not self._first_loss:
            self._mark_context_calls(is_consequence=loss[1] == "canceled")
        is_first = self._first_loss.setdefault(None, loss) is loss
        if is_first:
            LockCall.last_loss_number = next(_loss_numbers)
            if self.meter:
                self.meter.record_loss(loss[1])
        return is_first

    def _mark_context_calls(self, *, is_consequence: bool) -> None:
        """Stops where another loss has marked the rest, because thousands of nested blocks can be lost at once."""
        for call in self._outer_calls:
            call.lost_inner_call = self
        for call in open_calls_from(self.context_parent):
            if is_consequence and call.lost_inner_call not in (None, self):
                return
            call.lost_inner_call = self
            if call._first_loss and not call.stopped:
                return

    def _mark_lost(self, detail: str, reason: str) -> None:
        if self.stopped or not self._record_loss((detail, reason, Countdown(min(self.margin, self.record.time_left())))):
            return
        if self.core.is_inherited():
            return  # the parent still holds its locks, so don't run its callbacks
        if reason != "canceled":  # cancellation only affects one block
            self.record.stop_cause = self.record.stop_cause or (detail, reason)  # for reentrant calls
        self.lost.set()
        if self.core.loop.stopped:
            self._report_loss()
        else:
            self.core.post(self._report_loss)  # this may be running in a finalizer
            self.core.post(self.wake)

    def _report_loss(self) -> None:
        loss = self._new_lost_error(*self._first_loss[None][:2])
        on_lost, self._on_lost = self._on_lost, None

        def call_on_lost() -> None:
            try:
                if on_lost and not self.core.is_inherited():  # a pending greenlet survives a fork
                    context_call.set(self)
                    on_lost(loss)
            except Exception:
                logger.exception("on_lost callback for %s failed", escape_control(self.spec.paths[0]))

        for waiter in self.nested_waiters.copy():  # the work cannot stop while it waits for them
            waiter.fail(loss)
        if loss.reason != "closed":
            self.core.warn(self.runtime, str(loss))
        if on_lost:
            self.runtime.spawn(call_on_lost)

    def _new_lost_error(self, detail: str, reason: str) -> LockLost:
        return LockLost(f"lock {self.spec.paths[0]} is no longer safe to use: {detail}", reason)
