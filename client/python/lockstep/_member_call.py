"""Joins and leaves a group. See "Groups" in docs/internals/protocol.md. Coroutines run in the background thread."""

import math
from contextlib import suppress

from ._acquire_record import AcquireRecord
from ._blocker import EXPLAIN_TIMEOUT, describe_blocker
from ._clock import now
from ._core import ClientCore
from ._errors import Error, Exhausted, LockLost, NotAcquired, Rejected, Unavailable, is_outage
from ._group_gate import FreezeGate, get_lock, release_record, wait_for_grant
from ._link import WantedCheck
from ._lock_call import CallerLocks, LockCall
from ._lock_spec import LockSpec
from ._member_data import DataUpdate, MemberData, is_grant_gone
from ._router import MOVE_REASONS
from ._runtime import Latch
from ._session import Session

POLL_INTERVAL = 0.25
_DEFAULT_NAME_WAIT = 40.0  # long enough for a session with the default TTL to expire, plus a leader change


class MemberCall(LockCall):
    """A strict member, whose name is lost and released like any other lock. It is not nested in the caller's blocks."""

    def __init__(self, core: ClientCore, spec: LockSpec, margin: float) -> None:
        """`spec.value` is the member's data."""
        super().__init__(core, spec)
        self.margin, self.event_loop, self.callers = margin, None, (CallerLocks(),)
        self.path, self.changed = spec.paths[0], self.record.changed
        """All of the member's records share one condition."""
        self.membership_ended, self.left = Latch(), Latch()
        self.is_withdrawn = self.is_leaving = False
        self.token = 0
        """The token that the data was last published with."""
        self._data = MemberData(spec.value)
        self._session: Session | None = None
        self._is_listed = self._is_rejoining = False

    async def acquire(self) -> None:
        self.check_breaker()
        deadline = self.started_at + self.spec.wait
        name_deadline = deadline if deadline < math.inf else self.started_at + _DEFAULT_NAME_WAIT
        while not self.stopped:
            try:
                await self._acquire_name(self.spec.wait and max(name_deadline - now(), 0.001), self.is_wanted)
                await self._publish(deadline, self.is_wanted)
                if await self._wait_until_valid():
                    return
            except Error as error:
                is_name_lost = self.record.fences and self.record.stop_cause
                if not (is_name_lost or is_outage(error) or error.reason in MOVE_REASONS):
                    raise await self._explain_rejection(error) from None
                await self._recover_from(error)
            if self.record.revoker and not self.record.revoker.get("forMove"):
                raise LockLost("the name was revoked during the join", "revoked")
            self._discard_name()

    async def _acquire_name(self, wait: float, is_wanted: WantedCheck) -> None:
        self._discard_name()
        self.record = AcquireRecord(self.spec._replace(wait=wait))
        self.record.changed = self.changed
        self._session = self.core.session(self.target.resolve_link())
        await wait_for_grant(self._session, self.record, lambda: is_wanted() and not self.target.is_outdated())

    def _discard_name(self) -> None:
        """Releases the name in the background, because its cluster may never respond."""
        session, self._session, self._is_listed = self._session, None, False
        if session:
            self.core.loop.spawn(release_record(session, self.record))

    async def _recover_from(self, error: Error) -> None:
        self._discard_name()  # a move waits for the name, and blocks the gate meanwhile
        if error.reason in MOVE_REASONS:
            self.target.link.progress_at = now()
            await self.target.follow_move(error)
        else:
            await self.changed.wait(POLL_INTERVAL)

    async def _explain_rejection(self, error: Error) -> Error:
        if not self._session or self.record.fences or error.reason not in ("held", "timed_out"):
            return error
        with suppress(Error):
            if "holders" in await get_lock(self._session, self.path, self.is_wanted):
                error = NotAcquired("the name is in use by another process: use a unique name for each process", "name_in_use")
            return NotAcquired(f"{error}{await describe_blocker(self._session.link, self.spec, EXPLAIN_TIMEOUT)}", error.reason)
        return error

    async def _publish(self, deadline: float, is_wanted: WantedCheck) -> None:
        session, record = self._session, self.record
        assert session

        async def write() -> None:
            await self._data.write_latest(session, record)
            self.token, self._is_listed = record.fences[self.path].token, True
            self.core.loop.spawn(self._write_updates(session, record))

        gate = FreezeGate(session, self.path, self.changed, lambda: is_wanted() and not record.stop_cause and not self.target.is_outdated())
        try:
            await gate.run_when_unfrozen(write, deadline)
        except Rejected as error:
            if error.reason != "moved" or record.stop_cause:
                raise
            # A held lock never moves, so the gate is in another range.
            advice = "the group is a spread namespace, but its members must be in one cluster: use a path below it as the group"
            raise Rejected(advice, "cross_shard") from None

    async def _wait_until_valid(self) -> bool:
        while not self.stopped and not self.record.stop_cause and self.record.validity() <= self.margin + self.core.ttl / 6:
            await self.changed.wait(POLL_INTERVAL)
        return not self.record.stop_cause

    def last_progress_at(self) -> float:
        is_waiting = self.record.queued or self.record.fences
        return session.last_frame_at if (session := self._session) and is_waiting else super().last_progress_at()

    def update_data(self, update: DataUpdate) -> None:
        """Empty data withdraws the member."""
        if update.data and (self.is_withdrawn or self.is_leaving):
            update.fail(Rejected(f"{self.path} has withdrawn or is leaving, so its data cannot change", "invalid"))
            return
        self.is_withdrawn = self.is_withdrawn or not update.data
        self._data.add_update(update)
        self.wake()
        self._finish_updates_if_over()

    def _finish_updates_if_over(self) -> None:
        if self.stopped or (self.is_withdrawn and not self._is_listed and not self._is_rejoining):
            self._data.finish_pending(self.invalid_error() or Rejected(f"{self.path} has withdrawn", "invalid"))

    async def _write_updates(self, session: Session, record: AcquireRecord) -> None:
        while self.record is record and self._is_listed and not self.stopped:
            if not self._data.pending:
                await self.changed.wait()
                continue
            try:
                await self._data.write_latest(session, record)
            except Error as error:
                if self.is_withdrawn and record is self.record and record.stop_cause:
                    self._data.finish_pending(error)
                elif is_grant_gone(error):  # the data stays pending for a rejoin
                    await self.changed.wait(POLL_INTERVAL)
        self._finish_updates_if_over()

    async def _wait_after_loss(self) -> None:
        self.update_data(DataUpdate(self.core, self.target))  # the work may still be running, so the name stays held
        await super()._wait_after_loss()

    async def leave(self) -> None:
        if self.is_leaving:
            return
        self.is_leaving = True
        self.wake()
        self.ended.add_listener(lambda: self.core.post(self.wake))
        while self._is_rejoining or self.running_jobs:
            await self.changed.wait()
        if self._session and self._needs_gate_to_leave():
            await self._leave_under_gate(FreezeGate(self._session, self.path, self.changed, self._needs_gate_to_leave))
        await self._release_name()
        self.left.set()

    def _needs_gate_to_leave(self) -> bool:
        return self._is_listed and not self.is_withdrawn and not self.invalid_error()

    async def _leave_under_gate(self, gate: FreezeGate) -> None:
        while self._needs_gate_to_leave():
            try:
                await gate.run_when_unfrozen(self._release_name)
            except Error as error:
                # A move or a limit may not end until this member leaves, so check the gate without acquiring it.
                if not isinstance(error, (Unavailable, Exhausted)) and error.reason != "moving" or not await gate.is_in_use():
                    return
                await self.changed.wait(POLL_INTERVAL)

    async def _release_name(self) -> None:
        self.stop()
        while not self.ended.is_set:
            await self.changed.wait()

    async def release(self) -> bool:
        self._finish_updates_if_over()
        session, self._session = self._session, None
        return not session or await release_record(session, self.record)

    def stop(self) -> None:
        super().stop()
        self.membership_ended.set()

    def _mark_lost(self, detail: str, reason: str) -> None:
        super()._mark_lost(detail, reason)
        self.membership_ended.set()

    def describe_holder(self) -> str:
        return "the member has not left its group"

    def _new_lost_error(self, detail: str, reason: str) -> LockLost:
        return LockLost(f"the membership of {self.path} has ended: {detail}", reason)
