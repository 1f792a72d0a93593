"""Tracks open blocks, to find the ones that enclose a call.

A block encloses a call if its frame is on the call stack, which excludes suspended generators and earlier
jobs on a pooled thread. A block that no `with` statement entered is *transferable*: it may have been handed
to a worker, so it is never nested implicitly, and nothing is implicitly nested in it.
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
from ._claim import Claim, open_surrounding, surrounding
from ._clock import now
from ._core import CLOSE_TIMEOUT, RELEASE_TIMEOUT, Core, cores
from ._errors import LockLost
from ._grant import Grant
from ._host import THREADS, blocking_call, current_host, running_loop
from ._request import WaitingRequest
from ._terms import Terms

_ENTER_METHODS = ("__enter__", "__aenter__", "enter_context", "enter_async_context")
_WITH_OPCODES = ("SETUP_WITH", "BEFORE_WITH", "BEFORE_ASYNC_WITH", "LOAD_SPECIAL")
_CALL_AND_AWAIT_OPCODES = ("CALL", "GET_AWAITABLE", "PUSH_NULL", "LOAD_CONST", "SEND", "YIELD_FROM", "CACHE", "EXTENDED_ARG")
_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR


class Caller:
    """A thread, greenlet or task."""

    def __init__(self, identity: tuple[int, object], parent: Caller | None) -> None:
        self.identity = identity
        self.blocks: list[Block] = []
        self.thread_blocks: list[Block] = parent.thread_blocks if parent and identity[1] else self.blocks
        """The blocks that were entered outside the event loop, such as one around asyncio.run."""
        self.claims: dict[int, Claim] = {}  # by call number


_caller: ContextVar[Caller | None] = ContextVar("lockstep.caller", default=None)


def current_caller() -> Caller:
    """New tasks and threads may inherit a context, but never its Caller."""
    loop, caller = running_loop(), _caller.get()
    identity = _native.thread_id(), loop and weakref.ref(sys.modules["asyncio"].current_task() or loop)
    if not caller or caller.identity != identity:
        caller = Caller(identity, caller)
        _caller.set(caller)
    return caller


class Block:
    grant: Grant

    def __init__(self, entered_from: FrameType) -> None:
        self.caller = current_caller()
        self.opener, self.frame = opener(entered_from), entered_from
        while self.frame.f_back and _enters_for_its_caller(self.frame, self.frame.f_back):
            self.frame = self.frame.f_back
        self.transferable = not _is_at_with_statement(self.frame)
        self._task: Any = None
        self._canceled = False

    def open(self, grant: Grant) -> None:
        self.grant = grant
        self.caller.blocks.append(self)
        surrounding.set((*open_surrounding(), grant._claim))

    def close(self, error: BaseException | None) -> bool:
        """Ends the block, and returns whether its release has started. It is idempotent.

        A block that fails after a loss may have left threads running, so it keeps its locks for the rest of the margin.
        """
        with suppress(ValueError):
            self.caller.blocks.remove(self)
        claim = self.grant._claim
        if error is not None and not claim.loss() and _is_unwound_by_loss(claim, error):
            claim.interrupt("its block was interrupted because another lock was lost", "canceled")
        releasing = error is None or not claim.loss()
        if releasing:
            claim.stop()
        claim.in_block = False
        claim.core.post(claim.wake)
        surrounding.set(open_surrounding())
        return releasing

    def cancel_at_loss(self) -> None:
        self._task = sys.modules["asyncio"].current_task()
        loop, ref = running_loop(), weakref.ref(self)

        def cancel() -> None:
            block = ref()
            if block and block._task and not block._canceled and block.grant.lost:
                block._canceled = block._task.cancel()

        def on_loss() -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(cancel)

        self.grant._claim.lost.listen(on_loss)

    def uncancel(self) -> bool:
        """Undoes cancel_at_loss, and reports whether the loss was the task's only cancellation."""
        task, self._task = self._task, None
        return self._canceled and getattr(task, "uncancel", lambda: 0)() == 0  # new in Python 3.11


def _is_unwound_by_loss(claim: Claim, error: BaseException) -> bool:
    """Finds a LockLost or a cancellation, even a wrapped or grouped one, that an outer or inner lock may have caused."""
    inner, outers = claim.lost_inner, (outer for outer in claim.surrounding if not outer.stopped and not outer.core.inherited())
    is_chain_lost = (inner and inner.is_in_use()) or any(map(Claim.loss, outers))
    pending = [error]
    seen: set[int] = set()  # a re-raised member of a group has that group as its context
    while pending:
        error = pending.pop()
        is_loss, is_cancellation = isinstance(error, LockLost), not isinstance(error, Exception)
        if (is_loss and inner) or (is_chain_lost and (is_loss or is_cancellation)):
            return True
        seen.add(id(error))
        members = error.exceptions if sys.version_info >= (3, 11) and isinstance(error, BaseExceptionGroup) else ()
        pending += [cause for cause in (error.__context__, *members) if cause is not None and id(cause) not in seen]
    return False


def avoid_frozen_loop(terms: Terms, nested_in: Iterable[Claim] = ()) -> Terms:
    """Keeps a blocking call from waiting while it stalls an event loop that other locks need for their release.

    The locks of other tasks count even if their paths are unrelated, because this call may wait for them through another process.
    """
    loop = running_loop()
    if not (loop and terms.wait and blocking_call.get()):
        return terms
    for other in {call for core in cores.copy() if not core.inherited() for call in core.calls.copy()}.difference(nested_in):
        if not isinstance(other, Claim) or isinstance(other, WaitingRequest) or not other.is_in_use():
            continue
        in_other_task = other.event_loop is loop and other.number not in current_caller().claims
        if in_other_task or other.terms.overlaps(terms):  # another thread may be waiting for the loop, too
            advice = f"waiting would block the event loop while {other.terms.paths[0]} is in use: use `async with` or an _async method"
            return terms._replace(wait=0, deadlock_advice=advice)
    return terms


async def wait_for_close(core: Core) -> None:
    """Waits up to one margin for each holder, except for blocks that cannot exit before this call returns."""
    began, own = now(), set(open_surrounding())
    blocked_thread = _native.thread_id() if blocking_call.get() and current_host() is THREADS else None
    for claim in core.holders():
        if isinstance(claim, Claim) and claim not in own and not (claim.in_block and claim.thread == blocked_thread):
            if not await claim.ended.wait_async(began + claim.margin - now()) and not claim.in_block:
                await claim.ended.wait_async(began + claim.margin + RELEASE_TIMEOUT - now())
    if not core.holders():
        await core.closed.wait_async(CLOSE_TIMEOUT)


def opener(frame: FrameType) -> object:
    """Returns the wrapper or frame used to match a block's exit to its entry."""
    if frame.f_code.co_name not in (*_ENTER_METHODS, "__exit__", "__aexit__"):
        return frame
    wrapper = frame.f_locals.get("self", frame)
    return getattr(wrapper, "_exit_callbacks", wrapper)  # ExitStack.pop_all moves these to a new stack


def _is_at_with_statement(frame: FrameType) -> bool:
    """Reports whether the frame is entering a `with` or `async with`. Returns False for unknown bytecode, which is safe."""
    operations = (dis.opname[code] for code in frame.f_code.co_code[frame.f_lasti :: -2])
    return next((name for name in operations if name not in _CALL_AND_AWAIT_OPCODES), "") in _WITH_OPCODES


def _enters_for_its_caller(frame: FrameType, caller: FrameType) -> bool:
    """Recognizes ExitStack, and context managers that wrap a lock."""
    if frame.f_code.co_flags & _GENERATOR:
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
