"""Client-side state for a lock request and its grants."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from ._clock import Countdown
from ._errors import Error
from ._lock_spec import LockSpec
from ._loop import Condition

if TYPE_CHECKING:
    from ._messages import Event, Grant, Revoker


class Fence(NamedTuple):
    """The fencing token and floor for one lock."""

    token: int
    floor: int


def _unlimited() -> float:
    return math.inf


class AcquireRecord:
    """Shared by reentrant calls. Other threads may read it and set `stop_cause`."""

    def __init__(self, spec: LockSpec) -> None:
        self.spec, self.owner = spec, 0
        self.validity: Callable[[], float] = _unlimited
        self.ref_count = 1
        self.changed = Condition()
        self.sequence = 0
        self.queued = False
        self.settled = False
        """No more grants will arrive. If some are missing and there is no error, the request should be retried."""
        self.error: Error | None = None
        self.fences: dict[str, Fence] = {}
        self.hold: Countdown | None = None
        self.stop_cause: tuple[str, str] | None = None
        """The message and reason code, if the server has terminated the grant or is revoking it."""
        self.is_revoked = False
        self.revoker: Revoker | None = None
        """Only known if the client was connected at the time."""
        self.ended = False
        """At least one of the grants has ended."""
        self.held_tokens: set[int] = set()
        """The grants that the server may still have, even if they are no longer safe to use."""
        self.has_warned = False

    def has_all_grants(self) -> bool:
        return len(self.fences) == len(self.spec.paths)

    def hold_time_left(self) -> float:
        return self.hold.time_left() if self.hold else math.inf

    def time_left(self) -> float:
        left = min(self.validity(), self.hold.time_left()) if self.hold else self.validity()
        return 0.0 if self.ended else left  # check `ended` last, since losses are applied before heartbeats

    def add_grant(self, grant: Grant | Event) -> Fence:
        fence = self.fences[grant["path"]] = Fence(int(grant["token"]), int(grant.get("floor", 0)))
        self.held_tokens.add(fence.token)
        return fence

    def settle(self, error: Error | None) -> None:
        if not self.settled:
            self.settled, self.error = True, error
            self.changed.notify()

    def fail_caller(self, error: Error) -> None:
        """Fails the waiting caller even though the request's outcome is still unknown."""
        if not self.settled:
            self.error = error
            self.changed.notify()

    def mark_revoked(self, detail: str) -> None:
        self.stop_cause = self.stop_cause or (detail, "revoked")
        self.is_revoked = True
        self.changed.notify()

    def mark_ended(self, detail: str, reason: str) -> None:
        self.stop_cause = self.stop_cause or (detail, reason)
        self.ended = True
        self.changed.notify()
