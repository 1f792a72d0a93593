"""One use of locks by the program, from its request to its release. All signals of a loss read the state that is kept here."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ._call import Call
from ._clock import Span, now
from ._errors import Error, LockLost, NotAcquired
from ._holding import Holding
from ._host import Latch, current_host, logger
from ._reads import set_value
from ._router import Target
from ._session import Session
from ._terms import Terms

if TYPE_CHECKING:
    from ._core import Core

RELEASE_PATIENCE = 2.0
_BEYOND_WAIT = 1.0  # for the answer to a wait that is over
_MIN_PATIENCE = 3.0  # a request that does not wait still outlasts an election
_MAX_SLEEP = 30.0


class Claim(Call[None]):
    """Subclasses obtain the locks and give them back, in the background thread. Any thread may use the other methods."""

    def __init__(self, core: Core, terms: Terms) -> None:
        super().__init__(core, Target(core.router, min(terms.paths)))  # the service routes by the first path in its order
        self.terms: Terms = terms
        self.result = None
        self.host = current_host()
        self.holding: Holding = Holding(terms.paths, 0, lambda: 0.0)
        self.margin = 0.0
        self.granted = self.giving_back = False
        self.lost, self.ended = Latch(), Latch()
        self._loss: dict[None, tuple[str, str, Span]] = {}  # setdefault lets the first one count, without a mutex

    async def obtain(self) -> None:
        """Returns when `holding` has the locks, or when the caller has given up."""
        raise NotImplementedError

    async def give_back(self) -> bool:
        """Returns False if the service had taken a lock away."""
        raise NotImplementedError

    async def extend(self, seconds: float, wanted: Callable[[], bool]) -> None:
        """Moves the end of the hold, if there is one."""

    def session(self) -> Session:
        return self.core.session(self.target.link, None)

    async def set_value(self, data: bytes, wanted: Callable[[], bool], *, until_released: bool) -> int:
        path = self.terms.paths[0]
        fence = {"token": self.holding.fences[path].token, "ephemeral": until_released and bool(data)}
        return await set_value(self.session(), path, data, fence, wanted)

    def heard_at(self) -> float:
        """Returns when the service last showed that it works on the request."""
        return -math.inf

    def deadline(self) -> float:
        outage = math.inf if self.terms.campaign else max(self.began, self.heard_at()) + self.core.timeout
        return min(self.wait_deadline(), outage)

    def wait_deadline(self) -> float:
        return self.began + max(self.terms.wait + _BEYOND_WAIT, _MIN_PATIENCE)

    def overdue(self) -> Error:
        error = super().overdue()
        if error.reason == "moving" and self.terms.wait:  # a move counts as waiting
            return NotAcquired(f"{self.terms.paths[0]}: {error}", error.reason)
        return error

    def give_up(self) -> None:
        """Begins to release the locks, or to withdraw the request."""
        if not self.given_up:
            if self.granted:
                self.problem()
            self.given_up = True
            self._wake()

    def loss(self) -> LockLost | None:
        return self._error(*self._loss[None][:2]) if self._loss else None

    def problem(self) -> LockLost | None:
        """Reads the clocks, and returns why the program must not rely on the granted locks."""
        holding = self.holding
        left = holding.left()
        if self.core.inherited():
            self.lose("it belongs to the parent process", "forked")
        elif holding.must_stop:
            self.lose(*holding.must_stop)
        elif left <= self.margin and holding.hold_left() <= self.margin:
            self.lose("its longest hold is over", "hold_expired")
        elif left <= self.margin:
            self.lose("it could not be extended in time", "not_extended")
        return self.loss() or (self._error("it was released", "released") if self.given_up else None)

    def remaining(self) -> float:
        self.problem()
        if self.given_up or self.core.inherited():
            return 0.0
        return min(self.holding.left(), self._loss[None][2].left() if self._loss else math.inf)

    def lose(self, why: str, reason: str) -> None:
        """Tells the program to stop. Unless it releases the locks, the client does so after the margin."""
        loss = why, reason, Span(self.margin)
        if self.given_up or self._loss.setdefault(None, loss) is not loss:
            return
        self.lost.set()
        if self.core.inherited() or self.core.loop.stopped:
            self._tell()
        else:
            self.core.loop.call(self._tell)  # not here: this may be a finalizer
            self._wake()

    def _tell(self) -> None:
        loss = self._error(*self._loss[None][:2])
        if loss.reason not in ("forked", "closed"):
            self.core.warn(self.host, str(loss))
        if self.terms.on_lost:
            self.host.spawn(partial(self._call_on_lost, loss))

    def _call_on_lost(self, loss: LockLost) -> None:
        try:
            if self.terms.on_lost:
                self.terms.on_lost(loss)
        except Exception:
            logger.exception("on_lost of %s has failed", self.holding.paths[0])

    def _wake(self) -> None:
        if self.core.inherited():
            self.ended.set()
        else:
            self.core.loop.call(lambda: self.holding.changed.notify())

    def _error(self, why: str, reason: str) -> LockLost:
        return LockLost(f"stop working under the lock {self.holding.paths[0]}: {why}", reason)

    async def run(self) -> None:
        try:
            await self.obtain()
        except Error as error:
            self.fail(type(error)(f"{self.holding.paths[0]}: {error}", error.reason))
            self.given_up = True
        if not self.given_up:
            self.granted = True
            self.target.rejection = None
            self.done.set()
            await self._keep()
        self.giving_back = True
        # A lock that has ended although its time had not run out was taken away during the work.
        if not await self.give_back() and self.granted and min(self.holding.validity(), self.holding.hold_left()) > 0:
            self._loss.setdefault(None, (*(self.holding.must_stop or ("it was taken away", "broken")), Span()))
            self.lost.set()
        self.core.calls.discard(self)
        self.ended.set()

    async def _keep(self) -> None:
        changed = self.holding.changed
        while not self.given_up and not self.problem():
            await changed.wait(min(self.holding.left() - self.margin, _MAX_SLEEP))
        end = now() + self.margin
        while not self.given_up and now() < end:
            await changed.wait(end - now())
