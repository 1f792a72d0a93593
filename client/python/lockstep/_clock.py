"""Measures validity, by the rules of client/validity."""

import time

_BOOT = getattr(time, "CLOCK_BOOTTIME", None)


def _clocks() -> tuple[float, float, float]:
    return time.monotonic(), time.time(), 0.0 if _BOOT is None else time.clock_gettime(_BOOT)


class Stopwatch:
    """The monotonic clock stands still while the machine is suspended. So the clock that has advanced most counts."""

    def __init__(self) -> None:
        self._start = _clocks()
        self._elapsed = 0.0

    def elapsed(self) -> float:
        elapsed = self._elapsed = max(self._elapsed, *(now - start for now, start in zip(_clocks(), self._start)))
        return elapsed
