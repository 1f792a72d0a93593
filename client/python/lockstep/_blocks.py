"""Tracks open `with` blocks, to find the one that encloses a call.

A block encloses a call if both belong to the same thread, greenlet or task, and the block's frame is
on the call stack. The second condition excludes suspended generators and earlier jobs of a pool.
"""

from __future__ import annotations

import dis
import inspect
import sys
import weakref
from collections.abc import Iterable, Iterator
from contextlib import suppress
from contextvars import ContextVar
from types import FrameType
from typing import Any

from . import _native
from ._grant import Grant
from ._host import running_loop

_ENTER_METHODS = ("__enter__", "__aenter__", "enter_context", "enter_async_context")


class Caller:
    """A thread, greenlet or task."""

    def __init__(self, identity: object) -> None:
        self.identity = identity
        self.blocks: list[Block] = []


_caller: ContextVar[Caller | None] = ContextVar("lockstep.caller", default=None)


def current_caller() -> Caller:
    """New tasks and threads may inherit a context, but never its Caller."""
    loop, caller = running_loop(), _caller.get()
    identity = _native.thread_id(), loop and weakref.ref(sys.modules["asyncio"].current_task() or loop)
    if not caller or caller.identity != identity:
        caller = Caller(identity)
        _caller.set(caller)
    return caller


class Block:
    grant: Grant

    def __init__(self, entered_from: FrameType) -> None:
        self.caller = current_caller()
        self.opener, self.frame, method = opener(entered_from), entered_from, ""
        while self.frame.f_back and _enters_for_its_caller(self.frame, self.frame.f_back):
            self.frame, method = self.frame.f_back, self.frame.f_code.co_name
        self.transferable = method.startswith("enter_") or _enters_manually(self.frame)
        self.interrupted = False
        """The loss of any grant has canceled the task while this block was open."""
        self._task: Any = None
        self._canceled = False

    def cancel_at_loss(self) -> None:
        self._task = sys.modules["asyncio"].current_task()
        loop, ref = running_loop(), weakref.ref(self)

        def cancel() -> None:
            block = ref()
            if block and block._task and not block._canceled:
                block._canceled = block._task.cancel()
                for other in block.caller.blocks.copy():
                    other.interrupted = True

        def on_loss() -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(cancel)

        self.grant._claim.lost.listen(on_loss)

    def uncancel(self) -> bool:
        """Undoes cancel_at_loss, and reports whether the loss was the task's only cancellation."""
        task, self._task = self._task, None
        return self._canceled and getattr(task, "uncancel", lambda: 0)() == 0  # new in Python 3.11


def opener(frame: FrameType) -> object:
    """Returns what the entry and the exit of one block have in common: their wrapper, or their frame."""
    if frame.f_code.co_name not in (*_ENTER_METHODS, "__exit__", "__aexit__"):
        return frame
    wrapper = frame.f_locals.get("self", frame)
    return getattr(wrapper, "_exit_callbacks", wrapper)  # ExitStack.pop_all moves these to a new stack


def _enters_manually(frame: FrameType) -> bool:
    """Recognizes `lock.__enter__()`, and a pool that runs that method as `job(*args)`."""
    code = frame.f_code
    return "__enter__" in code.co_names or "__aenter__" in code.co_names or dis.opname[code.co_code[frame.f_lasti]] == "CALL_FUNCTION_EX"


def _enters_for_its_caller(frame: FrameType, caller: FrameType) -> bool:
    """Recognizes ExitStack, and context managers that wrap a lock."""
    if frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        return caller.f_code.co_name in _ENTER_METHODS and caller.f_globals.get("__name__") == "contextlib"
    return frame.f_code.co_name in _ENTER_METHODS


def on_stack(blocks: Iterable[Block]) -> Iterator[Block]:
    """Yields the blocks whose frames are on the call stack, innermost first."""
    by_frame: dict[FrameType, list[Block]] = {}
    for block in blocks:
        by_frame.setdefault(block.frame, []).append(block)
    frame: FrameType | None = sys._getframe(1)
    while frame and by_frame:
        yield from reversed(by_frame.pop(frame, []))
        frame = frame.f_back
