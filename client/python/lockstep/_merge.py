"""Makes one watch of those at all clusters that have a part of its scope. All this runs in the background thread."""

from __future__ import annotations

import math
from collections import deque

from ._core import Core
from ._errors import Error
from ._link import Link
from ._loop import Signal
from ._router import MOVES, pause
from ._routes import Scope, is_covered
from ._subscription import Event, Reader

_CHECK_ROUTES_EVERY = 1.0
_UNCONFIRMED_AFTER = 5  # restarts in a row; a move needs one or two


class Merge:
    """Begins with listings that cover the scope. A move ends the watch at its source, and the merge then begins again."""

    def __init__(self, core: Core, scope: Scope) -> None:
        self._core, self._scope = core, scope
        self.events: deque[Event] = deque()
        self.closed = False
        self._changed = Signal()
        self._readers: dict[Link, Reader] = {}
        self._confirmed: set[Link] = set()
        self._listed = False
        self._restarts = 0
        self._error: Error | None = None

    async def fill(self) -> None:
        core = self._core
        while not self.events and not self.closed:
            if self._error:
                raise self._error
            if not self._readers:
                self._readers = {link: Reader(core.topics(link), self._scope, self._changed) for link in core.router.links_for(self._scope)}
            self._collect()
            if self._must_restart():
                await self._restart()
                continue
            for reader in self._readers.values():
                reader.resume()
            if not self.events:
                await self._changed.wait(_CHECK_ROUTES_EVERY if core.router.table else math.inf)

    def leave(self) -> None:
        for reader in self._readers.values():
            reader.leave()

    def _collect(self) -> None:
        path, listings = self._scope[0], [reader.listing for reader in self._readers.values() if reader.listing]
        if len(listings) == len(self._readers) and is_covered(self._scope, [listing.table for listing in listings]):
            locks = [lock for listing in listings for lock in listing.locks]
            if len(listings) > 1:
                locks.sort(key=lambda lock: lock.path)
            self.events.extend([Event("reset", path), *locks, Event("current", path)])
            self._listed, self._restarts = True, 0
            for reader in self._readers.values():
                reader.listing = None
        for link, reader in self._readers.items():
            while reader.events and not reader.listing:
                self._pass_on(link, reader.events.popleft())

    def _pass_on(self, link: Link, event: Event) -> None:
        if event.kind == "confirmed":
            self._confirmed.add(link)
            if len(self._confirmed) < len(self._readers):
                return
        if event.kind in ("confirmed", "unconfirmed"):
            self._confirmed.clear()
        if event.kind == "unconfirmed" and link.federated:
            event = event._replace(reason=f"cluster {link.cluster} does not answer")
        self.events.append(event)

    def _must_restart(self) -> bool:
        readers = self._readers.values()
        if all(reader.listing for reader in readers) or any(reader.error or (self._listed and reader.listing) for reader in readers):
            return True
        return any(link.breaker.is_suspicious and link not in self._core.router.links_for(self._scope) for link in self._readers)

    async def _restart(self) -> None:
        self.leave()
        router, readers = self._core.router, self._readers
        self._readers, self._listed = {}, False
        self._confirmed.clear()
        self._restarts += 1
        for link, reader in readers.items():
            if reader.error and reader.error.reason not in MOVES:
                self._error = reader.error
                return
            if reader.error:
                await router.fetch(link, replace=True)
            elif reader.listing and reader.listing.table:
                router.offer(reader.listing.table)
            if reader.error and self._restarts > 2:
                router.ask_around(link)
        await pause(self._restarts)
        if self._restarts == _UNCONFIRMED_AFTER:
            self.events.append(Event("unconfirmed", self._scope[0], reason="no cluster serves some of the paths"))
