"""Calls application code in order, where it cannot delay the background thread."""

from collections import deque
from collections.abc import Callable

from . import _native
from ._runtime import AppRuntime, logger


class CallbackQueue[T]:
    """It only has a thread or greenlet while values are waiting. The callback's exceptions are logged."""

    def __init__(self, runtime: AppRuntime, callback: Callable[[T], object], name: str) -> None:
        self._runtime, self._callback, self._name = runtime, callback, name
        self._values: deque[T] = deque()
        self._draining = _native.allocate_lock()  # never waited for, so a fork cannot cause a deadlock
        self._is_closed = False

    def put(self, value: T) -> None:
        self._values.append(value)
        self._start_draining()

    def close(self) -> None:
        """Discards the waiting values and all later ones."""
        self._is_closed = True

    def _start_draining(self) -> None:
        if self._values and self._draining.acquire(False):
            self._runtime.spawn(self._drain)

    def _drain(self) -> None:
        try:
            while self._values:
                self._deliver(self._values.popleft())
        finally:
            self._draining.release()
            self._start_draining()

    def _deliver(self, value: T) -> None:
        try:
            if not self._is_closed:
                self._callback(value)
        except Exception:  # noqa: BLE001 (it is the application's code)
            logger.exception("%s failed", self._name)
