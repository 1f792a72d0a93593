"""Holds a group's freeze gate in shared mode, so that a member can join or leave. This runs in the background thread."""

import math
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from ._acquire_record import AcquireRecord
from ._clock import now
from ._core import new_owner_id
from ._errors import Error, NotAcquired, Unavailable, copy_error
from ._link import WantedCheck
from ._lock_spec import LockSpec
from ._loop import Condition
from ._session import Session

if TYPE_CHECKING:
    from ._messages import Lock

GATE_NAME = ".gate"
_FIRST_ROUND = 2.0
_MAX_ROUND = 3600.0
_MIN_WAIT = 0.001

type Change = Callable[[], Awaitable[object]]


async def wait_for_grant(session: Session, record: AcquireRecord, is_wanted: WantedCheck) -> None:
    """Sends a request with a new owner. Raises Unavailable if it should be retried. The caller must release the record."""
    session.acquire(record, new_owner_id(), now() + record.spec.wait)
    while is_wanted() and not record.settled and not record.error:
        await record.changed.wait()
    if record.error:
        raise copy_error(record.error)
    if not is_wanted() or not record.has_all_grants():
        raise Unavailable(session.link.describe_outage())


async def release_record(session: Session, record: AcquireRecord) -> bool:
    record.ref_count = 0
    return await session.release(record)


async def get_lock(session: Session, path: str, is_wanted: WantedCheck) -> Lock:
    return (await session.link.call({"getLock": {"path": path}}, is_wanted))["lockInfo"].get("lock", {})


class FreezeGate:
    """It uses the session of the member's name, so a process that has lost the gate can no longer make its change.

    It does not use the name's owner, which could preempt a freeze under wound-wait or violate the lock order.
    """

    def __init__(self, session: Session, member_path: str, changed: Condition, is_wanted: WantedCheck) -> None:
        """The caller notifies `changed` whenever `is_wanted` may have become false."""
        self._session, self._changed, self._is_wanted = session, changed, is_wanted
        self._path = f"{member_path.rpartition('/')[0]}/{GATE_NAME}"

    async def run_when_unfrozen(self, change: Change, deadline: float = math.inf) -> None:
        """Raises NotAcquired with the reason "held" for a deadlock that only the release of the member's name can end."""
        started_at = now()
        while True:
            try:  # the rounds get longer to avoid starvation
                return await self.run_once(change, max(min(_FIRST_ROUND + now() - started_at, _MAX_ROUND, deadline - now()), _MIN_WAIT))
            except NotAcquired as error:
                if error.reason not in ("timed_out", "deadlock", "wait_die"):
                    raise
                if error.reason != "timed_out":
                    await self._changed.wait(0.1)
            if now() >= deadline:
                raise NotAcquired(f"timed out waiting for {self._path}: the group is frozen or locked", "timed_out")
            if not await self.is_in_use() and await self._try_run(change):
                return

    async def _try_run(self, change: Change) -> bool:
        try:
            await self.run_once(change, 0)
        except NotAcquired as error:
            if error.reason != "held":
                raise
            if not await self.is_in_use():
                raise NotAcquired("another request is waiting to lock the whole group", "held") from None
            return False
        return True

    async def run_once(self, change: Change, wait: float) -> None:
        session, record = self._session, AcquireRecord(LockSpec((self._path,), {"mode": "MODE_SHARED"}, wait))
        record.changed = self._changed
        try:
            await wait_for_grant(session, record, self._is_wanted)
            await change()
        except Error:
            session.link.loop.spawn(release_record(session, record))  # the cluster may never respond
            raise
        await release_record(session, record)

    async def is_in_use(self) -> bool:
        """Reports whether a freeze may be running or waiting."""
        try:
            gate = await get_lock(self._session, self._path, self._is_wanted)
        except Error as error:
            return isinstance(error, Unavailable)
        return "holders" in gate or "lockDelays" in gate
