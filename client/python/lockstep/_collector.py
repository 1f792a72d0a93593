"""Forces garbage collections, to find lost grants that the application has dropped in a reference cycle."""

import gc
import time
from collections.abc import Callable
from contextlib import suppress

from . import _native
from ._clock import now
from ._loop import Condition, EventLoop, sleep
from ._runtime import THREAD_RUNTIME, Latch

_BATCH_DELAY = 0.25  # the grants of one loss do not reach the end of their margins at the same instant
_PAUSE_FACTOR = 10  # a collection stops all threads, so the pause after it is this many times its CPU time
_TIMEOUT = 5.0  # a finalizer may block forever
_RETRY_INTERVAL = 0.05


class Collector:
    """Shares each collection among all waiting calls. Background thread only."""

    def __init__(self, loop: EventLoop) -> None:
        self._loop = loop
        self._batch: list[Callable[[], bool]] = []
        self._batch_done = Condition()
        self._next_allowed_at = 0.0

    async def collect(self, is_needed: Callable[[], bool]) -> None:
        """Waits for a collection that starts after this call. It is skipped if no caller needs it by then."""
        self._batch.append(is_needed)
        if len(self._batch) == 1:
            self._loop.spawn(self._run_batch())
        await self._batch_done.wait()

    async def _run_batch(self) -> None:
        await sleep(_BATCH_DELAY)
        while now() < self._next_allowed_at:
            await sleep(_BATCH_DELAY)
        batch, done = self._batch, self._batch_done
        self._batch, self._batch_done = [], Condition()
        if any(is_needed() for is_needed in batch):
            await self._collect_in_thread()
        done.notify()

    async def _collect_in_thread(self) -> None:
        """A collection runs the application's finalizers, which may block or call this client."""
        finished, deadline = Condition(), now() + _TIMEOUT

        def run() -> None:
            before, cpu_time = _count_full_collections(), time.thread_time()
            gc.collect()
            while _count_full_collections() == before and now() < deadline:  # it does nothing while another thread is collecting
                Latch().wait(_RETRY_INTERVAL, THREAD_RUNTIME)
                gc.collect()
            self._next_allowed_at = now() + (time.thread_time() - cpu_time) * _PAUSE_FACTOR
            self._loop.call_soon(finished.notify)

        self._next_allowed_at = deadline
        with suppress(RuntimeError):  # interpreter shutdown or thread limit
            _native.start_thread(run, ())
            await finished.wait(deadline - now())


def _count_full_collections() -> int:
    return int(gc.get_stats()[-1]["collections"])
