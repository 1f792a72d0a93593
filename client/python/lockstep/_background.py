"""One thread with its own event loop does all I/O. So a lock stays alive while the program blocks its thread or its event loop."""

from __future__ import annotations

import asyncio
import os
import selectors
import socket
import threading
import weakref
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")

sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
_mutex = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def loop() -> asyncio.AbstractEventLoop:
    global _loop
    with _mutex:
        if _loop is None:
            # A forked process would share an epoll or a kqueue with its parent.
            started = asyncio.SelectorEventLoop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
            threading.Thread(target=started.run_forever, name="lockstep", daemon=True).start()
            _loop = started
        return _loop


def in_thread(function: Callable[[], object]) -> None:
    """Unlike an executor, this works while the interpreter exits."""
    try:
        threading.Thread(target=function, name="lockstep", daemon=True).start()
    except RuntimeError:
        function()


async def within(seconds: float, work: Awaitable[T], go_on: Callable[[], bool] = lambda: False) -> T:
    """Replaces asyncio.wait_for, which can swallow a cancellation before Python 3.12. It waits again while `go_on` says so."""
    task = asyncio.ensure_future(work)
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    try:
        while not task.done():
            await asyncio.wait([task], timeout=seconds)
            if not task.done() and not go_on():
                raise TimeoutError("no answer in time")
        return task.result()
    finally:
        task.cancel()


def _after_fork() -> None:
    """The child must neither write to the connections of its parent, nor keep them open."""
    global _loop, _mutex
    if _loop is not None:
        _loop.set_exception_handler(lambda *_: None)
        with socket.socket() as unconnected:
            for inherited in sockets:
                if inherited.fileno() >= 0:
                    os.dup2(unconnected.fileno(), inherited.fileno(), inheritable=False)
    _loop, _mutex = None, threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
