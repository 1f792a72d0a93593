"""The life of one lease: it waits, is extended, and is released. Its coroutines run in the background thread."""

from __future__ import annotations

import asyncio
import atexit
import logging
import math
import os
import threading
from collections.abc import Callable
from concurrent import futures
from contextlib import suppress
from time import monotonic
from typing import NamedTuple

from . import _background
from ._clock import Stopwatch
from ._errors import ConfigError, Error, Exhausted, LockLost, Refused, Unavailable
from ._http import Json
from ._nodes import RPC_TIMEOUT, Nodes

_TICK = 0.25  # timers do not notice that the machine was suspended
_BEYOND_WAIT = 5.0  # for the answer to a wait that is over
_MIN_RELEASE = 2.0

_open: set[Lease] = set()


class Terms(NamedTuple):
    request: Json
    ttl: float
    wait: float
    margin: float


class Lease:
    def __init__(self, nodes: Nodes, terms: Terms, on_lost: Callable[[LockLost], object]) -> None:
        self._nodes, self._terms, self._on_lost = nodes, terms, on_lost
        self._rpc_timeout = min(max(terms.ttl / 8, 0.25), RPC_TIMEOUT)
        self._secret = self._token = ""
        self._validity = (Stopwatch(), 0.0)
        self._mutex = threading.RLock()
        self._ending = False
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self.thread = threading.current_thread()
        self.loss: LockLost | None = None
        self.lost = threading.Event()
        self.granted: futures.Future[Json] = futures.Future()
        self._ended: futures.Future[None] = futures.Future()
        self.granted.set_running_or_notify_cancel()  # now a task that is cancelled does not cancel them
        self._ended.set_running_or_notify_cancel()
        self._pid = os.getpid()

    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def begin(self) -> None:
        def start() -> None:
            self._task = asyncio.create_task(self._run())

        _open.add(self)
        self._nodes.loop.call_soon_threadsafe(start)

    def end(self) -> futures.Future[None]:
        """Begins to release the lease or to withdraw its request."""
        if self.inherited():
            nothing: futures.Future[None] = futures.Future()
            nothing.set_result(None)
            return nothing
        if self.granted.done() and not self.granted.exception():
            self.problem()
        with self._mutex:
            if not self._ending:
                self._ending = True
                asyncio.run_coroutine_threadsafe(self._finish(), self._nodes.loop)
        return self._ended

    def end_and_wait(self) -> None:
        """The garbage collector can leave a block in the background thread. That thread must not wait for itself."""
        ended = self.end()
        with suppress(RuntimeError):  # this thread has no loop
            if asyncio.get_running_loop() is self._nodes.loop:
                return
        ended.result()

    def remaining(self) -> float:
        return 0.0 if self._ending or self.inherited() else self._left()

    def problem(self) -> LockLost | None:
        """Reads the clocks, and returns why the program must not rely on the granted lease."""
        if self.inherited():
            return self._error("it belongs to the parent process", "forked")
        if self._left() <= self._terms.margin:
            self._lose("it could not be extended in time", "not_extended")
        return self.loss or (self._error("it was released", "released") if self._ending else None)

    def _left(self) -> float:
        sent, length = self._validity
        return max(length - sent.elapsed(), 0.0)

    def _until_extension(self) -> float:
        return self._left() - self._terms.ttl * 2 / 3

    def _error(self, why: str, reason: str) -> LockLost:
        return LockLost(f"stop working under the lock {self._terms.request['path']}: {why}", reason)

    def _lose(self, why: str, reason: str) -> None:
        with self._mutex:
            if self.loss or self._ending:
                return
            loss = self.loss = self._error(why, reason)
        self.lost.set()
        _background.in_thread(lambda: self._on_lost(loss))

    async def _run(self) -> None:
        try:
            self.granted.set_result(await self._acquire())
        except Exception as error:
            self.granted.set_exception(error)
            return
        self._watch()
        while not self.loss:
            await asyncio.sleep(min(max(self._until_extension(), 0.01), _TICK))
            try:
                if self._until_extension() <= 0 and not self.loss:
                    await self._extend()
            except (Unavailable, ConfigError, Exhausted):
                await asyncio.sleep(_TICK)
            except Refused as error:
                with self._mutex:
                    self._validity = (Stopwatch(), 0.0)
                    self._lose(str(error), error.reason)
                    self.loss = self.loss or self._error(str(error), error.reason)  # the program is just leaving its block

    def _watch(self) -> None:
        """Has its own timer, because a request may hang."""
        if not self.problem():
            self._timer = self._nodes.loop.call_later(min(self._left() - self._terms.margin, _TICK), self._watch)

    async def _acquire(self) -> Json:
        wait = self._terms.wait
        end = monotonic() + wait

        def request() -> Json:
            self._secret = self._secret or os.urandom(16).hex()
            wait_ms = -1 if wait == math.inf else 0 if wait == 0 else max(math.ceil((end - monotonic()) * 1000), 1)
            return {**self._terms.request, "secret": self._secret, "waitMs": wait_ms}

        while True:
            try:
                answer, sent = await self._nodes.call(
                    "Acquire", request, RPC_TIMEOUT, limit=end + _BEYOND_WAIT - monotonic(), waits=wait > 0
                )
                self._token, self._validity = answer["token"], (sent, answer.get("validForMs", 0) / 1000)
                while self._until_extension() <= 0:
                    await self._extend()
                return answer
            except Refused as error:
                if error.reason in ("held", "timed_out", "lease_ended", "lease_unknown"):
                    self._secret = ""  # there is nothing to release
                # A lease that has ended before the program heard of it needs a new place in the queue.
                if error.reason not in ("lease_ended", "lease_unknown"):
                    raise type(error)(f"{self._terms.request['path']}: {error}", error.reason) from None

    async def _extend(self) -> None:
        answer, sent = await self._nodes.call("Extend", lambda: {"secret": self._secret, "token": self._token}, self._rpc_timeout)
        if not self.loss:
            self._validity = (sent, answer.get("validForMs", 0) / 1000)

    async def _finish(self) -> None:
        for running in self._task, self._timer:
            if running:
                running.cancel()
        try:
            if self._secret:
                limit = max(self._left(), _MIN_RELEASE)
                await self._nodes.call("Release", lambda: {"secret": self._secret}, min(self._rpc_timeout, limit / 2), limit=limit)
        except Error as error:
            if error.reason in ("lease_ended", "lease_unknown"):
                if self._left() > 0:  # so it has not run out: an operator has taken it away
                    self.loss = self.loss or self._error(str(error), error.reason)
            elif self._token and not self.loss:
                logging.getLogger("lockstep").warning("%s stays locked until its TTL expires: %s", self._terms.request["path"], error)
        finally:
            _open.discard(self)
            self._ended.set_result(None)


@atexit.register
def _release_all() -> None:
    """A daemon thread may still be working under its lock. Such a lease has to run out."""
    unused = [lease for lease in _open.copy() if not (lease.granted.done() and lease.thread.daemon and lease.thread.is_alive())]
    with suppress(KeyboardInterrupt):
        futures.wait([lease.end() for lease in unused], _MIN_RELEASE)
