"""A client's state in one process: its background thread, its sessions and its calls in progress."""

import itertools
import logging
import math
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any
from weakref import WeakValueDictionary

from . import _native
from ._clock import now
from ._collector import Collector
from ._config import Config
from ._connection_state import ConnectionState, StateMonitor
from ._errors import Closed, Error, copy_error
from ._link import ClusterLink, WantedCheck
from ._loop import Condition, EventLoop, Semaphore, Task, sleep
from ._metrics import ClientMetrics
from ._router import Router, RouteTarget
from ._runtime import THREAD_RUNTIME, AppRuntime, Latch, current_runtime, logger
from ._send_order import SendOrder
from ._session import Session
from ._tls import CertificateLoader
from ._watch_stream import WatchStream


RELEASE_TIMEOUT = 2.0
CLOSE_TIMEOUT = RELEASE_TIMEOUT + 0.5
_MAX_HOST_BYTES = 64
_MAX_WAIT_SLICE = 3.0
_PROCESS_PAUSE_THRESHOLD = 1.0
_WARNING_BATCH_DELAY = 0.05

_call_numbers = itertools.count()

live_cores: set[ClientCore] = set()
"""Includes cores inherited from the parent process, so that the garbage collector never runs their cleanup."""


def new_owner_id() -> int:
    """Returns an owner that no lock call has. Those use their call number plus one."""
    return next(_call_numbers) + 1


class BackgroundCall[T]:
    """Work for the background thread. The caller keeps its own deadline, in case that thread is stuck."""

    # Without slots, CPython stops optimizing attribute access at 30 attributes, and a lock call has more.
    __slots__ = ("core", "done", "error", "granted", "in_block", "number", "result", "started_at", "stopped", "target", "thread_id")
    result: T

    def __init__(self, core: ClientCore, target: RouteTarget) -> None:
        self.core, self.target = core, target
        self.number, self.started_at, self.thread_id = next(_call_numbers), now(), _native.thread_id()
        self.done = Latch()
        self.error: Error | None = None
        self.granted = False
        self.in_block = False
        """True until the block that made the call exits. The client does not release its locks before then."""
        self.stopped = False
        """Set when the application is no longer waiting for the result or using the locks."""

    def __lt__(self, other: BackgroundCall[Any]) -> bool:
        return self.number < other.number

    def start(self, work: Callable[[WantedCheck], Awaitable[T]]) -> BackgroundCall[T]:
        async def run() -> None:
            try:
                self.result = await work(self.is_wanted)
            except Error as error:
                self.fail(error)
            self.core.calls.discard(self)
            self.done.set()

        self.core.submit(self, run)
        return self

    def is_wanted(self) -> bool:
        return not self.stopped

    def stop(self) -> None:
        self.stopped = True

    def wake(self) -> None:
        """Wakes the call to recheck its wait condition. Background thread only."""

    def fail(self, error: Error) -> None:
        self.stop()
        if not self.done.is_set:
            self.error = error
            self.done.set()

    def interrupt(self, detail: str, reason: str) -> None:
        """Ends the call because its core is shutting down."""
        self.fail(Closed(detail, reason))

    def may_release_at_exit(self, *, is_process_idle: bool) -> bool:
        """The process is idle if it has no other threads and has had no children that could be using the locks."""
        return not self.granted or (is_process_idle and not self.in_block)

    def deadline(self) -> float:
        return self.started_at + self.core.timeout

    def timeout_error(self) -> Error:
        return self.target.unavailable_error()

    async def wait(self) -> T:
        """Waits in the application's thread or task. Any exception stops the call."""
        wake_at, catch_up_until = max(self.started_at + min(self.core.timeout, _MAX_WAIT_SLICE), now()), 0.0  # no deadline is earlier
        try:
            while not await self.done.wait_async(wake_at - now()):
                woke_at = now()
                if woke_at - wake_at > _PROCESS_PAUSE_THRESHOLD and woke_at - catch_up_until > _MAX_WAIT_SLICE:
                    catch_up_until = woke_at + _MAX_WAIT_SLICE  # the process was paused, including the background thread
                wake_at = min(max(self.deadline(), catch_up_until), woke_at + _MAX_WAIT_SLICE)
                if wake_at <= woke_at and not self.done.is_set:
                    raise self.timeout_error()
            if self.error:
                raise copy_error(self.error)
            return self.result
        except BaseException:
            self.stop()
            raise
        finally:
            self.core.close_before_uwsgi_fork()


class _TokenBucket:
    """Allows a burst of ten, and then one per second."""

    def __init__(self) -> None:
        self._full_at = 0.0

    def try_take(self) -> bool:
        if self._full_at > now() + 9:
            return False
        self._full_at = max(self._full_at, now()) + 1
        return True


class ClientCore:
    """Per-process client state. It shuts down on `close`, at interpreter exit, and in a forked child."""

    def __init__(self, config: Config, label: str, ttl: float, timeout: float, *, circuit_breaker: bool) -> None:
        self.label, self.ttl, self.timeout, self.circuit_breaker = label, ttl, timeout, circuit_breaker
        self.endpoints = frozenset(config.endpoints)
        self.hostname = _native.sockets.gethostname().encode(errors="replace")[:_MAX_HOST_BYTES].decode(errors="ignore")
        certificates = CertificateLoader(config)
        self.loop = EventLoop()
        self._runtime = current_runtime()
        self.router = Router(self.loop, config, certificates, self._runtime.log, self._wake_calls)
        self.state_monitor = StateMonitor(self.router.home_link)
        self.metrics = ClientMetrics(self.loop, self._runtime, _read_connection_states)
        self.metrics.register()
        self.calls: set[BackgroundCall[Any]] = set()
        self.send_order = SendOrder[BackgroundCall[Any]]()
        """Requests that the server has not yet queued or decided."""
        self.poll_limiters: WeakValueDictionary[tuple[str, ...], Semaphore] = WeakValueDictionary()
        """Limits how many waits poll the same rate limiters."""
        self.closing = False
        self.close_started_at = -math.inf
        self.closed, self.holder_stopped = Latch(), Condition()
        self.may_explain, self.may_warn = _TokenBucket().try_take, _TokenBucket().try_take
        self.collector = Collector(self.loop)
        self._batched_warnings: list[str] = []
        self._pid = os.getpid()
        self._sessions: dict[ClusterLink, Session] = {}
        self._watch_streams: dict[ClusterLink, WatchStream] = {}
        self.loop.start(self._on_loop_exit)
        live_cores.add(self)

    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def post(self, function: Callable[[], object]) -> bool:
        """Runs a function in the background thread. Returns False in a forked child, where that thread does not exist."""
        if self._pid != os.getpid():
            return False
        self.loop.call_soon(function)
        return True

    def submit(self, call: BackgroundCall[Any], task: Callable[[], Task]) -> None:
        self.calls.add(call)  # before checking `closing`, so that either this call or `close` sees the other
        if self.closing:
            self.calls.discard(call)
            raise Closed("the client is closed", "closed")
        self.post(lambda: self.loop.spawn(task()))

    def warn(self, runtime: AppRuntime, message: str) -> None:
        if self.may_warn():
            runtime.log(logging.WARNING, message)

    async def warn_in_batch(self, runtime: AppRuntime, message: str) -> None:
        """Never drops a warning. A thread for each of thousands of warnings would delay heartbeats."""
        self._batched_warnings.append(message)
        if len(self._batched_warnings) == 1:
            await sleep(_WARNING_BATCH_DELAY)
            messages, self._batched_warnings = self._batched_warnings, []
            runtime.log(logging.WARNING, *messages)

    def watch_stream(self, link: ClusterLink) -> WatchStream:
        return self._watch_streams.setdefault(link, WatchStream(link))

    def session(self, link: ClusterLink) -> Session:
        """Returns the session for a cluster, opening one if necessary. Background thread only."""
        session = self._sessions.get(link)
        if session and session.is_stale():
            self.loop.spawn(session.end())
        if not session or session.is_ended:
            session = self._sessions[link] = Session(link, self.ttl, self.label, self.hostname)
        return session

    def _wake_calls(self) -> None:
        for call in self.calls.copy():
            call.wake()

    def holding_calls(self) -> list[BackgroundCall[Any]]:
        return [call for call in self.calls.copy() if call.granted and not call.stopped]

    def close(self) -> None:
        """Starts shutting down. The sessions stay alive until the last holder has stopped."""
        if not self.closing:
            self.close_started_at = now()
            self.closing = True
            self.post(lambda: self.loop.spawn(self._shut_down()))

    def _interrupt_calls(self, detail: str, reason: str) -> None:
        for call in self.calls.copy():
            call.interrupt(detail, reason)

    async def _shut_down(self) -> None:
        self.state_monitor.close()
        self._interrupt_calls("the client is closed", "closed")
        while self.holding_calls():
            await self.holder_stopped.wait()
        end, pending = now() + RELEASE_TIMEOUT, set(self._sessions.values())

        async def end_session(session: Session) -> None:
            await session.end()
            pending.remove(session)

        for session in pending.copy():
            self.loop.spawn(end_session(session))
        while (pending or self.calls) and now() < end:
            await sleep(0.002)
        self.loop.stopped = True

    def _on_loop_exit(self, bug: BaseException | None) -> None:
        self.closing = True
        if bug:
            self._runtime.spawn(lambda: logger.error("the background thread crashed; please report this bug", exc_info=bug))
        self.state_monitor.close()
        self._interrupt_calls("the client's background thread has stopped", "closed")
        live_cores.discard(self)
        self.closed.set()

    def close_before_uwsgi_fork(self) -> None:
        """uWSGI forks without running Python's fork hooks, and the worker hangs if another thread was waiting for the GIL."""
        uwsgi = sys.modules.get("uwsgi")
        if uwsgi and uwsgi.worker_id() == 0 and not uwsgi.mule_id() and all(call.stopped for call in self.calls.copy()):
            self.close()
            self.closed.wait(CLOSE_TIMEOUT, THREAD_RUNTIME)
            Latch().wait(0.01, THREAD_RUNTIME)  # let the thread finish

    def abandon_after_fork(self, *, just_forked: bool) -> None:
        """A forked child holds none of its parent's locks, and must not use its connections."""
        self.loop.stopped = True
        while self.loop.sockets:
            sock = self.loop.sockets.pop()
            if just_forked:
                sock.close()
            else:
                sock.detach()  # the application may have closed the descriptor and reused its number
        self._interrupt_calls("it belongs to the parent process", "forked")

    def release_at_exit(self, *, had_children: bool) -> None:
        """Releases all locks. If an open block, a thread or a child process may be using them, they are left to expire."""
        is_only_thread = all(thread is threading.current_thread() or thread.name == "lockstep" for thread in threading.enumerate())
        for call in self.calls.copy():
            if call.may_release_at_exit(is_process_idle=is_only_thread and not had_children):
                call.stop()
        if not self.holding_calls():
            self.close()
            self.closed.wait(CLOSE_TIMEOUT, THREAD_RUNTIME)
            return
        end = now() + RELEASE_TIMEOUT
        while now() < end and any(call.stopped for call in self.calls.copy()):
            Latch().wait(0.01, THREAD_RUNTIME)


def own_cores() -> list[ClientCore]:
    return [core for core in live_cores.copy() if not core.is_inherited()]


def _read_connection_states() -> list[ConnectionState]:
    return [core.state_monitor.read() for core in own_cores() if not core.closing]
