"""A client's state in one process: its background thread, its sessions and its calls in progress."""

from __future__ import annotations

import atexit
import itertools
import logging
import os
import sys
import threading
import traceback
from bisect import bisect_left, insort
from collections.abc import Awaitable, Callable
from typing import Any, Generic, TypeVar
from weakref import WeakValueDictionary

from . import _native
from ._clock import now
from ._config import Config
from ._errors import Closed, Error, copy_error
from ._host import THREADS, Host, Latch, current_host
from ._link import Link, Wanted
from ._loop import Loop, Semaphore, Signal, Task, sleep
from ._router import Router, Target
from ._session import Session
from ._subscription import WatchStream
from ._tls import Certificates

T = TypeVar("T")

RELEASE_TIMEOUT = 2.0
CLOSE_TIMEOUT = RELEASE_TIMEOUT + 0.5
_MAX_HOST_BYTES = 64
_MAX_SLICE = 3.0
_PAUSE = 1.0

_call_numbers = itertools.count()

cores: set[Core] = set()
"""Includes cores inherited from the parent process, so that the garbage collector never runs their cleanup."""


class Call(Generic[T]):
    """Work for the background thread. The caller keeps its own deadline, in case that thread is stuck."""

    granted = False
    in_block = False
    """True until the block that made the call exits. The client does not release its locks before then."""
    result: T

    def __init__(self, core: Core, target: Target) -> None:
        self.core, self.target = core, target
        self.number, self.began, self.thread = next(_call_numbers), now(), _native.thread_id()
        self.done = Latch()
        self.error: Error | None = None
        self.stopped = False
        """Set when the application is no longer waiting for the result or using the locks."""

    def __lt__(self, other: Call[Any]) -> bool:
        return self.number < other.number

    def start(self, work: Callable[[Wanted], Awaitable[T]]) -> Call[T]:
        async def run() -> None:
            try:
                self.result = await work(self.wanted)
            except Error as error:
                self.fail(error)
            self.core.calls.discard(self)
            self.done.set()

        self.core.submit(self, run)
        return self

    def wanted(self) -> bool:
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

    def interrupt(self, why: str, reason: str) -> None:
        """Ends the call because its core is shutting down."""
        self.fail(Closed(why, reason))

    def deadline(self) -> float:
        return self.began + self.core.timeout

    def overdue(self) -> Error:
        return self.target.unavailable()

    async def wait(self) -> T:
        """Waits in the application's thread or task. Any exception stops the call."""
        planned, catch_up_until = min(self.deadline(), now() + _MAX_SLICE), 0.0
        try:
            while not await self.done.wait_async(planned - now()):
                at = now()
                if at - planned > _PAUSE and at - catch_up_until > _MAX_SLICE:
                    catch_up_until = at + _MAX_SLICE  # the process was paused, including the background thread
                planned = min(max(self.deadline(), catch_up_until), at + _MAX_SLICE)
                if planned <= at and not self.done.is_set:
                    raise self.overdue()
            if self.error:
                raise copy_error(self.error)
            return self.result
        except BaseException:
            self.stop()
            raise
        finally:
            self.core.rest_before_fork()


class Queues:
    """A local queue for each path, in call order. A call waits for all earlier ones, except that shared calls pass each other."""

    def __init__(self) -> None:
        self._all: dict[str, list[Call[Any]]] = {}
        self._unshared: dict[str, list[Call[Any]]] = {}
        self._entries: dict[Call[Any], tuple[tuple[str, ...], bool]] = {}

    def enter(self, call: Call[Any], paths: tuple[str, ...], *, shared: bool = False) -> None:
        if call not in self._entries:
            self._entries[call] = paths, shared
            for path in paths:
                for queues in (self._all,) if shared else (self._all, self._unshared):
                    insort(queues.setdefault(path, []), call)

    def leave(self, call: Call[Any]) -> None:
        paths, shared = self._entries.pop(call, ((), False))
        for path in paths:
            queue = self._all[path]
            index = _remove(self._all, path, call)
            if not shared and _remove(self._unshared, path, call) == 0:
                while index < len(queue) and self._entries[queue[index]][1]:  # the shared calls that it delayed
                    queue[index].wake()
                    index += 1
            if queue:
                queue[0].wake()

    def blocker(self, call: Call[Any]) -> Call[Any] | None:
        """Returns an earlier call that this one is waiting for, if any. Safe in any thread."""
        paths, shared = self._entries.get(call, ((), False))
        for path in paths:
            front = (self._unshared if shared else self._all).get(path, [])[:1]
            if front and front[0] < call:
                return front[0]
        return None


def _remove(queues: dict[str, list[Call[Any]]], path: str, call: Call[Any]) -> int:
    """Removes a call from a queue, and returns its former index."""
    index = bisect_left(queues[path], call)
    del queues[path][index]
    if not queues[path]:
        del queues[path]
    return index


class _Budget:
    """Allows a burst of ten, and then one per second."""

    def __init__(self) -> None:
        self._full_at = 0.0

    def take(self) -> bool:
        if self._full_at > now() + 9:
            return False
        self._full_at = max(self._full_at, now()) + 1
        return True


class Core:
    """Per-process client state. It shuts down on `close`, at interpreter exit, and in a forked child."""

    def __init__(self, config: Config, label: str, ttl: float, timeout: float, *, circuit_breaker: bool) -> None:
        self.label, self.ttl, self.timeout, self.circuit_breaker = label, ttl, timeout, circuit_breaker
        self.hostname = _native.sockets.gethostname().encode(errors="replace")[:_MAX_HOST_BYTES].decode(errors="ignore")
        certificates = Certificates(config)
        self.loop = Loop()
        self.router = Router(self.loop, config, certificates, current_host().log, self._wake_calls)
        self.calls: set[Call[Any]] = set()
        self.unqueued = Queues()
        """Requests that the server has not yet queued or decided."""
        self.pollers: WeakValueDictionary[tuple[str, ...], Semaphore] = WeakValueDictionary()
        """Limits how many waits poll the same rate limiters."""
        self.closing = False
        self.closed, self.holder_stopped = Latch(), Signal()
        self.may_explain, self.may_warn = _Budget().take, _Budget().take
        self._pid = os.getpid()
        self._sessions: dict[Link, Session] = {}
        self._watch_streams: dict[Link, WatchStream] = {}
        self.loop.start(self._on_end)
        cores.add(self)
        if "multiprocessing.util" in sys.modules and sys.modules["multiprocessing"].parent_process():  # its children skip atexit
            sys.modules["multiprocessing.util"].Finalize(None, _at_child_exit, exitpriority=-1000)

    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def post(self, function: Callable[[], object]) -> None:
        """Runs a function in the background thread. That thread does not exist in a forked child."""
        if not self.inherited():
            self.loop.call(function)

    def submit(self, call: Call[Any], task: Callable[[], Task]) -> None:
        self.calls.add(call)  # before checking `closing`, so that either this call or `close` sees the other
        if self.closing:
            self.calls.discard(call)
            raise Closed("the client is closed", "closed")
        self.post(lambda: self.loop.spawn(task()))

    def warn(self, host: Host, message: str) -> None:
        if self.may_warn():
            host.log(logging.WARNING, message)

    def watch_stream(self, link: Link) -> WatchStream:
        return self._watch_streams.setdefault(link, WatchStream(link))

    def session(self, link: Link) -> Session:
        """Returns the session for a cluster, opening one if necessary. Background thread only."""
        session = self._sessions.get(link)
        if session and session.is_stale():
            self.loop.spawn(session.end())
        if not session or session.over:
            session = self._sessions[link] = Session(link, self.ttl, self.label, self.hostname)
        return session

    def _wake_calls(self) -> None:
        for call in self.calls.copy():
            call.wake()

    def holders(self) -> list[Call[Any]]:
        return [call for call in self.calls.copy() if call.granted and not call.stopped]

    def close(self) -> None:
        """Starts shutting down. The sessions stay alive until the last holder has stopped."""
        if not self.closing:
            self.closing = True
            self.post(lambda: self.loop.spawn(self._close()))

    def _interrupt(self, why: str, reason: str) -> None:
        for call in self.calls.copy():
            call.interrupt(why, reason)

    async def _close(self) -> None:
        self._interrupt("the client is closed", "closed")
        while self.holders():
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

    def _on_end(self, bug: BaseException | None) -> None:
        self.closing = True
        if bug:
            trace = "".join(traceback.format_exception(type(bug), bug, bug.__traceback__))
            self.router.home.log(logging.ERROR, f"the background thread crashed; please report this bug\n{trace}")
        self._interrupt("the client's background thread has stopped", "closed")
        cores.discard(self)
        self.closed.set()

    def rest_before_fork(self) -> None:
        """uWSGI forks without running Python's fork hooks, and the worker hangs if another thread was waiting for the GIL."""
        uwsgi = sys.modules.get("uwsgi")
        if uwsgi and uwsgi.worker_id() == 0 and not uwsgi.mule_id() and all(call.stopped for call in self.calls.copy()):
            self.close()
            self.closed.wait(CLOSE_TIMEOUT, THREADS)
            Latch().wait(0.01, THREADS)  # let the thread finish

    def disown(self, *, just_forked: bool) -> None:
        """A forked child holds none of its parent's locks, and must not use its connections."""
        self.loop.stopped = True
        while self.loop.sockets:
            sock = self.loop.sockets.pop()
            if just_forked:
                sock.close()
            else:
                sock.detach()  # the application may have closed the descriptor and reused its number
        self._interrupt("it belongs to the parent process", "forked")

    def exit(self) -> None:
        """Releases all locks. If an open block, a thread or a child process may be using them, they are left to expire."""
        alone = all(thread is threading.current_thread() or thread.name == "lockstep" for thread in threading.enumerate())
        if "multiprocessing" in sys.modules and sys.modules["multiprocessing"].active_children():  # its exit hook may run later
            alone = False
        for call in self.calls.copy():
            if not call.granted or (alone and not call.in_block):
                call.stop()
        if not self.holders():
            self.close()
            self.closed.wait(CLOSE_TIMEOUT, THREADS)
            return
        end = now() + RELEASE_TIMEOUT
        while now() < end and any(call.stopped for call in self.calls.copy()):
            Latch().wait(0.01, THREADS)


def _after_fork() -> None:
    for core in cores.copy():
        core.disown(just_forked=True)


@atexit.register
def _at_exit() -> None:
    try:
        for core in cores.copy():
            if not core.inherited():
                core.exit()
    except KeyboardInterrupt:
        pass


def _at_child_exit() -> None:
    """multiprocessing runs its finalizers before it joins the threads, which may still need locks."""
    getattr(threading, "_shutdown", lambda: None)()
    _at_exit()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
