"""What the holder of a lock sees."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from typing import NamedTuple

from ._errors import LockLost
from ._http import Json
from ._lease import Lease


class Fence(NamedTuple):
    """The fencing token of one lock, and the highest token that it excludes."""

    token: int
    floor: int


class Grant:
    """Locks that the program holds. Any thread may use it."""

    path: str
    """The first lock of the request."""
    token: int
    """Its fencing token. Send it with each write to a resource that checks it."""
    floor: int
    """The highest token that this grant excludes."""
    fences: Mapping[str, Fence]
    """Token and floor of each lock, by path."""
    lost: threading.Event
    """Set when the work must stop. A release does not set it."""

    def __init__(self, lease: Lease, answer: Json) -> None:
        self._lease = lease
        self.fences = {one["path"]: Fence(int(one["token"]), int(one.get("floor", 0))) for one in (answer, *answer.get("and", []))}
        self.path = answer["path"]
        self.token, self.floor = self.fences[self.path]
        self.lost = lease.lost

    def __repr__(self) -> str:
        return f"Grant(path={self.path!r}, token={self.token}, floor={self.floor})"

    def check(self) -> None:
        """Raises LockLost unless more than the margin remains. It reads the clocks, and sends nothing."""
        if problem := self._lease.problem():
            raise LockLost(str(problem), problem.reason)

    def remaining(self) -> float:
        """Returns for how many seconds the program may still act, including the margin."""
        return self._lease.remaining()

    def release(self) -> None:
        """Frees the locks, and then raises LockLost if they were lost. It blocks."""
        self._lease.end_and_wait()
        if self._lease.loss:
            raise self._lease.loss
