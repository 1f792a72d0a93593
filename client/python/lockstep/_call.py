"""A task for the background thread. The caller keeps its own deadline, so it returns in time whatever happens there."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from ._clock import now
from ._errors import Error
from ._host import Latch
from ._router import Target

if TYPE_CHECKING:
    from ._core import Core

T = TypeVar("T")

_MAX_SLICE = 3.0
_PAUSE = 1.0


class Call(Generic[T]):
    def __init__(self, core: Core, target: Target) -> None:
        self.core, self.target = core, target
        self.began = now()
        self.done = Latch()
        self.error: Error | None = None
        self.given_up = False
        self.result: T
        self._resumed = 0.0

    def start(self, work: Callable[[Callable[[], bool]], Awaitable[T]]) -> Call[T]:
        """Runs `work` with a function that tells whether its result is still wanted."""

        async def run() -> None:
            try:
                self.result = await work(lambda: not self.given_up)
            except Error as error:
                self.error = error
            self.core.calls.discard(self)
            self.done.set()

        self.core.submit(self, run)
        return self

    def fail(self, error: Error) -> None:
        if not self.done.is_set:
            self.error = error
            self.done.set()

    def deadline(self) -> float:
        return self.began + self.core.timeout

    def overdue(self) -> Error:
        return self.target.unavailable()

    def give_up(self) -> None:
        self.given_up = True

    def wait(self) -> T:
        try:
            until = self._slice(now())
            while not self.done.wait(until - now()):
                until = self._slice(until)
            return self.outcome()
        except BaseException:
            self.give_up()
            raise
        finally:
            self.core.rest_before_fork()

    async def wait_async(self) -> T:
        try:
            until = self._slice(now())
            while not await self.done.wait_async(until - now()):
                until = self._slice(until)
            return self.outcome()
        except BaseException:
            self.give_up()
            raise

    def outcome(self) -> T:
        if self.error:
            # A new exception, because a stored one would keep the caller's frames, and their grants, alive.
            raise type(self.error)(str(self.error), self.error.reason)
        return self.result

    def _slice(self, planned: float) -> float:
        """Returns until when to wait. After a pause of the process, the background thread first gets time to catch up."""
        at = now()
        if at - planned > _PAUSE and at - self._resumed > _MAX_SLICE:
            self._resumed = at + _MAX_SLICE
        deadline = max(self.deadline(), self._resumed)
        if deadline <= at and not self.done.is_set:
            raise self.overdue()
        return min(deadline, at + _MAX_SLICE)
