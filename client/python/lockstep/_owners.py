"""Decides which requests are nested in which, and so share an owner in the service."""

from __future__ import annotations

import itertools
import weakref
from collections.abc import Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from . import _native
from ._host import current_task

if TYPE_CHECKING:
    from ._acquire import SessionClaim
    from ._claim import Claim
    from ._core import Core
    from ._session import Session

_numbers = itertools.count(1)


def _above(path: str) -> Iterator[str]:
    while path := path.rpartition("/")[0]:
        yield path


def overlap(paths: tuple[str, ...], others: tuple[str, ...]) -> bool:
    return any(a == b or a in _above(b) or b in _above(a) for a in paths for b in others)


class Claims:
    """An ordered set that finds claims by their paths. Only the background thread uses it."""

    def __init__(self) -> None:
        self.all: dict[SessionClaim, None] = {}
        self.leases: set[Claim] = set()
        self.lost: weakref.WeakValueDictionary[str, Claim] = weakref.WeakValueDictionary()
        """By path, the claims that the client has released for the program."""
        self._index: dict[str, set[SessionClaim]] = {}  # the key "/a/" has the claims below /a

    def _keys(self, claim: SessionClaim) -> set[str]:
        return {*claim.terms.paths, *(upper + "/" for path in claim.terms.paths for upper in _above(path))}

    def add(self, claim: SessionClaim) -> None:
        self.all[claim] = None
        for key in self._keys(claim):
            self._index.setdefault(key, set()).add(claim)

    def discard(self, claim: SessionClaim) -> None:
        if claim in self.all:
            del self.all[claim]
            for key in self._keys(claim):
                self._index[key].remove(claim)
                if not self._index[key]:
                    del self._index[key]

    def overlapping(self, paths: tuple[str, ...]) -> set[SessionClaim]:
        """Returns the claims at, above and below the paths."""
        if not self.all:
            return set()
        return {claim for path in paths for key in (path, path + "/", *_above(path)) for claim in self._index.get(key, ())}


class Owner:
    """An owner in the service. It has one request under way at a time, and its grants never exclude each other."""

    def __init__(self, session: Session) -> None:
        self.session, self.number = session, next(_numbers)
        self.claims = Claims()
        self.asking: SessionClaim | None = None
        self.line: dict[SessionClaim, None] = {}
        self.rejoined_at = 0.0

    def wake_next(self) -> None:
        for claim in () if self.asking else self.line:
            if not claim.rivals(self):
                claim.holding.changed.notify()
                return


class Actor:
    """A thread, a greenlet or a task. Only its context refers to it, so it ends with that."""

    def __init__(self, task: Any, outer: Actor | None) -> None:
        self.thread, self.outer = _native.thread_id(), outer
        self.task: Any = weakref.ref(task) if task else lambda: None
        self.is_task = bool(task)
        self._held: weakref.WeakKeyDictionary[Core, Claims] = weakref.WeakKeyDictionary()

    def scopes(self, core: Core) -> list[Claims]:
        """Returns what the actor holds, and what those hold that wait for it to finish."""
        return [self._held.setdefault(core, Claims()), *(self.outer.scopes(core) if self.outer else ())]


_actor: ContextVar[Actor | None] = ContextVar("lockstep.actor", default=None)


def current_actor() -> Actor:
    """New tasks and threads may inherit the context of another one, but are actors of their own."""
    known, task = _actor.get(), current_task()
    if known and known.thread != _native.thread_id():
        known = None
    if known and known.is_task == bool(task) and known.task() is task:
        return known
    # A thread that runs an event loop under a lock encloses all tasks of that loop.
    actor = Actor(task, known.outer if known and known.is_task else known)
    _actor.set(actor)
    return actor
