"""Members of a group, and the views that a group watch yields."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from ._link import WantedCheck
from ._listing import Send, list_pages
from ._reads import Value, parse_value
from ._router import Router
from ._watch_stream import Event

if TYPE_CHECKING:
    from ._messages import LockList


class Member(NamedTuple):
    """A process in a group."""

    name: str
    data: bytes
    token: int
    """Increases each time a process joins under this name."""


type _Change = tuple[str, Member | None]


def is_valid_member_name(name: str) -> bool:
    return bool(name) and not name.startswith(".") and "/" not in name


def _parse_member(group: str, path: str, value: Value) -> Member | None:
    name = path.removeprefix(group + "/")
    return Member(name, value.data, value.token) if value.token and is_valid_member_name(name) else None


async def list_members(router: Router, group: str, is_wanted: WantedCheck) -> list[Member]:
    async def read_page(send: Send, previous: LockList | None) -> LockList:
        return (await send({"listLocks": {"prefix": group, "afterPath": previous["locks"][-1]["path"] if previous else ""}}))["lockList"]

    locks = (lock for page in await list_pages(router, group, read_page, is_wanted) for lock in page.get("locks", ()))
    return sorted({member for lock in locks if (member := _parse_member(group, lock["path"], parse_value(lock)))})


class View:
    """An immutable snapshot of a group. `len(view)` is the number of members.

    `joined`, `updated` and `left` are relative to the previous view, and are sorted by name. Reading only these and
    the length takes constant time, however large the group is.
    """

    __slots__ = ("_base", "_change_count", "_changes", "_joined", "_left", "_members", "_size", "_updated")

    def __init__(
        self, base: tuple[Member, ...], changes: list[_Change], *,
        size: int, joined: list[Member], updated: list[Member], left: list[Member],
    ) -> None:
        """Later views append to `changes`."""
        self._base, self._changes, self._change_count, self._size = base, changes, len(changes), size
        self._joined, self._updated, self._left = tuple(joined), tuple(updated), tuple(left)
        self._members: tuple[Member, ...] | None = None

    @property
    def joined(self) -> tuple[Member, ...]:
        """The new members. In the first view, these are all of the members."""
        return self._joined

    @property
    def updated(self) -> tuple[Member, ...]:
        """The members that have new data or a new token."""
        return self._updated

    @property
    def left(self) -> tuple[Member, ...]:
        """The members that are gone, with their last data."""
        return self._left

    @property
    def members(self) -> tuple[Member, ...]:
        """All members, sorted by name. The list is built on first use."""
        if self._members is None:
            changes = dict(self._changes[: self._change_count])
            unchanged = [member for member in self._base if member.name not in changes]
            self._members = tuple(sorted([*unchanged, *filter(None, changes.values())]))
        return self._members

    def __len__(self) -> int:
        return self._size

    def __repr__(self) -> str:
        return f"View(size={self._size}, joined={self._joined}, updated={self._updated}, left={self._left})"


class GroupState:
    """Builds views that share a base snapshot and a log of the changes since."""

    def __init__(self, group: str) -> None:
        self._group = group
        self._members: dict[str, Member] = {}
        self._previous: dict[str, Member | None] = {}
        """What the last view had for each name that has had an event since."""
        self._base: tuple[Member, ...] = ()
        self._changes: list[_Change] = []
        self._view: View | None = None

    def apply_event(self, event: Event) -> None:
        if event.kind == "reset":
            self._previous, self._members = self._members | self._previous, {}
        elif event.kind in ("listed", "value_set", "value_cleared"):
            name = event.path.removeprefix(self._group + "/")
            self._previous.setdefault(name, self._members.pop(name, None))
            if event.kind != "value_cleared" and (member := _parse_member(self._group, event.path, event.value)):
                self._members[name] = member

    def take_report(self) -> Sequence[View]:
        pairs = [(name, old, new) for name, old in sorted(self._previous.items()) if (new := self._members.get(name)) != old]
        self._previous = {}
        if not pairs and self._view is not None:
            return ()
        if self._view is not None and self._view._members is not None:  # a sorted base makes the next sort linear
            self._base, self._changes = self._view._members, []
        self._changes += ((name, new) for name, _, new in pairs)
        if len(self._changes) > len(self._base):
            self._base, self._changes = tuple(self._members.values()), []
        self._view = View(
            self._base, self._changes, size=len(self._members),
            joined=[new for _, old, new in pairs if new and not old],
            updated=[new for _, old, new in pairs if new and old],
            left=[old for _, old, new in pairs if old and not new],
        )
        return (self._view,)
