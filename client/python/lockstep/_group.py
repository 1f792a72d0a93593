"""Group membership. See "Groups" in docs/internals/protocol.md."""

from collections.abc import Callable
from typing import NamedTuple

from ._core import BackgroundCall, ClientCore
from ._errors import LockLost
from ._follow import Follower
from ._grant import Grant
from ._group_gate import GATE_NAME
from ._group_view import GroupState, Member, View, is_valid_member_name, list_members
from ._lock import Lock
from ._lock_spec import Seconds, check_flags, check_plain_function
from ._member_rejoin import OnStatus
from ._membership import Join, check_member_data
from ._router import RouteTarget
from ._runtime import make_blocking
from ._watch import Watch


class Group:
    """The processes that have joined under a path, for service discovery or dividing work."""

    def __init__(self, get_core: Callable[[], ClientCore], new_lock: Callable[..., Lock], path: str) -> None:
        self._get_core, self._new_lock, self._path = get_core, new_lock, path

    def __repr__(self) -> str:
        return f"Group({self._path!r})"

    def join(
        self, name: str, data: str | bytes, *, strict: bool = False, wait: Seconds | None = None, on_status: OnStatus | None = None,
        margin: Seconds | None = None, priority: int = 0, lock_delay: Seconds = 0,
    ) -> Join:
        """Returns a context manager for a Membership. To join without a block, call its `start` method.

        The member stays in the group through outages, and rejoins with its latest data if its session expires. Two
        processes can therefore use the same name while the older one is disconnected.

        Args:
            name: One path segment without a leading dot.
            data: From 1 to 4,096 bytes, such as the process's address.
            strict: End the membership as soon as its grant is lost, before another process can acquire the name.
                Its block is then canceled and raises LockLost, like a lock's.
            wait: The total time to wait. By default, it waits 40 seconds for the name, and indefinitely for a frozen group.
            on_status: Called with an error when the member is disconnected or rejoining, and with None when it is back.
                The calls are made in order, in a separate thread or greenlet. It is never called for a strict member.
            margin, priority, lock_delay: As for `Client.lock`.
        """
        if not isinstance(name, str):
            raise TypeError(f"name must be a str, not {type(name).__name__}")
        if not is_valid_member_name(name):
            raise ValueError(f"invalid member name {name!r}: must be a single path segment without a leading dot")
        check_flags(strict=strict)
        if on_status is not None:
            check_plain_function("on_status", on_status)
        lock = self._new_lock(
            f"{self._path}/{name}", value=check_member_data(data), wait=wait, margin=margin, priority=priority, lock_delay=lock_delay
        )
        return Join(self._get_core, lock._spec._replace(hold=None), on_status, strict=strict)

    async def members_async(self) -> list[Member]:
        """Returns the current members, sorted by name."""
        core, path = self._get_core(), self._path
        call = BackgroundCall[list[Member]](core, RouteTarget(core.router, path))
        return await call.start(lambda is_wanted: list_members(core.router, path, is_wanted)).wait()

    members = make_blocking(members_async)

    def watch(self) -> Watch[View]:
        """Yields the current view, and then a new one for each change. After a long disconnection, one view covers the missed changes."""
        return Watch(self._get_core, self._get_core(), self._path, True, Follower(GroupState(self._path)))

    def freeze(
        self, *, wait: Seconds | None = None, hold: Seconds | None = None, margin: Seconds | None = None,
        priority: int = 0, lock_delay: Seconds = 0, on_lost: Callable[[LockLost], object] | None = None,
    ) -> Freeze:
        """Returns a context manager that blocks joins, leaves and other freezes. Members can still crash or withdraw.

        Its block holds a lock, and the options are as for `Client.lock`.
        """
        lock = self._new_lock(
            f"{self._path}/{GATE_NAME}", wait=wait, hold=hold, margin=margin, priority=priority, lock_delay=lock_delay, on_lost=on_lost
        )
        return Freeze(self, lock)


class Frozen(NamedTuple):
    """A frozen group."""

    members: list[Member]
    """Sorted by name."""
    grant: Grant
    """The freeze's grant, for fencing."""


class Freeze:
    """A context manager that freezes a group. Its block behaves like any other lock's."""

    def __init__(self, group: Group, lock: Lock) -> None:
        self._group, self._lock = group, lock

    def __repr__(self) -> str:
        return f"Freeze({self._group!r})"

    # Lock matches a block to its `with` statement by the stack, so these four methods must call its own directly.

    def __enter__(self) -> Frozen:
        grant = self._lock.__enter__()
        try:
            return make_blocking(self._list_members)(grant)
        except BaseException as error:
            grant._call.stop()  # no work has started, so it needs no margin
            self._lock.__exit__(type(error), error, None)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._lock.__exit__(kind, error, traceback)

    async def __aenter__(self) -> Frozen:
        grant = await self._lock.__aenter__()
        try:
            return await self._list_members(grant)
        except BaseException as error:
            grant._call.stop()
            await self._lock.__aexit__(type(error), error, None)
            raise

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._lock.__aexit__(kind, error, traceback)

    async def _list_members(self, grant: Grant) -> Frozen:
        members = await self._group.members_async()
        grant.check()
        return Frozen(members, grant)
