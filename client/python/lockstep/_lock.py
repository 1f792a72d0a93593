"""The forms in which a program takes locks: blocks, decorators, and pairs of calls."""

from __future__ import annotations

import functools
import inspect
import string
import sys
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, NoReturn, TypeVar, cast

from ._claim import Claim
from ._errors import Error, LockLost, NotAcquired
from ._grant import Grant
from ._host import current_task
from ._owners import current_actor
from ._terms import Terms
from ._trace import AcquireSpan

F = TypeVar("F", bound=Callable[..., Any])

_WITHDRAW_PATIENCE = 0.5

_decorated: ContextVar[Grant] = ContextVar("lockstep.grant")


def current_grant() -> Grant:
    """Returns the grant of the innermost decorated function that is running. It raises LookupError outside of one."""
    grant = _decorated.get(None)
    if grant is None:
        raise LookupError("no function with the decorator @lock is running")
    return grant


@contextmanager
def _as_current(grant: Grant) -> Iterator[None]:
    before = _decorated.set(grant)
    try:
        yield
    finally:
        _decorated.reset(before)


def _statement() -> object:
    """Identifies the frame with the `with` statement. A generator may enter it in one thread and leave it in another."""
    frame = sys._getframe(1).f_back
    return frame and (id(frame), frame.f_code)


def _keep(grants: list[Grant], grant: Grant) -> Grant:
    grants.append(grant)
    return grant


class _Block:
    def __init__(self, grant: Grant, statement: object) -> None:
        self.grant, self.statement, self.actor = grant, statement, current_actor()
        self.task: Any = None
        self.cancelled = False

    def cancel_at_loss(self) -> None:
        self.task = current_task()
        loop, ref = self.task.get_loop(), weakref.ref(self)

        def cancel() -> None:
            block = ref()
            if block and block.task and not block.cancelled:
                block.cancelled = block.task.cancel()

        def on_loss() -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(cancel)

        self.grant._claim.lost.listen(on_loss)


class Lock:
    """A request for locks, for `with`, `async with`, or as a decorator. Threads and tasks that share it exclude each other.

    The end of a block releases the locks. It raises LockLost if they were lost, unless the block raises an error of its own.
    In `async with`, a loss also cancels the block.
    """

    def __init__(self, client: object, terms: Terms, new_claim: Callable[[Terms, bool], Claim], *, detached: bool) -> None:
        self._client, self._terms, self._new_claim, self._detached = client, terms, new_claim, detached
        self._blocks: dict[_Block, None] = {}
        self._acquired: weakref.WeakKeyDictionary[object, list[Grant]] = weakref.WeakKeyDictionary()

    def __repr__(self) -> str:
        return f"Lock({', '.join(map(repr, self._terms.paths))})"

    def __bool__(self) -> bool:
        raise TypeError("lock() only describes a lock: take it with `with`, acquire() or try_acquire()")

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lock cannot leave its process: pass its path")

    def acquire(self) -> Grant:
        """Blocks until it has the locks. Keep this object or the grant, and call its `release`."""
        return _keep(self._mine(), self._acquire(self._terms))

    def try_acquire(self) -> Grant | None:
        """Returns None at once if others have the locks."""
        with suppress(NotAcquired):
            return _keep(self._mine(), self._acquire(self._terms._replace(wait=0)))
        return None

    def release(self) -> None:
        """Releases what this thread or task has last acquired through this object. It raises RuntimeError if there is nothing."""
        self._last().release()

    # These find their caller at once, because wait_for and shield run a coroutine in another task.

    def acquire_async(self) -> Coroutine[Any, Any, Grant]:
        """Is `acquire` for asyncio. A loss does not cancel the task."""

        async def acquire_async(mine: list[Grant]) -> Grant:
            return _keep(mine, await self._acquire_async(self._terms))

        return acquire_async(self._mine())

    def try_acquire_async(self) -> Coroutine[Any, Any, Grant | None]:
        """Is `try_acquire` for asyncio."""

        async def try_acquire_async(mine: list[Grant]) -> Grant | None:
            with suppress(NotAcquired):
                return _keep(mine, await self._acquire_async(self._terms._replace(wait=0)))
            return None

        return try_acquire_async(self._mine())

    def release_async(self) -> Coroutine[Any, Any, None]:
        """Is `release` for asyncio."""
        return self._last().release_async()

    def _mine(self) -> list[Grant]:
        grants = self._acquired.setdefault(self if self._detached else current_actor(), [])
        for grant in grants.copy():
            if grant._claim.given_up:
                with suppress(ValueError):  # another thread was quicker
                    grants.remove(grant)
        return grants

    def _last(self) -> Grant:
        try:
            # A holder that has lost a detached lock comes before its successor, whose grant it must not release.
            return self._mine().pop(0 if self._detached else -1)
        except IndexError:
            raise RuntimeError(f"this thread or task does not hold {self!r}; to release for another one, use its grant") from None

    def _begin(self, terms: Terms, *, blocking: bool) -> tuple[Grant, Claim]:
        claim = self._new_claim(terms, blocking)
        grant = Grant(self._client, claim)  # from here on, any exception drops it, which ends the claim
        claim.core.submit(claim, claim.run)
        return grant, claim

    def _acquire(self, terms: Terms) -> Grant:
        with AcquireSpan(terms) as traced:
            grant, claim = self._begin(traced, blocking=True)
            try:
                claim.wait()
                grant.check()
                return grant
            except BaseException as error:
                claim.give_up()
                if not isinstance(error, Error):
                    claim.ended.wait(_WITHDRAW_PATIENCE)
                raise

    async def _acquire_async(self, terms: Terms) -> Grant:
        with AcquireSpan(terms) as traced:
            grant, claim = self._begin(traced, blocking=False)
            try:
                await claim.wait_async()
                grant.check()
                return grant
            except BaseException as error:
                claim.give_up()
                if not isinstance(error, (Error, GeneratorExit)):
                    await claim.ended.wait_async(_WITHDRAW_PATIENCE)
                raise

    def _leave(self, statement: object) -> _Block:
        blocks = list(self._blocks.copy())
        found = [block for block in blocks if block.statement == statement]
        if not found:  # ExitStack and its like call the methods from different frames
            found = blocks if len(blocks) == 1 else [block for block in blocks if block.actor is current_actor()]
        if not found:
            raise RuntimeError(f"this thread or task has not entered {self!r}")
        del self._blocks[found[-1]]
        return found[-1]

    def __enter__(self) -> Grant:
        block = _Block(self._acquire(self._terms), _statement())
        self._blocks[block] = None
        return block.grant

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            self._leave(_statement()).grant.release()
        except LockLost:
            if error is None:
                raise

    async def __aenter__(self) -> Grant:
        statement = _statement()
        block = _Block(await self._acquire_async(self._terms), statement)
        self._blocks[block] = None
        block.cancel_at_loss()
        return block.grant

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block = self._leave(_statement())
        task, block.task = block.task, None
        if isinstance(error, GeneratorExit):  # a coroutine that is being closed cannot wait
            block.grant._claim.give_up()
            return
        # If somebody else has cancelled the task, too, it stays cancelled. Python can tell that from 3.11 on.
        only_ours = block.cancelled and getattr(task, "uncancel", lambda: 0)() == 0
        try:
            await block.grant.release_async()
        except LockLost:
            if error is None or (only_ours and isinstance(error, sys.modules["asyncio"].CancelledError)):
                raise

    def __call__(self, function: F) -> F:
        """Runs each call of the function under the locks. A path may name its arguments, as in "/orders/{order.id}"."""
        body = inspect.unwrap(function)
        if inspect.isgeneratorfunction(body) or inspect.isasyncgenfunction(body) or inspect.isclass(body):
            raise TypeError("the body would run after the release: use `with` inside it")
        signature = inspect.signature(function)
        fields = {field for path in self._terms.paths for _, field, _, _ in string.Formatter().parse(path) if field is not None}
        for field in fields:
            if field.replace("[", ".").partition(".")[0] not in signature.parameters:
                raise TypeError(f"{self!r} has {{{field}}}, but the function has no such argument")

        def lock_for(args: Any, kwargs: Any) -> Lock:
            if not fields:
                return self
            bound = signature.bind(*args, **kwargs)
            bound.apply_defaults()
            paths = tuple(dict.fromkeys(path.format_map(bound.arguments) for path in self._terms.paths))
            if any(" at 0x" in path for path in paths):
                raise TypeError(f"{paths} has the address of an object, which differs in each process: name one of its attributes")
            return Lock(self._client, self._terms._replace(paths=paths), self._new_claim, detached=self._detached)

        def locked(*args: Any, **kwargs: Any) -> Any:
            with lock_for(args, kwargs) as grant, _as_current(grant):
                result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the function has returned a coroutine, which would run after the release: decorate the `async def`")
            return result

        async def locked_async(*args: Any, **kwargs: Any) -> Any:
            async with lock_for(args, kwargs) as grant:
                with _as_current(grant):
                    return await function(*args, **kwargs)

        return cast(F, functools.wraps(function)(locked_async if inspect.iscoroutinefunction(function) else locked))
