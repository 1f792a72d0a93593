"""Tracks whether the configured cluster is serving the client. See docs/clients/metrics.md."""

from typing import Literal
from weakref import WeakSet

from ._callback_queue import CallbackQueue
from ._errors import Unavailable
from ._link import ClusterLink
from ._loop import sleep

type ConnectionState = Literal["connecting", "connected", "disconnected", "closed"]

_CHECK_INTERVAL = 2.0
_TICK_INTERVAL = 0.25
_TICKS_UNTIL_DISCONNECTED = 12  # counted in ticks to exclude process pauses


class StateMonitor:
    """Checks the cluster from the first time that the state is needed. Only `read` and `add_listener` are thread-safe."""

    def __init__(self, link: ClusterLink) -> None:
        self._link = link
        self._state: ConnectionState | None = None
        self._finished_check_count = 0
        self._listeners: WeakSet[CallbackQueue[ConnectionState]] = WeakSet()
        """Weak, because a listener that refers to its client must not keep it open."""

    def read(self) -> ConnectionState:
        if state := self._state:
            return state
        self._link.loop.call_soon(self._start)
        return self._initial_state()

    def add_listener(self, listener: CallbackQueue[ConnectionState]) -> None:
        def add() -> None:
            self._start()
            self._listeners.add(listener)
            listener.put(self.read())

        self._link.loop.call_soon(add)

    def close(self) -> None:
        self._set_state("closed")

    def _initial_state(self) -> ConnectionState:
        if self._link.breaker.is_open:
            return "disconnected"
        return "connected" if self._link.has_served else "connecting"

    def _start(self) -> None:
        if not self._state:
            self._state = self._initial_state()
            self._link.loop.spawn(self._check_loop())

    def _set_state(self, state: ConnectionState) -> None:
        if self._state not in (state, "closed"):
            self._state = state
            for listener in list(self._listeners):
                listener.put(state)

    async def _check_loop(self) -> None:
        while self._state != "closed":
            self._link.loop.spawn(self._time_check(self._finished_check_count))
            tries = 0
            while isinstance(error := await self._link.check_cluster(), Unavailable):
                tries += 1
                await self._link.back_off(tries)
            self._finished_check_count += 1
            self._set_state("disconnected" if error else "connected")
            await sleep(_CHECK_INTERVAL)

    async def _time_check(self, finished_count: int) -> None:
        for _ in range(_TICKS_UNTIL_DISCONNECTED):
            await sleep(_TICK_INTERVAL)
            if finished_count != self._finished_check_count:
                return
        self._set_state("disconnected")
