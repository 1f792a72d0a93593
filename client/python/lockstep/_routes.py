"""Maps paths to clusters in a federation. Mirrors the Go package api/routes."""

from __future__ import annotations

from binascii import crc_hqx
from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from ._http import Json

Scope = tuple[str, bool]
"""A path and whether its descendants are included."""
Place = tuple[str, int]
"""A namespace or "/", and a slot."""


class Route(NamedTuple):
    cluster: str
    number: int
    pending: bool = False


def place_of(path: str) -> Place:
    namespace, _, rest = path[1:].partition("/")
    key = rest.partition("/")[0]
    tag, closed, _ = key.partition("{")[2].partition("}")
    return "/" + namespace, crc_hqx((tag if tag and closed else key).encode(), 0) % 16384 // 64


class Table:
    """An immutable routing table. It is authoritative for its cluster's ranges and only a hint for the rest."""

    def __init__(self, message: Json) -> None:
        self.federation: str = message.get("federation", "")
        self.cluster: str = message["cluster"]
        self.confirmed: bool = message.get("active", False)
        self.clusters: dict[str, Json] = {cluster["name"]: cluster for cluster in message["clusters"]}
        self.first_slots: dict[str, list[int]] = {}
        self._routes: dict[Place, Route] = {}
        for route in message.get("routes", ()):
            prefix, first = route["range"]["prefix"], route["range"].get("firstSlot", 0)
            self.first_slots.setdefault(prefix, []).append(first)
            self._routes[prefix, first] = Route(route["cluster"], int(route.get("version", 0)), bool(route.get("sourceCluster")))

    def at(self, place: Place) -> Route:
        prefix, slot = place
        if firsts := self.first_slots.get(prefix):
            return self._routes[prefix, firsts[bisect_right(firsts, slot) - 1]]
        return self._routes.get(("/", 0), Route(self.cluster, 0))

    def serves(self, place: Place) -> bool:
        route = self.at(place)
        return self.confirmed and route.cluster == self.cluster and not route.pending

    def has_news_for(self, old: Table) -> bool:
        for name, cluster in self.clusters.items():
            if any(int(cluster.get(count, 0)) > int(old.clusters.get(name, {}).get(count, 0))
                   for count in ("epoch", "stateChanges", "addressRevision")):
                return True
        return any(self.at(place).number > old.at(place).number for place in places_in(("/", True), [self, old]))


def places_in(scope: Scope, tables: Sequence[Table]) -> set[Place]:
    """Returns one representative place for each separately routed part of a scope."""
    path, recursive = scope
    found = {place_of(path)}
    for table in tables if recursive else ():
        found.update((prefix, first) for prefix, firsts in table.first_slots.items() if path in ("/", prefix) for first in firsts)
    return found


def is_covered(scope: Scope, tables: Sequence[Table | None]) -> bool:
    """Reports whether the listings cover every path in the scope exactly once. A listing without a table covers all paths."""
    places = places_in(scope, [table for table in tables if table])
    return all(sum(not table or table.serves(place) for table in tables) == 1 for place in places)
