"""The entry points for threads and for asyncio."""

from __future__ import annotations

import asyncio
import math
import os
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress

from . import _background
from ._config import Config, Finder
from ._errors import LockLost
from ._grant import Grant
from ._http import Json
from ._lease import Lease, Terms
from ._nodes import Nodes


class Client:
    """Keeps connections to one cluster. Threads, event loops and forked processes may share it.

    The options are those of the command `lockstep`. At its first use, the client looks for missing ones in variables and files.
    A request raises Unavailable if no node serves it for `timeout` seconds.
    """

    def __init__(
        self,
        *,
        endpoints: Sequence[str] = (),
        cluster: str = "",
        ca: str | os.PathLike[str] = "",
        cert: str | os.PathLike[str] = "",
        key: str | os.PathLike[str] = "",
        password: str = "",
        data: str | os.PathLike[str] = "",
        config: str | os.PathLike[str] = "",
        timeout: float = 30,
    ) -> None:
        self._asked = Config(endpoints, cluster, os.fspath(ca), os.fspath(cert), os.fspath(key), password)
        self._data, self._file, self._timeout = os.fspath(data), os.fspath(config), timeout
        self._config: Config | None = None
        self._nodes: Nodes | None = None

    @property
    def config(self) -> Config:
        """What the client has found. It raises ConfigError."""
        self._config = self._config or Finder(self._asked, self._data, self._file).find()
        return self._config

    def lock(
        self,
        path: str,
        *more: str,
        ttl: float = 30,
        wait: float | None = None,
        margin: float | None = None,
        shared: bool = False,
        permits: int = 1,
        of: int = 0,
        value: str = "",
        label: str = "",
        on_lost: Callable[[LockLost], object] | None = None,
    ) -> Lock:
        """Returns a request for all of the locks or none, for `with` or `async with`. Times are in seconds.

        Args:
            ttl: How long the locks outlast a crash of this process; at least 1.
            wait: How long to wait before NotAcquired. None waits forever, 0 not at all.
            margin: How long before the end of the validity the program is told to stop. The default is ttl/6, the maximum ttl/2.
            shared: Admit other shared holders.
            permits: For a counting lock: take so many permits...
            of: ...of this total.
            value: The value of the first lock while it is held.
            label: What listings show. The default names program, process and host.
            on_lost: Called once, in a thread of its own, when the work must stop.
        """
        wait, margin = math.inf if wait is None else wait, ttl / 6 if margin is None else margin
        if not (1 <= ttl < math.inf and wait >= 0 and 0 <= margin <= ttl / 2):
            raise ValueError("ttl must be at least 1 second, wait at least 0, and margin between 0 and ttl/2")
        if (shared and of) or (permits != 1 and not of) or permits < 1:
            raise ValueError("a semaphore needs `of` and at least one permit, and cannot be shared")
        mode: Json = {"permits": permits, "of": of} if of else {"mode": "MODE_SHARED"} if shared else {}
        request = {"path": path, **mode, "ttlMs": round(ttl * 1000), "label": label or _label()}
        if more:
            request["and"] = [{"path": other, **mode} for other in more]
        if value:
            request["value"] = value
        return Lock(self._connected, Terms(request, ttl, wait, margin), on_lost)

    def _connected(self) -> Nodes:
        if self._nodes is None or self._nodes.loop is not _background.loop():  # a forked process has another loop
            self._nodes = Nodes(self.config, self._timeout)
        return self._nodes


def _label() -> str:
    program = os.path.basename(sys.argv[0]) if sys.argv else ""
    return f"python {program[:32]}, pid {os.getpid()} on {socket.gethostname()}".encode(errors="replace").decode()


class Lock:
    """A request for locks, which serves one block at a time.

    The end of the block releases them. It raises LockLost if they were lost, unless the block raises an error of its own.
    In `async with`, a loss also cancels the block.
    """

    def __init__(self, nodes: Callable[[], Nodes], terms: Terms, on_lost: Callable[[LockLost], object] | None) -> None:
        self._nodes, self._terms = nodes, terms
        self._on_lost = on_lost or (lambda _: None)
        self._in_use = threading.Lock()
        self._inside = self._cancelled = False

    def acquire(self) -> Grant:
        """Blocks until it has the locks. The caller must call Grant.release."""
        return _acquire(Lease(self._nodes(), self._terms, self._on_lost))

    def _enter(self, on_lost: Callable[[LockLost], object]) -> Lease:
        lease = Lease(self._nodes(), self._terms, on_lost)
        if not self._in_use.acquire(blocking=False):
            raise RuntimeError("another block uses this object: call lock() for each block")
        self._lease = lease
        return lease

    def __enter__(self) -> Grant:
        lease = self._enter(self._on_lost)
        try:
            return _acquire(lease)
        except BaseException:
            self._in_use.release()
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        lease = self._lease
        self._in_use.release()
        lease.end_and_wait()
        if lease.loss and error is None:
            raise lease.loss

    async def __aenter__(self) -> Grant:
        loop, task = asyncio.get_running_loop(), asyncio.current_task()

        def cancel() -> None:
            if task and self._inside and self._lease is lease:
                self._cancelled = task.cancel()

        def on_lost(loss: LockLost) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(cancel)
            self._on_lost(loss)

        lease = self._enter(on_lost)
        try:
            lease.begin()
            grant = Grant(lease, await asyncio.wrap_future(lease.granted))
            grant.check()
        except BaseException:
            self._in_use.release()
            await asyncio.wrap_future(lease.end())
            raise
        self._task, self._inside, self._cancelled = task, True, False
        return grant

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        lease, self._inside = self._lease, False
        # If somebody else has cancelled the task, too, it stays cancelled. Python can tell that from 3.11 on.
        only_ours = self._cancelled and getattr(self._task, "uncancel", lambda: 0)() == 0
        self._in_use.release()
        await asyncio.wrap_future(lease.end())
        if lease.loss and (error is None or (only_ours and isinstance(error, asyncio.CancelledError))):
            raise lease.loss


def _acquire(lease: Lease) -> Grant:
    try:
        lease.begin()
        grant = Grant(lease, lease.granted.result())
        grant.check()
        return grant
    except BaseException:
        lease.end_and_wait()
        raise
