"""Gates and double barriers. See "Recipes" in docs/internals/protocol.md."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from ._clock import now
from ._errors import NotAcquired, Unavailable, ValueChanged
from ._follow import Follower
from ._grant import Grant
from ._lock import Lock
from ._lock_call import MIN_TIMEOUT
from ._lock_spec import Seconds, check_wait
from ._runtime import make_blocking
from ._watch import Watch
from ._watch_stream import Event

if TYPE_CHECKING:
    from ._reads import Value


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
            return await watch._read_before(max(self._deadline, self._started_at + MIN_TIMEOUT) if is_response else self._deadline)
        except TimeoutError:
            raise NotAcquired(self._message, "timed_out") from None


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


class _BarrierHolders:
    def __init__(self, path: str, count: int) -> None:
        self._path, self._count = path, count
        self.tokens: set[int] = set()
        self.own_token = 0

    def is_open(self) -> bool:
        return self.own_token in self.tokens and len(self.tokens) >= self._count

    def apply_event(self, event: Event) -> Sequence[None]:
        """Only wakes the participant for the end of a listing, its own grant and the opening."""
        if self.own_token in event.holders:  # a gap before the grant, as after a move, cannot hide the opening
            raise Unavailable(f"{self._path}: cannot tell whether the barrier opened while disconnected", "history_gone")
        _track_holders(self.tokens, event)
        return (None,) if event.kind == "current" or 0 < event.token == self.own_token or self.is_open() else ()


class _Arrivals:
    """Waits for a barrier to open for one participant."""

    def __init__(self, lock: Lock, count: int) -> None:
        self._path = lock._spec.paths[0]
        self.limit = _WaitLimit(lock._spec.wait, f"{self._path}: timed out waiting for the other participants to enter")
        self._holders = _BarrierHolders(self._path, count)
        self.steps = Watch(lock._get_core, lock._get_core(), self._path, False, self._holders.apply_event)

    async def read_listing(self) -> None:
        await self.limit.read(self.steps, is_response=True)

    async def wait_until_open(self, grant: Grant) -> set[int]:
        """Returns the tokens of the participants."""
        holders = self._holders
        holders.own_token = grant.token
        grant._call.lost.add_listener(self.steps.close)
        with suppress(StopAsyncIteration):  # the lock was lost
            while not holders.is_open():
                await self.limit.read(self.steps, is_response=grant.token not in holders.tokens)
        grant.check()
        return holders.tokens


class _Departures:
    """Reports whether the given participants have all left, at first and then once they have. Those of the next round do not count."""

    def __init__(self, participants: set[int]) -> None:
        self._participants = participants
        self._remaining: set[int] = set()
        self._has_reported = False

    def apply_event(self, event: Event) -> None:
        if event.kind != "granted" or event.token in self._participants:
            _track_holders(self._remaining, event)
        if event.kind == "listed":
            self._remaining &= self._participants

    def take_report(self) -> Sequence[bool]:
        is_first, self._has_reported = not self._has_reported, True
        return (not self._remaining,) if is_first or not self._remaining else ()


def _track_holders(tokens: set[int], event: Event) -> None:
    match event.kind:
        case "reset":
            tokens.clear()
        case "listed":
            tokens.update(event.holders)
        case "granted":
            tokens.add(event.token)
        case "grant_ended":
            tokens.discard(event.token)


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
        self._participants_by_grant: dict[Grant, set[int]] = {}

    def __repr__(self) -> str:
        return f"DoubleBarrier({self._lock._spec.paths[0]!r}, {self._count})"

    # Lock matches a block to its `with` statement by the stack, so these four methods must call its own directly.

    def __enter__(self) -> Grant:
        arrivals, grant = _Arrivals(self._lock, self._count), None
        try:  # Ctrl-C can also interrupt closing the watch
            with arrivals.steps:
                make_blocking(arrivals.read_listing)()
                grant = self._lock._with_wait(arrivals.limit.time_left()).__enter__()
                participants = make_blocking(arrivals.wait_until_open)(grant)
            self._participants_by_grant[grant] = participants
            return grant
        except BaseException as error:
            if grant:
                grant._call.stop()  # no work has started, so it needs no margin
                self._lock.__exit__(type(error), error, None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            participants = self._participants_by_grant.pop(self._lock._find_block(sys._getframe()).grant)
        finally:
            self._lock.__exit__(kind, error, traceback)
        if error is None:
            make_blocking(self._wait_for_departures)(participants)

    async def __aenter__(self) -> Grant:
        arrivals = _Arrivals(self._lock, self._count)
        with arrivals.steps:
            await arrivals.read_listing()
            grant = await self._lock._with_wait(arrivals.limit.time_left()).__aenter__()
            try:
                self._participants_by_grant[grant] = await arrivals.wait_until_open(grant)
                return grant
            except BaseException as error:
                grant._call.stop()
                await self._lock.__aexit__(type(error), error, None)
                raise

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            participants = self._participants_by_grant.pop(self._lock._find_block(sys._getframe()).grant)
        finally:
            await self._lock.__aexit__(kind, error, traceback)
        if error is None:
            await self._wait_for_departures(participants)

    async def _wait_for_departures(self, participants: set[int]) -> None:
        get_core, path = self._lock._get_core, self._lock._spec.paths[0]
        limit = _WaitLimit(self._leave_wait, f"{path}: left the barrier, but timed out waiting for the other participants to leave")
        with Watch(get_core, get_core(), path, False, Follower(_Departures(participants))) as reports:
            have_all_left = await limit.read(reports, is_response=True)
            while not have_all_left:
                have_all_left = await limit.read(reports)
