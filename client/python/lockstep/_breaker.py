"""A circuit breaker that detects cluster outages."""

from collections.abc import Awaitable, Callable

from ._loop import EventLoop, sleep

_TICK_INTERVAL = 0.25
_PROBE_AFTER = 1.0
_OPEN_AFTER = 2.75  # longer than an election, but shorter than the try-lock timeout


class CircuitBreaker:
    """Opens only when both requests and health probes fail. `probe` returns whether the cluster is available."""

    def __init__(self, loop: EventLoop, probe: Callable[[], Awaitable[bool]]) -> None:
        self._loop, self._probe = loop, probe
        self._stalled_for: float | None = None  # counted in ticks to exclude process pauses
        self._is_timing_stall = self._is_probing = False

    @property
    def is_open(self) -> bool:
        """Safe to read from any thread."""
        return (self._stalled_for or 0) >= _OPEN_AFTER

    @property
    def is_stalled(self) -> bool:
        """Whether a request has failed or stalled since the last success."""
        return self._stalled_for is not None

    def record_success(self) -> None:
        self._stalled_for = None

    def record_stall(self, seconds: float = 0) -> None:
        """Records that a request failed or has been pending for the given time."""
        if self._stalled_for is None:
            self._stalled_for = min(seconds, _PROBE_AFTER)
        if not self._is_timing_stall:
            self._loop.spawn(self._time_stall())

    async def _time_stall(self) -> None:
        self._is_timing_stall = True
        await sleep(_TICK_INTERVAL)
        while self._stalled_for is not None:
            self._stalled_for += _TICK_INTERVAL
            if self._stalled_for >= _PROBE_AFTER and not self._is_probing:
                self._loop.spawn(self._run_probe())
            await sleep(_TICK_INTERVAL)
        self._is_timing_stall = False

    async def _run_probe(self) -> None:
        self._is_probing = True
        if await self._probe():
            self.record_success()
        self._is_probing = False
