"""Keeps a member in its group through outages and session expiry. Coroutines run in the background thread."""

import math
from collections.abc import Callable

from . import _reads
from ._callback_queue import CallbackQueue
from ._core import ClientCore
from ._errors import Error, LockLost, Unavailable, copy_error, escape_control
from ._group_gate import FreezeGate
from ._lock_spec import LockSpec
from ._loop import sleep
from ._member_call import POLL_INTERVAL, MemberCall
from ._router import MOVE_REASONS

_RECLAIM_WAIT = 5.0  # how long to wait for the name before checking its holder again
_RETRY_INTERVAL = 1.0
_MAX_SLEEP = 30.0

type OnStatus = Callable[[Error | None], object]


class RejoiningMemberCall(MemberCall):
    """A member that is not strict. It has no Grant and protects no work, so it keeps its name until the server ends that grant."""

    def __init__(self, core: ClientCore, spec: LockSpec, margin: float, on_status: OnStatus | None) -> None:
        super().__init__(core, spec, 0)
        self._away_margin, self.context_parent = margin, None
        self._statuses = on_status and CallbackQueue(self.runtime, on_status, f"on_status callback for {escape_control(self.path)}")
        self._status: tuple[type[Error], str] | None = None

    async def _hold_until_stopped(self) -> None:
        while loss := await self._wait_for_grant_end():
            if await self._was_revoked(loss):
                self._end_as_revoked()
                break
            self._discard_name()
            if self._may_rejoin():
                self._report_status(loss)
                await self._rejoin()
            self._finish_updates_if_over()
            while not self.stopped and not self._is_listed:
                await self.changed.wait()
        self.core.holder_stopped.notify()

    def _end_as_revoked(self) -> None:
        self.interrupt(*self.record.stop_cause or ("it was revoked", "revoked"))

    def _is_connected(self) -> bool:
        return not self.record.stop_cause and self.record.time_left() > self._away_margin

    async def _wait_for_grant_end(self) -> LockLost | None:
        """Returns None once the call has stopped. An outage does not end the grant, because it pauses session expiry."""
        record = self.record
        while not self.stopped and not record.stop_cause:
            if self._is_connected():
                self._report_status(None)
                await self.changed.wait(min(record.time_left() - self._away_margin, _MAX_SLEEP))
            elif self.target.is_outdated():  # an unreachable cluster cannot report that the group has moved
                record.mark_ended("the group has moved to another cluster", "moved")
            else:
                self._report_status(Unavailable(f"{self.path}: the member's session could not be extended in time", "not_extended"))
                await self.changed.wait(POLL_INTERVAL)
        if self.stopped or not record.stop_cause:
            return None
        detail, reason = record.stop_cause
        return LockLost(f"{self.path} has dropped out of its group: {detail}", reason)

    async def _was_revoked(self, loss: LockLost) -> bool:
        """Distinguishes an operator's revocation from an expiry, a restore or a move."""
        if self.record.revoker is not None:
            return not self.record.revoker.get("forMove")
        if loss.reason == "moved" or not self._session:
            return False
        try:  # the client has missed the cause, so it checks whether the session is still alive and the path is still there
            await FreezeGate(self._session, self.path, self.changed, self.is_wanted).run_once(lambda: sleep(0), 0)
        except Error as error:
            return error.reason not in MOVE_REASONS and (error.reason == "held" or self.record.is_revoked)
        return True

    def _may_rejoin(self) -> bool:
        return not (self.stopped or self.is_withdrawn or self.is_leaving)

    async def _rejoin(self) -> None:
        """Retries even the errors that need an operator, so that an ACL mistake cannot stop a whole fleet."""
        self._is_rejoining, latest_token = True, self.token
        while self._may_rejoin() and not self._is_listed:
            try:
                value = await self.target.call(lambda link, here: _reads.get_value(link, self.path, here), self._may_rejoin)
                if value.token > latest_token:  # an older token could be this member's own, or come from a backup
                    self.interrupt("the name is in use by another process", "name_in_use")
                    break
                await self._acquire_name(_RECLAIM_WAIT, self._may_rejoin)
                latest_token = self.record.fences[self.path].token
                await self._publish(math.inf, self._may_rejoin)
            except Error as error:
                await self._handle_rejoin_error(error)
        self._is_rejoining = False
        self.wake()

    async def _handle_rejoin_error(self, error: Error) -> None:
        if self.record.revoker is not None and not self.record.revoker.get("forMove"):
            self._end_as_revoked()
        self._report_status(error)
        await self._recover_from(error)
        if self._may_rejoin() and not isinstance(error, Unavailable) and error.reason not in ("timed_out", *MOVE_REASONS):
            await sleep(_RETRY_INTERVAL)

    def _report_status(self, error: Error | None) -> None:
        """Skips repeats of the same problem."""
        status = (type(error), error.reason) if error else None
        if status == self._status:
            return
        self._status = status
        self.wake()  # a pending leave no longer needs the gate
        if self._statuses and self._may_rejoin():
            self._statuses.put(error and copy_error(error))

    def _needs_gate_to_leave(self) -> bool:
        return super()._needs_gate_to_leave() and self._is_connected()

    async def release(self) -> bool:
        await super().release()
        return True  # a grant that has ended is not a loss

    def may_release_at_exit(self, *, is_process_idle: bool) -> bool:
        return True

    def interrupt(self, detail: str, reason: str) -> None:
        super().interrupt(detail, reason)
        self.stop()

    def loss_error(self) -> LockLost | None:
        if self.core.is_inherited():
            self._mark_lost("it belongs to the parent process", "forked")
        elif self.core.closing and self.granted:
            self._mark_lost("the client is closed", "closed")
        return self._new_lost_error(*self._first_loss[None][:2]) if self._first_loss else None
