"""Merges per-cluster watches into a single watch."""

import math
from collections import deque
from collections.abc import Callable, Iterable

from ._clock import now
from ._core import BackgroundCall, ClientCore
from ._errors import Closed, Unavailable, copy_error
from ._link import ClusterLink
from ._loop import Condition
from ._router import MOVE_REASONS, RouteTarget, back_off
from ._routes import PathScope, is_covered_exactly_once
from ._runtime import make_blocking
from ._watch_stream import ClusterWatch, Event


_ROUTE_CHECK_INTERVAL = 1.0
_MAX_WAIT_SLICE = 3.0
_RESTARTS_UNTIL_UNCONFIRMED = 5  # restarts in a row; a move needs one or two


class MergedWatch:
    """Runs in the background thread, and restarts with new listings when a cluster watch ends.

    An unreachable cluster delays only its own part of the listing and the "current" event.
    """

    def __init__(self, core: ClientCore, scope: PathScope) -> None:
        self._core, self._scope = core, scope
        self.events: deque[Event] = deque()
        self.closed = False
        self._changed = Condition()
        self._watches: dict[ClusterLink, ClusterWatch] = {}
        self._listed_links: set[ClusterLink] = set()
        self._confirmed_links: set[ClusterLink] = set()
        self._restart_count = 0

    async def fill_buffer(self) -> None:
        core, scope = self._core, self._scope
        while not self.events and not self.closed and not core.closing:
            if not self._watches:
                self._watches = {link: ClusterWatch(core.watch_stream(link), scope, self._changed) for link in core.router.links_for(scope)}
            self._collect_listings()
            for link, watch in self._watches.items():
                while watch.events and (link in self._listed_links or not watch.listing):
                    self._forward_event(link, watch.events.popleft())
            if self.events:
                return
            if self._must_restart():
                await self._restart()
                continue
            for watch in self._watches.values():
                if not watch.events:
                    watch.stream.add(watch)
            await self._changed.wait(_ROUTE_CHECK_INTERVAL if core.router.table or not self._listed_links else math.inf)

    def unsubscribe(self) -> None:
        for watch in self._watches.values():
            watch.stream.remove(watch)
        self._changed.notify()

    def _collect_listings(self) -> None:
        listings = {link: watch.listing for link, watch in self._watches.items() if watch.listing}
        new = [listing for link, listing in listings.items() if link not in self._listed_links]
        if not new or not all(watch.listing or watch.is_unconfirmed for watch in self._watches.values()):
            return
        for listing in new:
            if listing.table:
                self._core.router.adopt_if_newer(listing.table)
        complete = len(listings) == len(self._watches)
        if complete and not is_covered_exactly_once(self._scope, [listing.table for listing in listings.values()]):
            for listing in listings.values():
                self._core.router.adopt_if_namespace_is_new(listing.table)
            return
        if not self._listed_links:
            self.events.append(Event("reset", self._scope[0]))
        self.events.extend(sorted(lock for listing in new for lock in listing.locks))
        if complete:
            self.events.append(Event("current", self._scope[0]))
        self._listed_links, self._restart_count = set(listings), 0

    def _forward_event(self, link: ClusterLink, event: Event) -> None:
        if event.kind == "confirmed":
            self._confirmed_links.add(link)
            if len(self._confirmed_links) < len(self._watches):
                return
        if event.kind in ("confirmed", "unconfirmed"):
            self._confirmed_links.clear()
        if event.kind == "unconfirmed" and link.federated:
            event = event._replace(reason=f"cluster {link.cluster} is not responding")
        self.events.append(event)

    def _must_restart(self) -> bool:
        watches = self._watches.values()
        uncovered = all(watch.listing for watch in watches) and len(self._listed_links) < len(watches)
        if uncovered or any(watch.error for watch in watches):
            return True
        # An unreachable cluster cannot report that its paths have moved.
        return any(link.breaker.is_stalled for link in self._watches) and self._core.router.links_for(self._scope) != set(self._watches)

    async def _restart(self) -> None:
        self.unsubscribe()
        router, watches = self._core.router, self._watches
        self._watches, self._listed_links, self._confirmed_links = {}, set(), set()
        self._restart_count += 1
        for link, watch in watches.items():
            if watch.error and watch.error.reason in MOVE_REASONS:
                await router.fetch_table(link, replace=True)
                if self._restart_count > 2:
                    router.refresh_from_others(link)
            elif watch.error and not isinstance(watch.error, Unavailable):
                raise watch.error
        await back_off(self._restart_count)
        if self._restart_count == _RESTARTS_UNTIL_UNCONFIRMED:
            self.events.append(Event("unconfirmed", self._scope[0], reason="some paths are not served by any cluster"))


class _NextEventsCall(BackgroundCall[None]):
    def __init__(self, core: ClientCore, target: RouteTarget, merged: MergedWatch) -> None:
        super().__init__(core, target)
        self._merged = merged
        self.start(lambda _: merged.fill_buffer())

    async def wait_until(self, deadline: float) -> None:
        while not await self.done.wait_async(min(deadline - now(), _MAX_WAIT_SLICE)):
            if now() >= deadline:
                raise TimeoutError
        if self.error:
            raise copy_error(self.error)

    def interrupt(self, detail: str, reason: str) -> None:
        super().interrupt(detail, reason)
        self.core.post(self._merged.unsubscribe)


class Watch[T]:
    """A sync and async iterator and context manager. It resumes after outages, and supports one reader at a time."""

    def __init__(self, client: object, core: ClientCore, path: str, recursive: bool, select: Callable[[Event], Iterable[T]]) -> None:
        self._client, self._core, self._select = client, core, select
        self._merged = MergedWatch(core, (path, recursive))
        self._target = RouteTarget(core.router, path)
        self._pending_call = _NextEventsCall(self._core, self._target, self._merged)

    def close(self) -> None:
        """Stops the iteration. Safe to call from any thread."""
        self._merged.closed = True
        self._pending_call.stop()
        self._core.post(self._merged.unsubscribe)

    def __del__(self) -> None:
        if hasattr(self, "_pending_call"):  # the constructor fails if the client is closing
            self.close()

    def __enter__(self) -> Watch[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
        self._core.close_before_uwsgi_fork()

    async def __aenter__(self) -> Watch[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    __iter__ = __aiter__ = __enter__

    def __next__(self) -> T:
        try:
            return make_blocking(self.__anext__)()
        except StopAsyncIteration:
            raise StopIteration from None

    async def __anext__(self) -> T:
        try:
            return await self._read_before(math.inf)
        finally:
            self._core.close_before_uwsgi_fork()

    async def _read_before(self, deadline: float) -> T:
        """Raises TimeoutError if there is no item by the deadline."""
        events = self._merged.events
        while not self._merged.closed:
            if self._core.is_inherited():
                raise Closed("the watch belongs to the parent process: start a new one", "forked")
            if self._core.closing:
                raise Closed("the client is closed", "closed")
            if self._pending_call.done.is_set and not self._pending_call.error and not events:
                self._pending_call = _NextEventsCall(self._core, self._target, self._merged)
            await self._pending_call.wait_until(deadline)
            while events:
                for item in self._select(events.popleft()):
                    return item
        raise StopAsyncIteration
