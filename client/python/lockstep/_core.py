"""What a client has in one process: its thread, its sessions and its calls. It ends with `close`, at the exit, and in a forked child."""

from __future__ import annotations

import atexit
import logging
import math
import os
import sys
import threading
import traceback
from collections import Counter
from collections.abc import Callable
from typing import Any

from . import _native
from ._call import Call
from ._claim import RELEASE_PATIENCE, Claim
from ._clock import now
from ._config import Config
from ._errors import Closed, Unavailable
from ._host import THREADS, Host, Latch, current_host
from ._link import Link
from ._loop import Loop, Task, sleep
from ._router import Router
from ._session import Session
from ._subscription import Topics
from ._tls import Certificates

_MAX_HOST_BYTES = 64
_MAX_WAITING = 3500  # of the 4,096 that a session may have; the rest is for nested requests
_IDLE_LASTS = 60.0
_MAX_IDLE_SESSIONS = 2

cores: set[Core] = set()
"""It keeps the cores of a parent process, too, so that the collector never runs their cleanup."""


class _Budget:
    """Allows ten things at once, and then one each second."""

    def __init__(self) -> None:
        self._full_at = 0.0

    def take(self) -> bool:
        if self._full_at > now() + 9:
            return False
        self._full_at = max(self._full_at, now()) + 1
        return True


class Core:
    def __init__(self, config: Config, label: str, ttl: float, timeout: float, *, circuit_breaker: bool) -> None:
        self.label, self.ttl, self.timeout = label, ttl, timeout
        self.hostname = _native.sockets.gethostname().encode(errors="replace")[:_MAX_HOST_BYTES].decode(errors="ignore")
        self._circuit_breaker = circuit_breaker
        certificates = Certificates(config)
        self.loop = Loop()
        self.router = Router(self.loop, config, certificates, current_host().log, self._wake_requests)
        self._topics: dict[Link, Topics] = {}
        self.calls: set[Call[Any]] = set()
        self.permit_queues: dict[object, Any] = {}
        self.closing = False
        self.closed = Latch()
        self.may_explain, self.may_warn = _Budget().take, _Budget().take
        self._pid = os.getpid()
        self._sessions: list[Session] = []
        self.loop.call(lambda: self.loop.spawn(self._sweep()))
        self.loop.start(self._on_end)
        cores.add(self)
        if "multiprocessing.util" in sys.modules and sys.modules["multiprocessing"].parent_process():  # its children skip atexit
            sys.modules["multiprocessing.util"].Finalize(None, _at_exit, exitpriority=-1000)

    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def submit(self, call: Call[Any], task: Callable[[], Task]) -> None:
        self.calls.add(call)  # before the look at `closing`, so that either this call or `close` sees the other
        if self.closing:
            self.calls.discard(call)
            raise Closed("the client is closed", "closed")
        self.loop.call(lambda: self.loop.spawn(task()))

    def reject_in_outage(self, link: Link, wait: float) -> None:
        """Raises Unavailable for a request with a limit while the circuit breaker is open."""
        if wait < math.inf and self._circuit_breaker and link.breaker.is_open:
            raise Unavailable(f"the service is down, and the circuit breaker is open: {link.describe()}", "circuit_open")

    def warn(self, host: Host, message: str) -> None:
        if self.may_warn():
            host.log(logging.WARNING, message)

    def topics(self, link: Link) -> Topics:
        return self._topics.setdefault(link, Topics(link))

    def _wake_requests(self) -> None:
        for claim in self.claims():
            if not claim.granted and not claim.holding.queued:
                claim.holding.changed.notify()

    def session(self, link: Link, ttl: float | None) -> Session:
        """Returns the session for a new owner. Only the background thread may call it."""
        ttl = ttl or self.ttl
        for session in self._sessions:
            fits = session.link is link and session.ttl == ttl
            if fits and not session.over and session.waiting < _MAX_WAITING and not self._is_stale(session):
                return session
        self._end_idle_sessions()
        self._sessions.append(Session(link, ttl, self.label, self.hostname))
        return self._sessions[-1]

    def _is_stale(self, session: Session) -> bool:
        """Reports whether nothing uses a session that may have expired, in an outage or while the process was paused."""
        return not session.validity.left() and not session.writing and not any(holding.users for holding in session.holdings)

    def _end_idle_sessions(self) -> None:
        self._sessions = [session for session in self._sessions if not session.over]
        idle = [session for session in self._sessions if not (session.holdings or session.writing) or self._is_stale(session)]
        counts: Counter[Link] = Counter()
        for session in sorted(idle, key=lambda session: -session.idle_since):
            counts[session.link] += 1
            if counts[session.link] > _MAX_IDLE_SESSIONS or now() - session.idle_since > _IDLE_LASTS or self._is_stale(session):
                self.loop.spawn(session.end())

    async def _sweep(self) -> None:
        while True:
            await sleep(_IDLE_LASTS / 6)
            self._end_idle_sessions()

    def claims(self) -> list[Claim]:
        return [call for call in self.calls.copy() if isinstance(call, Claim)]

    def close(self) -> float:
        """Begins to close, and returns how many seconds that takes at most. Holders get their margins."""
        if self.inherited():
            return 0
        if not self.closing:
            self.closing = True
            self.loop.call(lambda: self.loop.spawn(self._close()))
        return max((claim.margin for claim in self.claims() if not claim.given_up), default=0) + RELEASE_PATIENCE + 0.5

    def _interrupt(self, why: str) -> None:
        for call in self.calls.copy():
            if isinstance(call, Claim) and call.granted:
                call.lose(why, "closed")
            else:
                call.fail(Closed(why, "closed"))
                call.give_up()

    async def _close(self) -> None:
        self._interrupt("the client is closed")
        for claim in self.claims():
            while claim.granted and not claim.given_up and not claim.giving_back:
                await sleep(0.01)
        end, pending = now() + RELEASE_PATIENCE, set(self._sessions)

        async def end_session(session: Session) -> None:
            await session.end()
            pending.remove(session)

        for session in self._sessions:
            self.loop.spawn(end_session(session))
        while (pending or self.claims()) and now() < end:
            await sleep(0.002)
        self.loop.stopped = True

    def _on_end(self, bug: BaseException | None) -> None:
        self.closing = True
        if bug:
            trace = "".join(traceback.format_exception(type(bug), bug, bug.__traceback__))
            self.router.home.log(logging.ERROR, f"the background thread has failed; please report this bug\n{trace}")
        self._interrupt("the background thread of the client has ended")
        for claim in self.claims():
            claim.ended.set()
        cores.discard(self)
        self.closed.set()

    def rest_before_fork(self) -> None:
        """uWSGI forks without telling Python. A worker hangs if another thread of the master wanted the GIL just then."""
        uwsgi = sys.modules.get("uwsgi")
        if uwsgi and uwsgi.worker_id() == 0 and not uwsgi.mule_id() and all(call.given_up for call in self.calls.copy()):
            self.closed.wait(self.close(), THREADS)
            Latch().wait(0.01, THREADS)  # for the thread's last steps

    def disown(self, *, just_forked: bool) -> None:
        """A forked child holds no lock of its parent, and must not use its connections."""
        self.loop.stopped = True
        while self.loop.sockets:
            sock = self.loop.sockets.pop()
            if just_forked:
                sock.close()
            else:
                sock.detach()  # the program may have closed the descriptor, and got its number again
        for call in self.calls.copy():
            if isinstance(call, Claim) and call.granted:
                call.problem()
            else:
                call.fail(Closed("the request belongs to the parent process", "forked"))


def _after_fork() -> None:
    for core in cores.copy():
        core.disown(just_forked=True)


@atexit.register
def _at_exit() -> None:
    """Releases all locks, unless a daemon thread may still be working under one. Then they expire."""
    alone = all(thread is threading.current_thread() or thread.name == "lockstep" for thread in threading.enumerate())
    try:
        for core in cores.copy():
            if core.inherited():
                continue
            for claim in core.claims():
                if alone or not claim.granted:
                    claim.give_up()
            if all(claim.given_up for claim in core.claims()):
                core.closed.wait(core.close(), THREADS)
                continue
            end = now() + RELEASE_PATIENCE
            for claim in core.claims():
                if claim.given_up:
                    claim.ended.wait(end - now(), THREADS)
    except KeyboardInterrupt:
        pass


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
