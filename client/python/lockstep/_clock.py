"""Tracks lock validity. Mirrors the Go package client/validity."""

import time

_BOOT_CLOCK_ID = getattr(time, "CLOCK_BOOTTIME", None)
# Store these in a tuple to hide them from time-mocking libraries, which patch module attributes.
_REAL_CLOCKS = (time.monotonic, time.time)

HOLD_DRIFT_FACTOR = 0.98
"""The fraction of a hold time that is safe to use with up to 1% drift on each clock."""


def now() -> float:
    return _REAL_CLOCKS[0]()


def _read_clocks() -> tuple[float, float, float]:
    return _REAL_CLOCKS[0](), _REAL_CLOCKS[1](), 0.0 if _BOOT_CLOCK_ID is None else time.clock_gettime(_BOOT_CLOCK_ID)


class Countdown:
    """An interval starting now. It uses whichever clock has advanced most, because the monotonic clock stops during suspend."""

    def __init__(self, duration: float = 0) -> None:
        self.duration = duration
        self._start = _read_clocks()
        self._elapsed = 0.0

    def time_left(self) -> float:
        (mono, wall, boot), start = _read_clocks(), self._start
        elapsed = self._elapsed = max(self._elapsed, mono - start[0], wall - start[1], boot - start[2])
        return max(self.duration - elapsed, 0.0)
