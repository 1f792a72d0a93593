"""The circuit breaker, which knows whether the service is down."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ._loop import Loop, sleep

_TICK = 0.25
_PROBE_AFTER = 1.0
_OPEN_AFTER = 2.75  # longer than an election, and just before a try gives up


class Breaker:
    """Failed requests alone do not open it: its own probes must fail, too. `probe` returns whether the service is up."""

    def __init__(self, loop: Loop, probe: Callable[[], Awaitable[bool]]) -> None:
        self._loop, self._probe = loop, probe
        self._unserved: float | None = None  # adds up ticks, so that a pause of the process does not count
        self._counting = self._probing = False

    @property
    def is_open(self) -> bool:
        """Any thread may read it."""
        return (self._unserved or 0) >= _OPEN_AFTER

    @property
    def is_suspicious(self) -> bool:
        """A request has failed or is late, and none was served since."""
        return self._unserved is not None

    def served(self) -> None:
        self._unserved = None

    def suspect(self, seconds: float = 0) -> None:
        """Notes that a request has failed, or has had no answer for so long."""
        if self._unserved is None:
            self._unserved = min(seconds, _PROBE_AFTER)
        if not self._counting:
            self._loop.spawn(self._count())

    async def _count(self) -> None:
        self._counting = True
        await sleep(_TICK)
        while self._unserved is not None:
            self._unserved += _TICK
            if self._unserved >= _PROBE_AFTER and not self._probing:
                self._loop.spawn(self._ask())
            await sleep(_TICK)
        self._counting = False

    async def _ask(self) -> None:
        self._probing = True
        if await self._probe():
            self.served()
        self._probing = False
