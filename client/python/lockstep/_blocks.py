"""Tracks open blocks, to find the ones that enclose a call.

A block encloses a call if its frame is on the call stack, which excludes suspended generators and earlier
jobs on a pooled thread. A block that no `with` statement entered is *transferable*: it may have been handed
to a worker, so it is never nested implicitly, and nothing is implicitly nested in it.
"""

import math
import opcode
import sys
import threading
import weakref
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from types import AsyncGeneratorType, FrameType, GeneratorType

from . import _native
from ._block_index import BlockIndex, CallIndex
from ._cancel_scope import CancelScope
from ._clock import now
from ._core import CLOSE_TIMEOUT, RELEASE_TIMEOUT, ClientCore, live_cores
from ._errors import LockLost
from ._grant import Grant
from ._lock_call import CallerLocks, LockCall, context_call, first_open_call, open_calls_from
from ._lock_spec import LockSpec
from ._request import WaitingRequest
from ._runtime import THREAD_RUNTIME, Callback, blocking_call, current_runtime, running_loop

_ENTER_METHODS = ("__enter__", "__aenter__", "enter_context", "enter_async_context")
_ENTER_AND_EXIT_METHODS = (*_ENTER_METHODS, "__exit__", "__aexit__")
_WITH_OPCODE = bytes([opcode.opmap["LOAD_SPECIAL"]])
# A coroutine that is being resumed with an exception is still at YIELD_VALUE or RESUME.
_CALL_AND_AWAIT_OPCODES = bytes(code for name, code in opcode.opmap.items() if name in (
    "CALL", "GET_AWAITABLE", "PUSH_NULL", "LOAD_COMMON_CONSTANT", "SEND", "YIELD_VALUE", "RESUME", "CACHE", "EXTENDED_ARG",
))


class CallerContext:
    """A thread, greenlet or task."""

    def __init__(self, identity: tuple[int, object], parent: CallerContext | None) -> None:
        self.identity = identity
        self.blocks: BlockIndex[WithBlock] = BlockIndex()
        self.thread_blocks: BlockIndex[WithBlock] = parent.thread_blocks if parent and identity[1] else self.blocks
        """The blocks that were entered outside the event loop, such as one around asyncio.run."""
        self.calls_by_number: dict[int, LockCall] = {}
        self.calls_by_path: CallIndex | None = None
        """Only reentrant calls need it, so the first one builds it."""
        self.locks = (CallerLocks(), _thread_locks()) if identity[1] else (_thread_locks(),)
        """The caller's own locks. For a task, they are followed by those that its thread acquired outside the event loop."""


_locks_by_thread: weakref.WeakKeyDictionary[object, CallerLocks] = weakref.WeakKeyDictionary()


def _thread_locks() -> CallerLocks:
    """A thread can run code in many contexts, so this is not a context variable. Each greenlet counts as a thread."""
    greenlet = sys.modules.get("greenlet")
    return _locks_by_thread.setdefault(greenlet.getcurrent() if greenlet else threading.current_thread(), CallerLocks())


_caller_context: ContextVar[CallerContext | None] = ContextVar("lockstep.caller", default=None)


def current_caller() -> CallerContext:
    """New tasks and threads may inherit a context, but never its CallerContext."""
    loop, caller = running_loop(), _caller_context.get()
    identity = _native.thread_id(), loop and weakref.ref(sys.modules["asyncio"].current_task() or loop)
    if not caller or caller.identity != identity:
        caller = CallerContext(identity, caller)
        _caller_context.set(caller)
    return caller


class CallerKey:
    """Identifies a caller in a weak dictionary. A CallerContext cannot, because finished tasks and threads keep their contexts."""


class _ThreadState(threading.local):
    def __init__(self) -> None:
        self.keys: weakref.WeakKeyDictionary[CallerContext, CallerKey] = weakref.WeakKeyDictionary()


_thread_state = _ThreadState()


def current_caller_key() -> CallerKey:
    """Returns an object that is collected when the current thread or task ends."""
    keys, caller = _thread_state.keys, current_caller()
    if caller not in keys:
        keys[caller] = CallerKey()
        if task := running_loop() and sys.modules["asyncio"].current_task():
            task.add_done_callback(lambda _: keys.pop(caller, None))
    return keys[caller]


class CallOrigin:
    """Where a call was made, and the blocks that enclose it."""

    def __init__(self, caller: CallerContext) -> None:
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__package__") == __package__:
            frame = frame.f_back
        self.site, self.caller = f"{frame.f_code.co_filename}:{frame.f_lineno}", caller
        self.frames_by_index = {index: frames for index in (caller.blocks, caller.thread_blocks) if (frames := index.frames_on_stack())}
        self.statements = list(self.blocks(only_statements=True)) if self.frames_by_index else []
        """The enclosing blocks that are not transferable, innermost first."""

    def blocks(self, *, only_statements: bool = False) -> Iterator[WithBlock]:
        for index, frames in self.frames_by_index.items():
            yield from index.blocks_in(frames, only_statements=only_statements)

    def held_calls(self, paths: tuple[str, ...]) -> list[LockCall]:
        """Returns at least the calls of the enclosing blocks' owners that overlap the paths."""
        calls = [block.grant._call for block in self.statements]
        for index, frames in self.frames_by_index.items():
            calls += index.transferable_calls_in(frames, paths)
        return [member for call in calls for member in call.call_chain()]


class WithBlock:
    grant: Grant
    cancel_scope: CancelScope | None = None

    def __init__(self, entered_from: FrameType) -> None:
        self.caller = current_caller()
        self.entry_key, self.frame = block_entry_key(entered_from), entered_from
        while self.frame.f_back and _is_wrapper_frame(self.frame, self.frame.f_back):
            self.frame = self.frame.f_back
        self.is_transferable = not _is_at_with_statement(self.frame)

    def open(self, grant: Grant) -> None:
        self.grant = grant
        self.caller.blocks.add(self)
        context_call.set(grant._call)

    def close(self, error: BaseException | None) -> bool:
        """Returns whether the block's release has started. It is idempotent."""
        self.caller.blocks.discard(self)
        call = self.grant._call
        releasing = end_block(call, error, call.stop)
        call.record_release(is_finalizing=isinstance(error, GeneratorExit))
        return releasing


def end_block(call: LockCall, error: BaseException | None, start_release: Callback) -> bool:
    """Returns whether it has called `start_release`.

    A block that fails after a loss may have left threads running, so it keeps its locks for the rest of the margin.
    """
    call.keep_for_running_jobs()
    if error is not None and not call.loss_error() and _is_unwound_by_loss(call, error):
        call.interrupt("its block was interrupted because another lock was lost", "canceled")
    releasing = error is None or not call.loss_error()
    if releasing:
        start_release()
    call.in_block = False
    if not call.stopped:
        call.core.post(call.wake)
    context_call.set(first_open_call(context_call.get()))
    return releasing


def _is_unwound_by_loss(call: LockCall, error: BaseException) -> bool:
    """Finds a LockLost or a cancellation, even a wrapped or grouped one, that an outer or inner lock may have caused."""
    inner = call.lost_inner_call
    is_chain_lost = (inner and inner.in_block and not inner.stopped) or _find_lost_outer_call(call)
    pending = [error]
    seen: set[int] = set()  # a re-raised member of a group has that group as its context
    while pending:
        error = pending.pop()
        is_loss, is_cancellation = isinstance(error, LockLost), not isinstance(error, Exception)
        if (is_loss and inner) or (is_chain_lost and (is_loss or is_cancellation)):
            return True
        seen.add(id(error))
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        pending += [cause for cause in (error.__context__, *members) if cause is not None and id(cause) not in seen]
    return False


def _find_lost_outer_call(call: LockCall) -> LockCall | None:
    """Passes the result on to the enclosing block. Otherwise, an error would take quadratic time to unwind an ExitStack."""
    loss_number, lost = call.outer_loss_check
    is_outdated = lost.stopped or lost is call if lost else loss_number != LockCall.last_loss_number
    if is_outdated or call.outer:
        loss_number = LockCall.last_loss_number
        outers = (outer for outer in call.context_calls() if not outer.stopped and not outer.core.is_inherited())
        lost = next(filter(LockCall.loss_error, outers), None)
    if not call.outer and (parent := first_open_call(call.context_parent)):
        parent.outer_loss_check = loss_number, lost
    return lost


def avoid_blocking_event_loop(spec: LockSpec, nested_in: Iterable[LockCall] = ()) -> LockSpec:
    """Keeps a blocking call from waiting while it stalls an event loop that other locks need for their release.

    The locks of other tasks count even if their paths are unrelated, because this call may wait for them through another process.
    Another thread may need the loop too, but seldom does, so a call can wait for it if the wait is limited.
    """
    if not (spec.wait and blocking_call.get() and (loop := running_loop())):
        return spec
    for other in {call for core in live_cores.copy() if not core.is_inherited() for call in core.calls.copy()}.difference(nested_in):
        if not isinstance(other, LockCall) or isinstance(other, WaitingRequest) or not other.is_in_use():
            continue
        on_this_loop = other.event_loop is loop
        in_other_task = on_this_loop and other.number not in current_caller().calls_by_number
        if in_other_task or (other.spec.overlaps(spec) and (on_this_loop or spec.wait == math.inf)):
            advice = f"waiting would block the event loop while {other.spec.paths[0]} is in use: use `async with` or an _async method"
            advice += "" if on_this_loop else ", or limit the wait with wait="
            return spec._replace(wait=0, deadlock_advice=advice)
    return spec


async def wait_for_close(core: ClientCore) -> None:
    """Waits up to one margin for each holder, except for blocks that cannot exit before this call returns."""
    started_at, own_calls = now(), set(open_calls_from(context_call.get()))
    blocked_thread = _native.thread_id() if blocking_call.get() and current_runtime() is THREAD_RUNTIME else None
    for call in core.holding_calls():
        if isinstance(call, LockCall) and call not in own_calls and not (call.in_block and call.thread_id == blocked_thread):
            has_ended = await call.ended.wait_async(started_at + call.margin - now())
            if not (has_ended or call.in_block or call.running_jobs or call.release_delay()):
                await call.ended.wait_async(started_at + call.margin + RELEASE_TIMEOUT - now())
    if not core.holding_calls():
        await core.closed.wait_async(CLOSE_TIMEOUT)


def block_entry_key(frame: FrameType) -> object:
    """Returns the wrapper or frame used to match a block's exit to its entry."""
    if frame.f_code.co_name not in _ENTER_AND_EXIT_METHODS:
        return frame
    if frame.f_back and frame.f_globals.get("__package__") == __package__:  # callers can share a barrier or a freeze
        return block_entry_key(frame.f_back)
    wrapper = frame.f_locals.get("self", frame)
    return getattr(wrapper, "_exit_callbacks", wrapper)  # ExitStack.pop_all moves these to a new stack


def _is_at_with_statement(frame: FrameType) -> bool:
    """Reports whether the frame is entering a `with` or `async with`. Returns False for unknown bytecode, which is safe."""
    return frame.f_code.co_code[frame.f_lasti :: -2].lstrip(_CALL_AND_AWAIT_OPCODES).startswith(_WITH_OPCODE)


def _is_wrapper_frame(frame: FrameType, caller: FrameType) -> bool:
    """Recognizes ExitStack, and context managers that wrap a lock."""
    if isinstance(frame.f_generator, (GeneratorType, AsyncGeneratorType)):
        return caller.f_code.co_name in _ENTER_METHODS and caller.f_globals.get("__name__") == "contextlib"
    return frame.f_code.co_name in _ENTER_METHODS


def blocks_on_stack(blocks: Iterable[WithBlock]) -> Iterator[WithBlock]:
    """Yields the blocks whose frames are on the call stack, innermost first."""
    by_frame: dict[FrameType, list[WithBlock]] = {}
    for block in blocks:
        by_frame.setdefault(block.frame, []).append(block)
    frame: FrameType | None = sys._getframe(1)
    while frame and by_frame:
        yield from reversed(by_frame.pop(frame, []))
        frame = frame.f_back
