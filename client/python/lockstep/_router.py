"""Routes requests to clusters. Without federation, all requests go to the configured cluster."""

from __future__ import annotations

import dataclasses
import logging
import math
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

from ._clock import now
from ._config import Config
from ._errors import Error, Unavailable
from ._link import RPC_TIMEOUT, Link, Wanted
from ._loop import Loop, Signal, sleep
from ._routes import Scope, Table, place_of, places_in
from ._tls import Certificates

T = TypeVar("T")

MOVES = ("moved", "moving")
"""These rejections mean that the request had no effect and should be retried."""
_TABLE_LASTS = 60.0
_ASK_AROUND_EVERY = 1.0
_ASK_AROUND_IN_OUTAGE_EVERY = 10.0
_CLUSTERS_ASKED = 3
_PAUSE_STEP = 0.03
_MAX_PAUSE = 0.5
_REMOVED = 2

_random = random.Random()


class Router:
    """Holds the routing table and a lazily connected link per cluster. Only `link_for` is thread-safe."""

    def __init__(
        self, loop: Loop, config: Config, certificates: Certificates, log: Callable[[int, str], None], on_change: Callable[[], None]
    ) -> None:
        self._loop, self._config, self._on_change = loop, config, on_change
        self._certificates, self._log = certificates, log
        self.home = Link(loop, config, certificates, log, self._refresh, self.ask_around)
        self.table: Table | None = None
        self._links: dict[str, Link] = {}
        self._fetching: dict[Link, tuple[Signal, list[Table]]] = {}
        self._fetched_at = self._asked_around_at = -math.inf

    def _link(self, name: str) -> Link:
        if name == self.home.cluster:
            self._links[name] = self.home
        if name not in self._links:
            config = dataclasses.replace(self._config, cluster=name, endpoints=(), only_endpoints=False)
            if entry := next((other for other in config.others if other.name == name), None):
                only = entry.only_endpoints == "true"
                config = dataclasses.replace(config, endpoints=entry.endpoints, server_name=entry.server_name, only_endpoints=only)
            link = self._links[name] = Link(self._loop, config, self._certificates, self._log, self._refresh, self.ask_around)
            link.removed = True  # until a table lists it
        return self._links[name]

    def link_for(self, path: str) -> Link:
        table = self.table
        return self._links[table.at(place_of(path)).cluster] if table else self.home

    def links_for(self, scope: Scope) -> set[Link]:
        table = self.table
        return {self._links[table.at(place).cluster] for place in places_in(scope, [table])} if table else {self.home}

    def links(self) -> list[Link]:
        return [link for link in self._links.values() if not link.removed] or [self.home]

    async def fetch(self, link: Link, *, replace: bool = False) -> bool:
        """Fetches a cluster's routing table and returns whether it succeeded. Concurrent calls share a request."""
        if link in self._fetching:
            done, tables = self._fetching[link]
            await done.wait()
        else:
            done, tables = self._fetching[link] = Signal(), []
            end = now() + RPC_TIMEOUT
            with suppress(Error):
                answer = await link.call("ClusterService/GetRoutes", {"consistency": {"maxStalenessNs": -1}}, lambda: now() < end)
                if "table" in answer["routes"]:
                    tables.append(Table(answer["routes"]["table"]))
            del self._fetching[link]
            done.notify()
        for table in tables:
            self.offer(table, replace=replace)
        return bool(tables)

    def offer(self, table: Table, *, replace: bool = False) -> None:
        """Adopts a routing table if it has newer information. Tables cannot be merged because they are filtered by ACLs."""
        old = self.table
        self.home.cluster = self.home.cluster or table.cluster  # required before querying other clusters
        related = table.federation == old.federation if old else self.home.cluster in table.clusters
        if not related and table.cluster != self.home.cluster:
            return
        self._fetched_at = now()
        if table is old or (old and old.confirmed and not (table.confirmed and (replace or table.has_news_for(old)))):
            return
        for name, cluster in table.clusters.items():
            link = self._link(name)
            link.join(name, cluster.get("addresses", ()))
            link.removed = cluster.get("stateChanges", 0) % 3 == _REMOVED
        self.table = table
        if not old or table.has_news_for(old):
            for link in self._links.values():
                link.interrupt_if_silent()
            self._on_change()

    def ask_around(self, failing: Link) -> None:
        """Queries other clusters to check whether an unavailable cluster still owns its ranges."""
        if now() - self._asked_around_at < (_ASK_AROUND_IN_OUTAGE_EVERY if failing.breaker.is_open else _ASK_AROUND_EVERY):
            return
        self._asked_around_at = now()
        others = [link for link in self.links() if link is not failing]
        standalone = self.home.epoch and not self.home.federated
        if not self.table and self.home.cluster and not standalone:
            others = [self._link(other.name) for other in self._config.others]
        for link in sorted(others, key=lambda link: (link.breaker.is_suspicious, _random.random()))[:_CLUSTERS_ASKED]:
            self._loop.spawn(self.fetch(link))

    def _refresh(self, link: Link) -> None:
        """Refreshes the routing table so that other clusters are known if this one fails."""
        if now() - self._fetched_at > _TABLE_LASTS:
            self._loop.spawn(self.fetch(link))


class Target:
    """The destination cluster for a call. `unavailable` is thread-safe."""

    def __init__(self, router: Router, path: str) -> None:
        self._router, self._path = router, path
        self.link = router.link_for(path)
        self.rejection: Error | None = None
        """The rejection that paused the call, if any."""
        self._redirected = False
        self._pauses = 0

    def choose(self) -> Link:
        link = self._router.link_for(self._path)
        link.progress_at = max(link.progress_at, self.link.progress_at)  # don't count time spent on the old cluster as an outage
        self.link = link
        return link

    def is_outdated(self) -> bool:
        return self._router.link_for(self._path) is not self.link

    def unavailable(self) -> Unavailable:
        rejection = self.rejection
        if not rejection or self.link.breaker.is_suspicious:
            return Unavailable(self.link.describe())
        if rejection.reason == "moving":
            return Unavailable(str(rejection), "moving")
        return Unavailable("no cluster is currently serving the path: if this persists, run `lockstep status`", "moving")

    async def redirect(self, rejection: Error) -> None:
        """Waits until the call should be retried. Two clusters may briefly redirect to each other as a move completes."""
        again = self._redirected
        self._redirected = rejection.reason == "moved"
        if rejection.reason == "moved":
            self.link.log(logging.DEBUG, f"{self._path} has moved: {rejection}")
            if not self.is_outdated():
                await self._router.fetch(self.link, replace=True)
            if self.is_outdated() and not again:
                return
        self.rejection = rejection
        self._pauses += 1
        if self._pauses > 2:  # the cluster may have lost its table
            self._router.ask_around(self.link)
        await pause(self._pauses)

    async def call(self, request: Callable[[Link, Wanted], Awaitable[T]], wanted: Wanted, *, stays: bool = False) -> T:
        """Sends a request, following moves. If the request aborts because of its second argument, it must have had no effect.

        With `stays`, a request that may have reached a cluster is only rerouted if that cluster rejects it.
        """
        left = False

        def wanted_here() -> bool:
            nonlocal left
            left = self.is_outdated() and not (stays and self.link.has_connected)
            return wanted() and not left

        while wanted():
            left = False
            try:
                return await request(self.choose(), wanted_here)
            except Error as error:
                if error.reason in MOVES:
                    await self.redirect(error)
                elif not left:
                    raise
        raise self.unavailable()


async def pause(tries: int) -> None:
    await sleep(min(_PAUSE_STEP * tries, _MAX_PAUSE) * _random.uniform(0.5, 1))
