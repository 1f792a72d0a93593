"""Acquires locks in a session, and enforces the nesting rules. This runs in the background thread."""

import math
from collections.abc import Awaitable, Iterator
from typing import TYPE_CHECKING

from ._acquire_record import AcquireRecord
from ._blocker import EXPLAIN_TIMEOUT, describe_blocker
from ._clock import HOLD_DRIFT_FACTOR, Countdown, now
from ._core import ClientCore
from ._errors import Deadlock, Error, NotAcquired, Rejected, copy_error, is_outage
from ._link import ClusterLink, WantedCheck
from ._lock_call import LockCall
from ._lock_spec import LockSpec
from ._router import MOVE_REASONS
from ._self_deadlock import watch_for_self_deadlock
from ._session import Session

if TYPE_CHECKING:
    from ._messages import Extend, Validate

_LONG_WAIT_THRESHOLD = 10.0
_POLL_INTERVAL = 0.05


class _LockOwner:
    """The server never makes an owner wait for itself, so its calls must be strictly nested."""

    def __init__(self, owner_id: int, lease: LockCall | None) -> None:
        self.owner_id, self.enclosing_lease = owner_id, lease
        self.call_stack: list[SessionLockCall] = []  # outermost first
        self.releasing_links: list[ClusterLink] = []  # one entry for each release or withdrawal in flight

    def has_finished_releases(self, link: ClusterLink) -> bool:
        for call in self.call_stack:
            if call.stopped and call.target.link is link:
                return False
        return link not in self.releasing_links


class SessionLockCall(LockCall):
    __slots__ = ("_next_wait_log_at", "_owner", "_session")

    def __init__(self, core: ClientCore, spec: LockSpec, outer: LockCall | None, bypassed: LockCall | None = None) -> None:
        """`bypassed` is an enclosing block whose owner this call cannot share. Its loss still ends the wait."""
        super().__init__(core, spec, outer)
        self.bypassed = bypassed
        self.margin = min(core.ttl, spec.hold or math.inf) / 6 if spec.margin is None else spec.margin
        self._owner: _LockOwner = outer._owner if isinstance(outer, SessionLockCall) else _LockOwner(self.number + 1, outer)
        self._session: Session | None = None
        self._next_wait_log_at = math.inf if spec.waits_out_outages else self.started_at + _LONG_WAIT_THRESHOLD

    def call_chain(self) -> list[LockCall]:
        lease = self._owner.enclosing_lease
        return [*(lease.call_chain() if lease else ()), *self._owner.call_stack]

    def last_progress_at(self) -> float:
        session = self._session
        return session.last_frame_at if session and self.record.queued else super().last_progress_at()

    async def acquire(self) -> None:
        self._push_onto_owner_stack()
        enclosing = {*self._enclosing_calls(), *self._surrounding_calls()} if self.outer or self.bypassed else ()
        if enclosing:
            if loss := next(filter(None, map(LockCall.loss_error, enclosing)), None):
                raise loss
            if self._try_reenter():
                return
        self.check_breaker()
        for call in enclosing:
            call.nested_waiters.add(self)
        try:
            # Requeue the request if its session or grant expires before the caller can use it.
            while not self.stopped and not await self._try_acquire():
                self.target.link.progress_at = now()
                self._discard_attempt()
        except NotAcquired as error:
            self.core.send_order.dequeue(self)
            if isinstance(error, Deadlock) or not self.core.may_explain():
                raise
            raise NotAcquired(f"{error}{await self._describe_blocker(EXPLAIN_TIMEOUT)}", error.reason) from None
        finally:
            for call in enclosing:
                call.nested_waiters.remove(self)

    def release(self) -> Awaitable[bool]:
        self.outer = self.bypassed = None  # otherwise hand-over-hand locking would retain every earlier call
        if self in self._owner.call_stack:
            self._owner.call_stack.remove(self)
        return self._release_record(self._session, self.record)

    async def extend(self, seconds: float, is_wanted: WantedCheck) -> None:
        assert self._session
        record, hold = self.record, Countdown(seconds * HOLD_DRIFT_FACTOR)
        for path, fence in record.fences.items():
            extend: Extend = {"owner": record.owner, "path": path, "token": fence.token, "holdNs": round(seconds * 1e9)}
            await self._session.send_sequenced(lambda header: {"extend": {**extend, "header": header}}, is_wanted)
        if hold.time_left() > record.hold_time_left():
            record.hold = hold

    def _enclosing_calls(self) -> list[LockCall]:
        return [call for call in self.call_chain() if call is not self and not call.stopped]

    def _surrounding_calls(self) -> Iterator[LockCall]:
        """Yields the calls that cannot finish before this one, even if they have another owner."""
        call = self.outer or self.bypassed
        while call:
            if not call.stopped:
                yield call
            call = call.outer or call.bypassed

    def _push_onto_owner_stack(self) -> None:
        outer, calls = self.outer, self._owner.call_stack
        if isinstance(outer, SessionLockCall):
            if outer not in calls:
                raise outer.loss_error() or Rejected(f"the outer grant {outer.spec.paths[0]} was released", "invalid")
            if child := next((call for call in calls[calls.index(outer) + 1 :] if not call.stopped), None):
                raise _second_child_error(outer, child)
        calls.append(self)

    def _try_reenter(self) -> bool:
        """Shares an enclosing grant of the same lock, or rejects a request that would wait for its caller."""
        spec = self.spec
        for call in self._enclosing_calls():
            held = call.record.spec
            if not isinstance(call, SessionLockCall) or call._owner is not self._owner:
                if held.overlaps(spec):
                    raise _self_deadlock_error(held, "an adopted lease does not share its owner with other calls")
            elif set(held.paths) & set(spec.paths):
                if not held.covers(spec):
                    raise _self_deadlock_error(held, "that grant does not cover this request, so release it first")
                if not spec.reentrant and not held.shared:
                    raise _self_deadlock_error(held, "pass reentrant=True to share that grant, or detached=True to wait for it")
                if (spec.margin or 0) > call.margin:
                    raise Rejected(f"the outer grant has a margin of only {call.margin:g} s: set the margin there", "invalid")
                self._session, self.record, self.margin = call._session, call.record, call.margin
                self.target.link = call.target.link
                self.record.ref_count += 1
                self.is_reentrant = True
                return True
        return False

    async def _choose_cluster(self) -> ClusterLink:
        """Rejects an unlimited wait while holding a lock in another cluster, because a deadlock would go undetected."""

        def find_cross_cluster_outer() -> LockCall | None:
            link = self.target.resolve_link()
            return next((call for call in self._enclosing_calls() if call.target.link is not link), None)

        outer = find_cross_cluster_outer()
        if outer and self.spec.wait == math.inf:
            await self.core.router.fetch_table(outer.target.link)  # the routes may be outdated
            if outer := find_cross_cluster_outer():
                where = f"this call runs under {outer.spec.paths[0]} of cluster {outer.target.link.cluster}"
                detail = f"a deadlock with cluster {self.target.link.cluster} cannot be detected"
                raise Rejected(f"{where}, and {detail}: set a timeout with `wait`", "cross_shard")
        return self.target.link

    async def _try_acquire(self) -> bool:
        """Sends the request once, and returns whether the application may start its work."""
        await self.wait_for_turn()
        link = await self._choose_cluster() if self.outer else self.target.resolve_link()
        while not self.stopped and not self._owner.has_finished_releases(link):
            await self._wait_for_change(_POLL_INTERVAL)
        if self.stopped:
            return False
        session = self._session = self.core.session(link)
        record = self.record
        session.acquire(record, self._owner.owner_id, self.started_at + self.spec.wait)
        while not self.stopped and not record.settled and not record.error:
            if record.queued:
                self.core.send_order.dequeue(self)
                watch_for_self_deadlock(self)
            elif self.target.is_outdated():
                return False
            await self._wait_for_change(math.inf)
        if record.error and record.error.reason in MOVE_REASONS:
            await self.target.follow_move(record.error)
            return False
        if record.error:
            raise copy_error(record.error)
        if self.stopped or not record.has_all_grants():
            return False
        self.core.send_order.dequeue(self)
        return await self._await_valid_grant(session)

    async def is_held_on_server(self, is_wanted: WantedCheck) -> bool:
        """Does a linearizable read. The call must have been granted."""
        session = self._session
        assert session
        try:
            return (await session.call({"validate": self._build_validate(session)}, is_wanted))["validated"].get("held", False)
        except Error:
            if session.is_ended:
                return False
            raise

    def _build_validate(self, session: Session) -> Validate:
        path, fence = next(iter(self.record.fences.items()))
        return {"session": session.session_id, "owner": self.record.owner, "path": path, "token": fence.token}

    def _discard_attempt(self) -> None:
        """Withdraws the last request in the background, because its cluster may never respond."""
        if not self.stopped:
            self.core.loop.spawn(self._release_record(self._session, self.record))
            self._session, self.record = None, AcquireRecord(self.spec)

    async def _release_record(self, session: Session | None, record: AcquireRecord) -> bool:
        record.ref_count -= 1
        if record.ref_count or not session:
            return True
        self._owner.releasing_links.append(session.link)
        intact = await session.release(record)
        self._owner.releasing_links.remove(session.link)
        return intact

    async def _await_valid_grant(self, session: Session) -> bool:
        """Makes sure that a new grant is valid for longer than its margin."""
        record = self.record
        try:
            if self.spec.hold and not record.hold:  # the grant event may have been delayed arbitrarily
                hold = Countdown()
                response = await session.call({"validate": {**self._build_validate(session), "forHoldTime": True}}, self.is_wanted)
                hold.duration = int(response["validated"].get("holdRemainingNs", 0)) / 1e9 * HOLD_DRIFT_FACTOR
                record.hold = hold
            if self.spec.value:
                await self.set_value(self.spec.value, self.is_wanted, until_released=True)
        except Error as error:
            if not is_outage(error) and error.reason not in ("not_holder", "revoked"):
                raise
            return False
        while not self.stopped and not record.stop_cause and record.validity() <= self.margin + session.ttl / 6:
            await record.changed.wait(_POLL_INTERVAL)
        return not record.stop_cause and record.hold_time_left() > self.margin

    def _wait_for_change(self, seconds: float) -> Awaitable[bool]:
        if now() >= self._next_wait_log_at:
            self._next_wait_log_at = now() + 2 * (now() - self.started_at)
            if self.core.may_explain():
                self.core.loop.spawn(self._log_long_wait())
        return self.record.changed.wait(min(seconds, self._next_wait_log_at - now()))

    async def _log_long_wait(self) -> None:
        moving = self.target.rejection and not self.record.queued
        holders = f"; {self.target.unavailable_error()}" if moving else await self._describe_blocker(2)
        if holders.endswith(self.core.label):
            holders += "; if this call runs under that grant, pass it as within="
        self.core.warn(self.runtime, f"still waiting for {', '.join(self.spec.paths)} after {now() - self.started_at:.0f} s{holders}")

    async def _describe_blocker(self, seconds: float) -> str:
        owner = self._session.session_id if self._session else "", self._owner.owner_id
        return await describe_blocker(self.target.link, self.spec, seconds, owner)


def _second_child_error(outer: LockCall, child: LockCall) -> Rejected:
    problem = f"the outer grant {outer.spec.paths[0]} already has a nested call, for {child.spec.paths[0]}"
    if child.running_jobs:
        advice = "that call was canceled because a lock was lost, and keeps its locks until the thread that it was awaiting has finished"
    elif child.is_in_use() and child.lost.is_set:
        advice = "that lock was lost, so release its grant or exit its block first"
    elif child.is_in_use():
        advice = (
            "acquire both in one request with lock(a, b), nest this call in the inner grant with within=, "
            "or make it independent with detached=True"
        )
    else:
        advice = (
            f"that call was interrupted by a lost lock, and keeps its locks for up to {child.margin:g} s (its margin) "
            "in case its threads are still running, so retry after that"
        )
    return Rejected(f"{problem}: {advice}", "second_child")


def _self_deadlock_error(held: LockSpec, advice: str) -> Deadlock:
    return Deadlock(f"this call is nested in {held.paths[0]} and would wait for itself: {advice}", "deadlock")
