"""Client-side state for a lock request and its grants."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

from ._clock import Span
from ._errors import Error
from ._http import Json
from ._loop import Signal
from ._terms import Terms


class Fence(NamedTuple):
    """The fencing token and floor for one lock."""

    token: int
    floor: int


class Holding:
    """Shared by reentrant claims. Other threads may read it and set `must_stop`."""

    def __init__(self, terms: Terms, owner: int = 0, margin: float = 0, validity: Callable[[], float] = lambda: math.inf) -> None:
        self.terms, self.owner, self.margin, self.validity = terms, owner, margin, validity
        self.users = 1
        self.changed = Signal()
        self.sequence = 0
        self.sent = Span()
        self.queued = False
        self.settled = False
        """No more grants will arrive. If some are missing and there is no error, the request should be retried."""
        self.error: Error | None = None
        self.fences: dict[str, Fence] = {}
        self.hold: Span | None = None
        self.must_stop: tuple[str, str] | None = None
        """The message and reason code, if the server has terminated the grant or is revoking it."""
        self.ended = False

    def is_complete(self) -> bool:
        return len(self.fences) == len(self.terms.paths)

    def identify(self, path: str) -> Json:
        return {"owner": self.owner, "path": path, "token": self.fences[path].token}

    def hold_left(self) -> float:
        return self.hold.left() if self.hold else math.inf

    def left(self) -> float:
        left = min(self.validity(), self.hold_left())
        return 0.0 if self.ended else left  # check `ended` last, since losses are applied before heartbeats

    def add(self, grant: Json) -> Fence:
        fence = self.fences[grant["path"]] = Fence(int(grant["token"]), int(grant.get("floor", 0)))
        return fence

    def settle(self, error: Error | None) -> None:
        if not self.settled:
            self.settled, self.error = True, error
            self.changed.notify()

    def reject(self, error: Error) -> None:
        """Fails the waiting caller even though the request's outcome is still unknown."""
        if not self.settled:
            self.error = error
            self.changed.notify()

    def revoke(self, why: str) -> None:
        self.must_stop = self.must_stop or (why, "revoked")
        self.changed.notify()

    def end(self, why: str, reason: str) -> None:
        self.must_stop = self.must_stop or (why, reason)
        self.ended = True
        self.changed.notify()
