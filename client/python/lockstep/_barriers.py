"""Gates and double barriers. See "Recipes" in docs/internals/protocol.md."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from ._barrier_arrivals import Arrival, Round, track_holders
from ._clock import now
from ._core import ClientCore
from ._errors import Closed, NotAcquired, ValueChanged, copy_error
from ._follow import Follower
from ._grant import Grant
from ._lock import Lock
from ._lock_call import MIN_TIMEOUT
from ._lock_spec import Seconds, check_wait
from ._runtime import Latch, make_blocking
from ._watch import Watch
from ._watch_stream import Event

if TYPE_CHECKING:
    from ._reads import Value

_MAX_WAIT_SLICE = 3.0


class _ValueClient(Protocol):
    async def set_value_async(self, path: str, value: str | bytes, *, if_version: int | None = None) -> int: ...

    def follow_value(self, path: str) -> Watch[Value]: ...


class _WaitLimit:
    def __init__(self, seconds: float, message: str) -> None:
        self._started_at, self._message = now(), message
        self._deadline = self._started_at + seconds

    def time_left(self) -> float:
        return max(self._deadline - now(), 0.001)

    async def read[T](self, watch: Watch[T], *, is_response: bool = False) -> T:
        """With `is_response`, the item only depends on the cluster, which gets as long as it does for a lock request."""
        try:
            return await watch._read_before(self._deadline_for(is_response=is_response))
        except TimeoutError:
            raise NotAcquired(self._message, "timed_out") from None

    async def wait(self, core: ClientCore, latch: Latch, *, is_response: bool = False) -> None:
        deadline = self._deadline_for(is_response=is_response)
        while not await latch.wait_async(min(deadline - now(), _MAX_WAIT_SLICE)):
            if core.is_inherited():
                raise Closed("the barrier belongs to the parent process", "forked")
            if core.closing:
                raise Closed("the client is closed", "closed")
            if now() >= deadline:
                raise NotAcquired(self._message, "timed_out")

    def _deadline_for(self, *, is_response: bool) -> float:
        return max(self._deadline, self._started_at + MIN_TIMEOUT) if is_response else self._deadline


class Gate:
    """Blocks callers while it is closed. It is initially open, and stays closed even if the process that closed it dies."""

    def __init__(self, client: _ValueClient, path: str) -> None:
        self._client, self._path = client, path

    def __repr__(self) -> str:
        return f"Gate({self._path!r})"

    async def close_async(self) -> None:
        """Closes the gate, unless it is already closed."""
        with suppress(ValueChanged):
            await self._client.set_value_async(self._path, "closed", if_version=0)

    close = make_blocking(close_async)

    async def open_async(self) -> None:
        """Opens the gate. Waiting callers pass even if it is closed again immediately."""
        await self._client.set_value_async(self._path, "")

    open = make_blocking(open_async)

    async def wait_async(self, wait: Seconds | None = None) -> None:
        """Waits until the gate is open, even through an outage. Raises NotAcquired after `wait`."""
        limit = _WaitLimit(check_wait(wait), f"{self._path}: timed out waiting for the gate to open")
        with self._client.follow_value(self._path) as values:
            value = await limit.read(values, is_response=True)
            while value.data:
                value = await limit.read(values)

    wait = make_blocking(wait_async)


class _Entry:
    """Waits for a barrier to open for one participant."""

    def __init__(self, lock: Lock, count: int) -> None:
        path = lock._spec.paths[0]
        self.limit = _WaitLimit(lock._spec.wait, f"{path}: timed out waiting for the other participants to enter")
        self._arrival = Arrival(lock._get_core(), path, count)
        self.close = self._arrival.close

    async def read_listing(self) -> None:
        self._arrival.start()
        await self.limit.wait(self._arrival.core, self._arrival.listed, is_response=True)
        self._raise_watch_error()

    async def wait_until_open(self, grant: Grant) -> Round:
        arrival = self._arrival
        arrival.set_token(grant.token)
        grant._call.lost.add_listener(arrival.close)
        await self.limit.wait(arrival.core, arrival.seen, is_response=True)
        await self.limit.wait(arrival.core, arrival.decided)
        if not arrival.round:
            self._raise_watch_error()
        grant.check()
        assert arrival.round
        arrival.close()
        return arrival.round

    def _raise_watch_error(self) -> None:
        if self._arrival.core.closing:
            raise Closed("the client is closed", "closed")
        if self._arrival.error:
            raise copy_error(self._arrival.error)


class _Departures:
    """Reports whether the given participants have all left, at first and then once they have. Those of the next round do not count."""

    def __init__(self, participants: frozenset[int]) -> None:
        self._participants = participants
        self._remaining: set[int] = set()
        self._has_reported = False

    def apply_event(self, event: Event) -> None:
        if event.kind != "granted" or event.token in self._participants:
            track_holders(self._remaining, event)
        if event.kind == "listed":
            self._remaining &= self._participants

    def take_report(self) -> Sequence[bool]:
        is_first, self._has_reported = not self._has_reported, True
        return (not self._remaining,) if is_first or not self._remaining else ()


class DoubleBarrier:
    """A context manager that lets participants start and finish together. Threads and tasks can share it, and reuse it for each round.

    The block holds a shared lock, and behaves like any other lock's. If it ends with an exception or has lost the lock,
    it does not wait for the other participants.
    """

    def __init__(self, lock: Lock, count: int, leave_wait: Seconds | None) -> None:
        if type(count) is not int:
            raise TypeError(f"count must be an int, not {type(count).__name__}")
        if count < 1:
            raise ValueError(f"count is {count}: must be at least 1")
        self._lock, self._count, self._leave_wait = lock, count, check_wait(leave_wait)
        self._rounds_by_grant: dict[Grant, Round] = {}

    def __repr__(self) -> str:
        return f"DoubleBarrier({self._lock._spec.paths[0]!r}, {self._count})"

    # Lock matches a block to its `with` statement by the stack, so these four methods must call its own directly.

    def __enter__(self) -> Grant:
        entry, grant = _Entry(self._lock, self._count), None
        try:
            make_blocking(entry.read_listing)()
            grant = self._lock._with_wait(entry.limit.time_left()).__enter__()
            self._rounds_by_grant[grant] = make_blocking(entry.wait_until_open)(grant)
            return grant
        except BaseException as error:
            entry.close()
            if grant:
                grant._call.stop()  # no work has started, so it needs no margin
                self._lock.__exit__(type(error), error, None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            own_round = self._rounds_by_grant.pop(self._lock._find_block(sys._getframe()).grant)
        finally:
            self._lock.__exit__(kind, error, traceback)
        if error is None:
            make_blocking(self._wait_for_departures)(own_round)

    async def __aenter__(self) -> Grant:
        entry, grant = _Entry(self._lock, self._count), None
        try:
            await entry.read_listing()
            grant = await self._lock._with_wait(entry.limit.time_left()).__aenter__()
            self._rounds_by_grant[grant] = await entry.wait_until_open(grant)
            return grant
        except BaseException as error:
            entry.close()
            if grant:
                grant._call.stop()
                await self._lock.__aexit__(type(error), error, None)
            raise

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            own_round = self._rounds_by_grant.pop(self._lock._find_block(sys._getframe()).grant)
        finally:
            await self._lock.__aexit__(kind, error, traceback)
        if error is None:
            await self._wait_for_departures(own_round)

    async def _wait_for_departures(self, own_round: Round) -> None:
        """A round's participants take turns, so that only one of them watches at a time. A short wait needs its own read."""
        get_core, path, done = self._lock._get_core, self._lock._spec.paths[0], Latch()
        limit = _WaitLimit(self._leave_wait, f"{path}: left the barrier, but timed out waiting for the other participants to leave")
        try:
            while self._leave_wait >= MIN_TIMEOUT and not own_round.have_all_left:
                if (watcher_done := own_round.watcher_done.setdefault(None, done)) is done:
                    break
                await limit.wait(get_core(), watcher_done)
            if own_round.have_all_left:
                return
            with Watch(get_core, get_core(), path, False, Follower(_Departures(own_round.tokens))) as reports:
                have_all_left = await limit.read(reports, is_response=True)
                while not have_all_left:
                    have_all_left = await limit.read(reports)
            own_round.have_all_left = True
        finally:
            if own_round.watcher_done.get(None) is done:
                own_round.watcher_done.clear()
            done.set()
