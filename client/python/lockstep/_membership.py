"""The application's handles for joining a group and being a member."""

import math
import warnings
from collections.abc import Callable, Coroutine
from typing import Any, NoReturn

from ._blocks import CallOrigin, current_caller, end_block
from ._cancel_scope import CancelScope
from ._clock import now
from ._core import RELEASE_TIMEOUT, ClientCore
from ._errors import Error, copy_error
from ._grant import Grant
from ._lock_call import context_call
from ._lock_spec import LockSpec, check_value
from ._member_call import POLL_INTERVAL, MemberCall
from ._member_data import DataUpdate
from ._member_rejoin import OnStatus, RejoiningMemberCall
from ._runtime import make_blocking

_WITHDRAW_TIMEOUT = 0.5
_END_POLL_INTERVAL = 1.0


def check_member_data(data: str | bytes) -> bytes:
    if encoded := check_value(data):
        return encoded
    raise ValueError("a member's data must not be empty")


class Membership:
    """This process's membership in a group. It is thread-safe, and a forked child does not inherit it."""

    def __init__(self, call: MemberCall, grant: Grant | None) -> None:
        self._call, self._grant = call, grant

    @property
    def name(self) -> str:
        return self._call.path.rpartition("/")[2]

    @property
    def token(self) -> int:
        """The token that views show, which increases with each rejoin. Only a strict member can use it for fencing."""
        return self._call.token

    @property
    def grant(self) -> Grant:
        """A strict member's grant, for fencing. Use `leave` to release it. Raises RuntimeError for any other member."""
        if self._grant is None:
            raise RuntimeError("only a strict member has a grant: pass strict=True to join")
        return self._grant

    @property
    def ended(self) -> Ended:
        """An event that is set when the member has left, has been revoked or replaced, or the client is closed.

        For a strict member, it is also set as soon as the grant is lost.
        """
        return Ended(self)

    def check(self) -> None:
        """Raises LockLost if the membership has ended. This check does not contact the server."""
        if problem := self._call.invalid_error():
            raise copy_error(problem)

    async def set_data_async(self, data: str | bytes) -> int:
        """Changes the member's data, even in a frozen group, and returns the value's new version.

        Raises LockLost if the membership has ended. If it raises Unavailable or is canceled, the data is still published
        once the member is back in the group, unless a later call replaces it.
        """
        encoded = check_member_data(data)
        self.check()
        return await self._update_data(encoded)

    set_data = make_blocking(set_data_async)

    async def withdraw_async(self) -> None:
        """Removes the member from all views but keeps its name, so that it can finish its requests before it leaves.

        It does not wait for a frozen group, and the member never rejoins. If it raises Unavailable, it continues in the background.
        """
        if not self._call.stopped and not self._call.core.is_inherited():
            await self._update_data(b"")

    withdraw = make_blocking(withdraw_async)

    async def _update_data(self, data: bytes) -> int:
        call, update = self._call, DataUpdate(self._call.core, self._call.target)
        update.data = data
        call.core.post(lambda: call.update_data(update))
        return await update.wait()

    def leave_async(self) -> Coroutine[Any, Any, None]:
        """Ends the membership and releases the name. It succeeds even if the membership has already ended.

        It first waits until the group is not frozen, unless the member has withdrawn. It starts immediately, and
        continues in the background if it is canceled or the cluster is unavailable.
        """
        self._start_leaving()
        return self._wait_until_left(math.inf)

    leave = make_blocking(leave_async)

    def _start_leaving(self) -> None:
        call, grant = self._call, self._grant
        call.left.add_listener(lambda: grant)  # otherwise the grant could be reported as dropped
        if call.core.loop.stopped or not call.core.post(lambda: call.core.loop.spawn(call.leave())):
            call.stop()
            call.left.set()

    async def _wait_until_left(self, freeze_wait: float) -> None:
        call, core, end = self._call, self._call.core, now() + freeze_wait
        if core.loop.is_loop_thread() or call.running_jobs:  # the garbage collector can end a block in the background thread
            return
        while now() < end and not core.loop.stopped and not await call.left.wait_async(POLL_INTERVAL):
            if call.stopped or call.target.link.breaker.is_open:
                end = min(end, now() + RELEASE_TIMEOUT)
        core.close_before_uwsgi_fork()

    def __repr__(self) -> str:
        return f"Membership(path={self._call.path!r}, token={self.token})"

    def __reduce__(self) -> NoReturn:
        raise TypeError("a membership cannot be sent to another process")


class Ended:
    """A read-only event that threads, greenlets and tasks can wait on."""

    def __init__(self, membership: Membership) -> None:
        self._membership, self._call = membership, membership._call

    def is_set(self) -> bool:
        return self._call.invalid_error() is not None

    __bool__ = is_set

    async def wait_async(self, timeout: float | None = None) -> bool:
        """Waits for the membership to end. Returns True if it has, or False after `timeout` seconds."""
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < end:
            await self._call.membership_ended.wait_async(min(end - now(), _END_POLL_INTERVAL))
        return self.is_set()

    wait = make_blocking(wait_async)


class Join:
    """A request to join a group. Use it in a `with` or `async with` statement, which leaves on exit, or call `start`.

    A strict member's block handles a loss like a lock's: `async with` is canceled, and the exit raises LockLost. Any other
    member's block is never interrupted. If the block raises an exception, its exit waits at most 2 seconds for a frozen
    group, and then leaves in the background.
    """

    def __init__(self, get_core: Callable[[], ClientCore], spec: LockSpec, on_status: OnStatus | None, *, strict: bool) -> None:
        self._get_core, self._spec, self._on_status, self._is_strict = get_core, spec, on_status, strict
        self._is_used = self._is_entered = False
        self._membership: Membership | None = None
        self._cancel_scope: CancelScope | None = None

    def __repr__(self) -> str:
        return f"Join({self._spec.paths[0]!r})"

    def __del__(self) -> None:
        if not getattr(self, "_is_used", True):
            warnings.warn(f"{self!r} was never used: use `with`, or call start()", RuntimeWarning, stacklevel=2)

    async def start_async(self) -> Membership:
        """Joins the group until you call `leave`. Raises NotAcquired, with the reason "name_in_use" if another process has the name."""
        return await self._join(in_block=False)

    start = make_blocking(start_async)

    async def _join(self, *, in_block: bool) -> Membership:
        self._is_used = True
        core, spec = self._get_core(), self._spec
        margin = core.ttl / 6 if spec.margin is None else spec.margin
        if self._is_strict:
            call = MemberCall(core, spec, margin)
            call.in_block, call.is_bare, call.has_bare_grant = in_block, not in_block, not in_block
        else:
            call = RejoiningMemberCall(core, spec, margin, self._on_status)
        call.client, call.site = self._get_core, CallOrigin(current_caller()).site
        try:
            core.submit(call, call.run)
            await call.wait()
            membership = Membership(call, Grant(call) if self._is_strict else None)
            membership.check()
            return membership
        except BaseException as error:
            call.stop()
            if not isinstance(error, (Error, GeneratorExit)):
                await call.ended.wait_async(_WITHDRAW_TIMEOUT)
            raise

    async def _enter(self) -> Membership:
        self._membership = await self._join(in_block=True)
        return self._membership

    def _mark_entered(self) -> None:
        if self._is_entered:
            raise RuntimeError(f"{self!r} already has an open block")
        self._is_entered = True

    def _open_block(self, membership: Membership) -> Membership:
        if self._is_strict:
            context_call.set(membership._call)
        return membership

    def _close_block(self, error: BaseException | None) -> bool:
        """Returns whether the member has started to leave. It is idempotent."""
        is_leaving = True
        if (membership := self._membership) and self._is_strict:
            is_leaving = end_block(membership._call, error, membership._start_leaving)
        elif membership:
            membership._start_leaving()
        self._membership, self._is_entered = None, False
        return is_leaving

    async def _finish_leaving(self, membership: Membership, error: BaseException | None) -> None:
        if not isinstance(error, GeneratorExit):  # a coroutine that is being closed cannot wait
            await membership._wait_until_left(math.inf if error is None else RELEASE_TIMEOUT)
        if error is None and self._is_strict and membership._call.loss_error():
            membership.check()

    # Ctrl-C and signal-based timeouts can raise at any point in these two methods.

    def __enter__(self) -> Membership:
        self._mark_entered()
        try:
            return self._open_block(make_blocking(self._enter)())
        except BaseException:
            self._close_block(None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        membership = self._membership
        try:
            is_leaving = self._close_block(error)
        except BaseException:
            self._close_block(error)
            raise
        if membership and is_leaving:
            make_blocking(self._finish_leaving)(membership, error)

    async def __aenter__(self) -> Membership:
        self._mark_entered()
        try:
            membership = self._open_block(await self._enter())
        except BaseException:
            self._close_block(None)
            raise
        self._cancel_scope = CancelScope(membership._call) if self._is_strict else None
        return membership

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        membership, scope, self._cancel_scope = self._membership, self._cancel_scope, None
        canceled_by_loss = scope and scope.close(error)
        if membership and self._close_block(error):
            await self._finish_leaving(membership, error)
        elif membership and canceled_by_loss:
            membership.check()
