"""Validates lock options."""

import math
from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING, NamedTuple, TypedDict
lazy from inspect import iscoroutinefunction

from ._clock import now
from ._errors import LockLost

if TYPE_CHECKING:
    from ._messages import Mode


class LockMode(TypedDict, total=False):
    mode: Mode
    permits: int
    totalPermits: int


Seconds = float | timedelta

DAY = 86_400
DECADE = 3650 * DAY
_MAX_VALUE_BYTES = 4096
_MAX_PRIORITY = 1000
_MAX_LOCK_DELAY = 3600


class LockSpec(NamedTuple):
    paths: tuple[str, ...]
    mode: LockMode
    wait: float = math.inf
    hold: float | None = None
    margin: float | None = None
    value: bytes = b""
    reentrant: bool = False
    detached: bool = False
    waits_out_outages: bool = False
    on_lost: Callable[[LockLost], object] | None = None
    link: str = ""
    priority: int = 0
    lock_delay: float = 0
    trace_context: str = ""
    lease_secret: str | None = None
    """The lease to adopt."""
    deadlock_advice: str = ""
    """If set, waiting could deadlock, so the call fails with this advice unless the locks are available."""

    @property
    def shared(self) -> bool:
        return self.mode.get("mode") == "MODE_SHARED"

    def wait_ns(self, wait_until: float) -> int:
        """Returns the remaining wait for a request. It is 0 only if the call does not wait at all."""
        if 0 < self.wait < math.inf:
            return max(round((wait_until - now()) * 1e9), 1_000_000)
        return -1 if self.wait else 0

    def covers(self, other: LockSpec) -> bool:
        """Reports whether a grant with this spec allows everything that the other request asks for."""
        same_kind = all(self.mode.get(key) == other.mode.get(key) for key in ("mode", "totalPermits"))
        enough = self.mode.get("mode") == "MODE_EXCLUSIVE" or (same_kind and self.mode.get("permits", 0) >= other.mode.get("permits", 0))
        return enough and set(other.paths) <= set(self.paths)

    def overlaps(self, other: LockSpec) -> bool:
        return any(a == b or a.startswith(b + "/") or b.startswith(a + "/") for a in self.paths for b in other.paths)


def check_seconds(name: str, value: Seconds, minimum: float, maximum: float) -> float:
    number = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(number, bool) or not isinstance(number, (int, float)):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {type(value).__name__}")
    if not minimum <= number <= maximum:
        raise ValueError(f"{name} is {number:g}: must be between {minimum:g} and {maximum:.10g} seconds")
    return number


def check_wait(wait: Seconds | None) -> float:
    return math.inf if wait is None or wait == math.inf else check_seconds("wait", wait, 0, 30 * DAY)


def check_priority(priority: int) -> int:
    if type(priority) is not int:
        raise TypeError(f"priority must be an int, not {type(priority).__name__}")
    if not 0 <= priority <= _MAX_PRIORITY:
        raise ValueError(f"priority is {priority}: must be between 0 and {_MAX_PRIORITY}")
    return priority


def check_lock_delay(lock_delay: Seconds) -> float:
    return check_seconds("lock_delay", lock_delay, 0, _MAX_LOCK_DELAY)


def check_paths(*paths: str) -> tuple[str, ...]:
    for path in paths:
        if not isinstance(path, str):
            raise TypeError(f'path must be a str such as "/orders/42", not {type(path).__name__}; pass options by keyword, such as wait=5')
        path.encode()  # a lone surrogate raises a ValueError
    return tuple(dict.fromkeys(paths))


def check_flags(**flags: bool) -> None:
    for name, value in flags.items():
        if not isinstance(value, bool):
            raise TypeError(f"{name} must be True or False")


def check_mode(shared: bool, permits: int, total_permits: int) -> LockMode:
    check_flags(shared=shared)
    if type(permits) is not int or type(total_permits) is not int:
        raise TypeError("permits and total_permits must be integers")
    if (shared and total_permits) or not 1 <= permits <= (total_permits or 1):
        raise ValueError("a semaphore requires `total_permits`, with `permits` between 1 and `total_permits`, and cannot be shared")
    if total_permits:
        return {"mode": "MODE_PERMIT", "permits": permits, "totalPermits": total_permits}
    return {"mode": "MODE_SHARED" if shared else "MODE_EXCLUSIVE"}


def check_value(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    if not isinstance(data, bytes):
        raise TypeError(f"value must be a str or bytes, not {type(value).__name__}")
    if len(data) > _MAX_VALUE_BYTES:
        raise ValueError(f"value is {len(data)} bytes: must be at most {_MAX_VALUE_BYTES}")
    return data


def check_link(link: str) -> str:
    """Checks the type. The server validates the URL format."""
    if not isinstance(link, str):
        raise TypeError(f"link must be a str, not {type(link).__name__}")
    return link


def check_plain_function(name: str, function: object) -> None:
    if not callable(function) or iscoroutinefunction(function):
        raise TypeError(f"{name} must be a plain function, which runs in a separate thread")


def check_callback(on_lost: object) -> None:
    if on_lost is not None and (not callable(on_lost) or iscoroutinefunction(on_lost)):
        raise TypeError("on_lost must be a plain function; a coroutine can await grant.lost.wait_async()")
