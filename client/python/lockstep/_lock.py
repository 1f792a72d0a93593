"""The Lock class, usable as a context manager, as a decorator, or with explicit acquire and release calls."""

from __future__ import annotations

import functools
import inspect
import string
import sys
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from types import FrameType
from typing import Any, NamedTuple, TypeVar, cast

from ._acquire import SessionClaim
from ._blocks import Block, Caller, avoid_frozen_loop, current_caller, on_stack, opener
from ._claim import Claim
from ._core import Core
from ._errors import Deadlock, Error, LockLost, NotAcquired, Rejected, copy_error
from ._grant import Grant
from ._host import blocking
from ._lease import Adoption
from ._terms import Terms
from ._trace import AcquireSpan

F = TypeVar("F", bound=Callable[..., Any])

_WITHDRAW_TIMEOUT = 0.5

_decorated: ContextVar[Grant] = ContextVar("lockstep.grant")


def current_grant() -> Grant:
    """Returns the grant for the innermost running @lock function. Raises LookupError if there is none."""
    grant = _decorated.get(None)
    if grant is None:
        raise LookupError("current_grant() must be called from a function decorated with @lock")
    return grant


@contextmanager
def _as_current(grant: Grant) -> Iterator[None]:
    before = _decorated.set(grant)
    try:
        yield
    finally:
        _decorated.reset(before)


class _Origin(NamedTuple):
    """Where a call was made."""

    site: str
    caller: Caller
    enclosing: list[Block]
    """Innermost first."""


def _origin() -> _Origin:
    frame, caller = sys._getframe(1), current_caller()
    while frame.f_back and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    blocks = (block for block in dict.fromkeys([*caller.thread_blocks, *caller.blocks]) if not block.grant._released)
    return _Origin(f"{frame.f_code.co_filename}:{frame.f_lineno}", caller, list(on_stack(blocks)))


class Lock:
    """A lock that can be used with `with`, `async with`, or as a decorator. Threads and tasks that share it exclude each other.

    Exiting the block releases the locks. If they were lost, it raises LockLost unless the block raised another
    exception. An `async with` block is also canceled when the locks are lost. Neither a loss nor `Client.close`
    releases the locks of an open block, except that a revocation is acknowledged after the margin.
    """

    def __init__(self, get_core: Callable[[], Core], terms: Terms, within: Grant | None = None) -> None:
        self._get_core, self._terms, self._within = get_core, terms, within
        self._blocks: list[Block] = []
        self._acquired: weakref.WeakKeyDictionary[object, list[Grant]] = weakref.WeakKeyDictionary()

    def __repr__(self) -> str:
        return f"Lock({', '.join(map(repr, self._terms.paths))})"

    def __bool__(self) -> bool:
        raise TypeError("lock() does not acquire the lock: use `with`, acquire() or try_acquire()")

    def __reduce__(self) -> tuple[Any, ...]:
        return Lock, (self._get_core, self._terms, self._within)

    # These identify their caller before the coroutine starts, since wait_for and shield run it in another task.

    def acquire_async(self) -> Coroutine[Any, Any, Grant]:
        """Acquires the locks and holds them until released, or until one margin after a loss.

        It never nests implicitly. If it would wait for an enclosing block, it raises Deadlock: pass that grant as `within`.
        """
        return self._acquire_async(self._terms, _origin(), self._mine())

    def try_acquire_async(self) -> Coroutine[Any, Any, Grant | None]:
        """Acquires the locks without waiting. Returns None if they are unavailable, but raises Deadlock if `within` is missing."""

        async def try_acquire_async(origin: _Origin, mine: list[Grant]) -> Grant | None:
            try:
                return await self._acquire_async(self._terms._replace(wait=0), origin, mine)
            except Deadlock:
                raise
            except NotAcquired:
                return None

        return try_acquire_async(_origin(), self._mine())

    def release_async(self) -> Coroutine[Any, Any, None]:
        """Releases the latest grant that this thread or task acquired through this object. Raises RuntimeError if there is none."""
        try:
            return self._mine().pop().release_async()
        except IndexError:
            raise RuntimeError(f"this thread or task does not hold {self!r}: release the grant instead") from None

    acquire = blocking(acquire_async)
    try_acquire = blocking(try_acquire_async)
    release = blocking(release_async)

    def _mine(self) -> list[Grant]:
        grants = self._acquired.setdefault(current_caller(), [])
        grants[:] = [grant for grant in grants if not grant._released]
        return grants

    def _outer(self, core: Core, enclosing: list[Block] | None = None) -> Claim | None:
        """Returns the claim of `within`, or else of the innermost enclosing block."""
        blocks = _origin().enclosing if enclosing is None else enclosing
        implicit = (block.grant for block in blocks if block.grant._claim.core is core and not self._terms.detached)
        grant = self._within or next(implicit, None)
        if not grant:
            return None
        outer = grant._claim
        if loss := outer.loss():
            raise copy_error(loss)
        if outer.stopped or outer.core is not core:
            raise Rejected(f"the outer grant {outer.terms.paths[0]} was released, or belongs to another client", "invalid")
        return outer

    def _new_claim(self, terms: Terms, origin: _Origin, block: Block | None) -> Claim:
        """Decides how a call is nested, and keeps it from waiting for locks that only its caller can release."""
        core, caller = self._get_core(), origin.caller
        statements = [other for other in origin.enclosing if other.caller is caller and not other.transferable]
        outer = self._outer(core, statements if block and not block.transferable else [])
        children = (claim for claim in caller.claims.copy().values() if claim.outer is outer and not claim.stopped)
        if outer and not self._within and any(child.in_block or child.lost.is_set for child in children):
            outer = None  # its only child is a block in a suspended generator, or a lost one that is waiting for its margin
        if terms.secret is not None:
            return Adoption(core, terms, outer)
        nested_in = set(outer.stack() if outer else ())
        own = [claim for other in origin.enclosing for claim in other.grant._claim.stack()]
        own += caller.claims.copy().values() if terms.reentrant else ()
        for claim in () if terms.detached else own:
            if claim.core is core and claim not in nested_in and claim.is_in_use() and claim.terms.overlaps(terms):
                if not terms.wait and not terms.reentrant and claim.terms.paths == terms.paths:
                    break  # a check whether the lock is free, which `within` would not change
                advice = f"the caller already holds {claim.terms.paths[0]}: pass that grant as within=, or wait with detached=True"
                return SessionClaim(core, terms._replace(wait=0, deadlock_advice=advice), outer)
        return SessionClaim(core, avoid_frozen_loop(terms, nested_in), outer)

    async def _acquire_async(self, terms: Terms, origin: _Origin, keep_in: list[Grant], block: Block | None = None) -> Grant:
        with AcquireSpan(terms) as traced:
            claim, claims = self._new_claim(traced, origin, block), origin.caller.claims
            claim.client, claim.in_block = self._get_core, bool(block)
            try:
                claim.core.submit(claim, claim.run)
                claims[claim.number] = claim
                claim.ended.listen(functools.partial(claims.pop, claim.number, None))
                await claim.wait()
                grant = Grant(claim, origin.site)
                grant.check()
                keep_in.append(grant)
                return grant
            except BaseException as error:
                claim.stop()
                if not isinstance(error, (Error, GeneratorExit)):
                    await claim.ended.wait_async(_WITHDRAW_TIMEOUT)
                raise

    _acquire = blocking(_acquire_async)

    def _open(self, block: Block, grant: Grant) -> Grant:
        block.open(grant)
        self._blocks.append(block)
        return grant

    def _find(self, frame: FrameType | None) -> Block:
        """Returns the block being exited, which may have been entered in another thread."""
        blocks, closer = self._blocks.copy(), frame and opener(frame)
        found = [block for block in blocks if block.opener is closer]
        for block in on_stack(block for block in found or blocks if not block.transferable):
            return block
        found = found or [block for block in blocks if block.transferable or len(blocks) == 1]
        if not found:
            raise RuntimeError(f"{self!r} has no open block")
        # Manual calls are ambiguous. A holder that has lost the lock must not end its successor's block.
        return min(reversed(found), key=lambda block: (not block.grant.lost, block.caller is not current_caller()))

    def _close(self, block: Block, error: BaseException | None) -> bool:
        with suppress(ValueError):
            self._blocks.remove(block)
        return block.close(error)

    # Ctrl-C and signal-based timeouts can raise at any point in these two methods.

    def __enter__(self) -> Grant:
        block = Block(sys._getframe().f_back or sys._getframe())
        acquired: list[Grant] = []
        try:
            return self._open(block, self._acquire(self._terms, _origin(), acquired, block))
        except BaseException:
            if acquired:
                block.grant = acquired[0]
                self._close(block, None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block = None
        try:
            block = self._find(sys._getframe().f_back)
            releasing = self._close(block, error)
        except BaseException:
            self._close(block or self._find(sys._getframe().f_back), error)
            raise
        if error is None:
            block.grant.release()
        elif releasing:
            with suppress(LockLost):
                block.grant.release()

    async def __aenter__(self) -> Grant:
        block = Block(sys._getframe().f_back or sys._getframe())
        self._open(block, await self._acquire_async(self._terms, _origin(), [], block))
        block.cancel_at_loss()
        return block.grant

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block = self._find(sys._getframe().f_back)
        grant, canceled_by_loss = block.grant, block.uncancel()
        if not self._close(block, error):
            if canceled_by_loss and isinstance(error, sys.modules["asyncio"].CancelledError):
                grant.check()
        elif error is None:
            await grant.release_async()
        elif not isinstance(error, GeneratorExit):  # a coroutine that is being closed cannot wait
            with suppress(LockLost):
                await grant.release_async()

    def _for_call(self, signature: inspect.Signature, args: Any, kwargs: Any) -> Lock:
        if not self._fields():
            return self
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        paths = tuple(dict.fromkeys(path.format_map(bound.arguments) for path in self._terms.paths))
        if any(" at 0x" in path for path in paths):
            raise TypeError(f"{paths} contains a memory address, which differs between processes: use an attribute of the object")
        return Lock(self._get_core, self._terms._replace(paths=paths), self._within)

    def _fields(self) -> set[str]:
        return {field for path in self._terms.paths for _, field, _, _ in string.Formatter().parse(path) if field is not None}

    def __call__(self, function: F) -> F:
        """Decorates a function to run with the locks held. Paths can reference its arguments, as in "/orders/{order.id}"."""
        body = inspect.unwrap(function)
        if inspect.isgeneratorfunction(body) or inspect.isasyncgenfunction(body) or inspect.isclass(body):
            raise TypeError("the function body would run after the lock is released: use `with` inside the function")
        signature = inspect.signature(function)
        for field in self._fields():
            if field.replace("[", ".").partition(".")[0] not in signature.parameters:
                raise TypeError(f"{self!r} references {{{field}}}, but the function has no such argument")

        def locked(*args: Any, **kwargs: Any) -> Any:
            with self._for_call(signature, args, kwargs) as grant, _as_current(grant):
                result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the function returned a coroutine, which would run without the lock: decorate the `async def`")
            return result

        async def locked_async(*args: Any, **kwargs: Any) -> Any:
            async with self._for_call(signature, args, kwargs) as grant:
                with _as_current(grant):
                    return await function(*args, **kwargs)

        return cast(F, functools.wraps(function)(locked_async if inspect.iscoroutinefunction(function) else locked))
