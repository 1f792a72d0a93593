"""The Lock class, usable as a context manager, as a decorator, or with explicit acquire and release calls."""

import functools
import sys
import weakref
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from types import FrameType
from typing import Any, cast
lazy import inspect
lazy import string
lazy from annotationlib import Format

from ._acquire import SessionLockCall
from ._block_index import CallIndex
from ._block_value import BlockValue
from ._blocks import (
    CallOrigin, WithBlock, avoid_blocking_event_loop, block_entry_key, blocks_on_stack, current_caller, current_caller_key,
)
from ._cancel_scope import CancelScope
from ._core import ClientCore
from ._errors import Deadlock, Error, LockLost, NotAcquired, Rejected, copy_error
from ._grant import Grant
from ._lease import LeaseAdoptCall
from ._lock_call import LockCall
from ._lock_spec import LockSpec
from ._runtime import make_blocking
from ._trace import AcquireSpan


_WITHDRAW_TIMEOUT = 0.5

_decorator_grant: BlockValue[Grant] = BlockValue("lockstep.grant")


def current_grant() -> Grant:
    """Returns the grant for the innermost running @lock function. Raises LookupError if there is none."""
    grant = _decorator_grant.get()
    if grant is None:
        raise LookupError("current_grant() must be called from a function decorated with @lock")
    return grant


class Lock:
    """A lock that can be used with `with`, `async with`, or as a decorator. Threads and tasks that share it exclude each other.

    Exiting the block releases the locks. If they were lost, it raises LockLost unless the block raised another
    exception. An `async with` block is also canceled when the locks are lost. A loss, a revocation or
    `Client.close` never releases the locks of an open block, or while a thread that the canceled block was awaiting still runs.
    """

    def __init__(self, get_core: Callable[[], ClientCore], spec: LockSpec, within: Grant | None = None) -> None:
        self._get_core, self._spec, self._within = get_core, spec, within
        self._blocks: list[WithBlock] = []

    def __repr__(self) -> str:
        return f"Lock({', '.join(map(repr, self._spec.paths))})"

    def __bool__(self) -> bool:
        raise TypeError("lock() does not acquire the lock: use `with`, acquire() or try_acquire()")

    def __reduce__(self) -> tuple[Any, ...]:
        return Lock, (self._get_core, self._spec, self._within)

    # These identify their caller before the coroutine starts, since wait_for and shield run it in another task.

    def acquire_async(self) -> Coroutine[Any, Any, Grant]:
        """Acquires the locks and holds them until released, even if they are lost.

        It never nests implicitly. If it would wait for an enclosing block, it raises Deadlock: pass that grant as `within`.
        """
        return self._acquire_async(self._spec, CallOrigin(current_caller()), self._caller_grants())

    def try_acquire_async(self) -> Coroutine[Any, Any, Grant | None]:
        """Acquires the locks without waiting. Returns None if they are unavailable, but raises Deadlock if `within` is missing."""

        async def try_acquire_async(origin: CallOrigin, grants: list[Grant]) -> Grant | None:
            try:
                return await self._acquire_async(self._spec._replace(wait=0), origin, grants)
            except Deadlock:
                raise
            except NotAcquired:
                return None

        return try_acquire_async(CallOrigin(current_caller()), self._caller_grants())

    def release_async(self) -> Coroutine[Any, Any, None]:
        """Releases the latest grant that this thread or task acquired through this object. Raises RuntimeError if there is none."""
        try:
            return self._caller_grants().pop().release_async()
        except IndexError:
            raise RuntimeError(f"this thread or task does not hold {self!r}: release the grant instead") from None

    acquire = make_blocking(acquire_async)
    try_acquire = make_blocking(try_acquire_async)
    release = make_blocking(release_async)

    def _with_wait(self, seconds: float) -> Lock:
        """Returns a copy with another wait limit. This lock can exit the copy's blocks."""
        copy = Lock(self._get_core, self._spec._replace(wait=seconds), self._within)
        copy._blocks = self._blocks
        return copy

    def _caller_grants(self) -> list[Grant]:
        by_caller = vars(self).get("_grants_by_caller")
        if by_caller is None:  # most objects are only used for one `with`
            by_caller = vars(self).setdefault("_grants_by_caller", weakref.WeakKeyDictionary())
        grants: list[Grant] = by_caller.setdefault(current_caller_key(), [])
        grants[:] = [grant for grant in grants if not grant._released]
        return grants

    def _find_outer_call(self, core: ClientCore, enclosing: Iterable[WithBlock] | None = None) -> LockCall | None:
        """Returns the call of `within`, or else of the innermost enclosing block."""
        blocks = CallOrigin(current_caller()).blocks() if enclosing is None else enclosing
        implicit = (block.grant for block in blocks if block.grant._call.core is core and not self._spec.detached)
        grant = self._within or next(implicit, None)
        if not grant:
            return None
        outer = grant._call
        if loss := outer.loss_error():
            raise copy_error(loss)
        if outer.stopped or outer.core is not core:
            raise Rejected(f"the outer grant {outer.spec.paths[0]} was released, or belongs to another client", "invalid")
        return outer

    def _new_call(self, spec: LockSpec, origin: CallOrigin, block: WithBlock | None) -> LockCall:
        """Decides how a call is nested, and keeps it from waiting for locks that only its caller can release."""
        core, caller = self._get_core(), origin.caller
        if not origin.frames_by_index and not self._within and not spec.reentrant and spec.lease_secret is None:
            return SessionLockCall(core, avoid_blocking_event_loop(spec), None)
        statements = [other for other in origin.statements if other.caller is caller]
        outer, bypassed = self._find_outer_call(core, statements if block and not block.is_transferable else []), None
        if outer and not self._within:
            children = (call for call in caller.calls_by_number.copy().values() if call.outer is outer and not call.stopped)
            if any(child.in_block or child.running_jobs or child.lost.is_set for child in children):
                outer, bypassed = None, outer  # its only child is a block in a suspended generator, or one that a loss has affected
        if outer and (on_nested_call := outer.on_nested_call):
            on_nested_call()
        if spec.lease_secret is not None:
            return LeaseAdoptCall(core, spec, outer)
        nested_in = set(outer.call_chain() if outer else ())
        own = origin.held_calls(spec.paths)
        if spec.reentrant:
            caller.calls_by_path = caller.calls_by_path or CallIndex(caller.calls_by_number.copy().values())
            own += caller.calls_by_path.find(spec.paths)
        for call in () if spec.detached else own:
            if call.core is core and call not in nested_in and call.is_in_use() and call.spec.overlaps(spec):
                if not spec.wait and not spec.reentrant and call.spec.paths == spec.paths:
                    break  # a check whether the lock is free, which `within` would not change
                if call.lost.is_set and not call.in_block:
                    continue  # it may still be released within its margin, so this is decided during the wait
                advice = f"the caller already holds {call.spec.paths[0]}: pass that grant as within=, or wait with detached=True"
                return SessionLockCall(core, spec._replace(wait=0, deadlock_advice=advice), outer)
        return SessionLockCall(core, avoid_blocking_event_loop(spec, nested_in), outer, bypassed)

    async def _acquire_async(self, spec: LockSpec, origin: CallOrigin, grants: list[Grant], block: WithBlock | None = None) -> Grant:
        with AcquireSpan(spec) as traced:
            call, calls = self._new_call(traced, origin, block), origin.caller.calls_by_number
            call.client, call.site, call.callers = self._get_core, origin.site, origin.caller.locks
            call.in_block, call.is_bare, call.has_bare_grant = bool(block), not block, not block
            meter = call.core.metrics.start_call(spec.paths[0]) if spec.lease_secret is None else None
            try:
                call.core.submit(call, call.run)
                calls[call.number] = call
                call.ended.add_listener(functools.partial(calls.pop, call.number, None))
                if origin.caller.calls_by_path:
                    origin.caller.calls_by_path.add(call)
                await call.wait()
                grant = Grant(call)
                grant.check()
                if meter:
                    call.start_hold(meter)
                grants.append(grant)
                return grant
            except BaseException as error:
                call.stop()
                if meter:
                    meter.record_failure(error)
                if not isinstance(error, (Error, GeneratorExit)):
                    await call.ended.wait_async(_WITHDRAW_TIMEOUT)
                raise

    _acquire = make_blocking(_acquire_async)

    def _open_block(self, block: WithBlock, grant: Grant) -> Grant:
        block.open(grant)
        self._blocks.append(block)
        return grant

    def _find_block(self, frame: FrameType | None) -> WithBlock:
        """Returns the block being exited, which may have been entered in another thread."""
        blocks, exit_key = self._blocks.copy(), frame and block_entry_key(frame)
        if len(blocks) == 1 and blocks[0].entry_key is exit_key:
            return blocks[0]
        found = [block for block in blocks if block.entry_key is exit_key]
        for block in blocks_on_stack(block for block in found or blocks if not block.is_transferable):
            return block
        found = found or [block for block in blocks if block.is_transferable or len(blocks) == 1]
        if not found:
            raise RuntimeError(f"{self!r} has no open block")
        # Manual calls are ambiguous. A holder that has lost the lock must not end its successor's block.
        return min(reversed(found), key=lambda block: (not block.grant.lost, block.caller is not current_caller()))

    def _close_block(self, block: WithBlock, error: BaseException | None) -> bool:
        try:
            self._blocks.remove(block)
        except ValueError:
            pass
        return block.close(error)

    # Ctrl-C and signal-based timeouts can raise at any point in these two methods.

    def __enter__(self) -> Grant:
        block = WithBlock(sys._getframe().f_back or sys._getframe())
        acquired: list[Grant] = []
        try:
            return self._open_block(block, self._acquire(self._spec, CallOrigin(block.caller), acquired, block))
        except BaseException:
            if acquired:
                block.grant = acquired[0]
                self._close_block(block, None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block = None
        try:
            block = self._find_block(sys._getframe().f_back)
            releasing = self._close_block(block, error)
        except BaseException:
            self._close_block(block or self._find_block(sys._getframe().f_back), error)
            raise
        if error is None:
            block.grant._finish_release()
        elif releasing:
            with suppress(LockLost):
                block.grant._finish_release()

    async def __aenter__(self) -> Grant:
        block = WithBlock(sys._getframe().f_back or sys._getframe())
        self._open_block(block, await self._acquire_async(self._spec, CallOrigin(block.caller), [], block))
        block.cancel_scope = CancelScope(block.grant._call)
        return block.grant

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block = self._find_block(sys._getframe().f_back)
        grant, canceled_by_loss = block.grant, block.cancel_scope and block.cancel_scope.close(error)
        if not self._close_block(block, error):
            if canceled_by_loss:
                grant.check()
        elif error is None:
            await grant._finish_release_async()
        elif not isinstance(error, GeneratorExit):  # a coroutine that is being closed cannot wait
            with suppress(LockLost):
                await grant._finish_release_async()

    def _bind_arguments(self, signature: inspect.Signature, args: Any, kwargs: Any) -> Lock:
        if not self._path_placeholders():
            return self
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        paths = tuple(dict.fromkeys(path.format_map(bound.arguments) for path in self._spec.paths))
        if any(" at 0x" in path for path in paths):
            raise TypeError(f"{paths} contains a memory address, which differs between processes: use an attribute of the object")
        return Lock(self._get_core, self._spec._replace(paths=paths), self._within)

    def _path_placeholders(self) -> set[str]:
        return {field for path in self._spec.paths for _, field, _, _ in string.Formatter().parse(path) if field is not None}

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        """Decorates a function to run with the locks held. Paths can reference its arguments, as in "/orders/{order.id}"."""
        body = inspect.unwrap(function)
        if inspect.isgeneratorfunction(body) or inspect.isasyncgenfunction(body) or inspect.isclass(body):
            raise TypeError("the function body would run after the lock is released: use `with` inside the function")
        signature = inspect.signature(function, annotation_format=Format.FORWARDREF)  # annotations may name undefined types
        for field in self._path_placeholders():
            if field.replace("[", ".").partition(".")[0] not in signature.parameters:
                raise TypeError(f"{self!r} references {{{field}}}, but the function has no such argument")

        def locked(*args: Any, **kwargs: Any) -> Any:
            with self._bind_arguments(signature, args, kwargs) as grant, _decorator_grant.bind(grant):
                result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the function returned a coroutine, which would run without the lock: decorate the `async def`")
            return result

        async def locked_async(*args: Any, **kwargs: Any) -> Any:
            async with self._bind_arguments(signature, args, kwargs) as grant:
                with _decorator_grant.bind(grant):
                    return await function(*args, **kwargs)

        return cast(F, functools.wraps(function)(locked_async if inspect.iscoroutinefunction(function) else locked))
