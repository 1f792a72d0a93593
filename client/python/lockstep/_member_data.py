"""Writes a member's data, one request at a time, so that older data never overwrites newer. This runs in the background thread."""

from ._acquire_record import AcquireRecord
from ._core import BackgroundCall
from ._errors import Error, is_outage
from ._reads import set_value
from ._router import MOVE_REASONS
from ._session import Session

_GRANT_GONE_REASONS = ("not_holder", "revoked", *MOVE_REASONS)


class DataUpdate(BackgroundCall[int]):
    """Its result is the version of the write that published this data or newer data. It stays pending if its caller gives up."""

    data = b""


def is_grant_gone(error: Error) -> bool:
    return is_outage(error) or error.reason in _GRANT_GONE_REASONS


class MemberData:
    def __init__(self, data: bytes) -> None:
        self._written = data
        self._writer: AcquireRecord | None = None
        self.pending: dict[DataUpdate, None] = {}
        """In call order."""

    def add_update(self, update: DataUpdate) -> None:
        if self.pending and (last := next(reversed(self.pending))).stopped:
            del self.pending[last]
        self.pending[update] = None

    async def write_latest(self, session: Session, record: AcquireRecord) -> None:
        """Only one call may run for each grant. It never gives up, because an abandoned write could still follow a later one."""
        (path, fence), = record.fences.items()
        updates, self._writer = list(self.pending), record
        data = updates[-1].data if updates else self._written
        try:
            version = await set_value(session, path, data, {"token": fence.token, "ephemeral": bool(data)}, lambda: True)
        except Error as error:
            if updates and not is_grant_gone(error):  # a rejoin must not publish data that the server has rejected
                self.pending.pop(updates[-1], None)
                updates[-1].fail(error)
            raise
        if self._writer is record:
            self._written = data
            self.complete(updates, version)

    def complete(self, updates: list[DataUpdate], version: int) -> None:
        for update in updates:
            self.pending.pop(update, None)
            update.result = version
            update.done.set()

    def finish_pending(self, error: Error) -> None:
        """Called when no more data can be written. A withdrawal succeeds, because the value ends with the grant."""
        for update in self.pending:
            if update.data:
                update.fail(error)
        self.complete(list(self.pending), 0)
