"""Reads all pages of a listing, from every cluster that has a part of it."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from ._errors import Error
from ._link import ClusterLink, WantedCheck
from ._router import MOVE_REASONS, Router, back_off
from ._routes import RoutingTable, is_covered_exactly_once

if TYPE_CHECKING:
    from ._messages import ClientFrame, ListRunsResponse, LockList, NodeFrame

type Send = Callable[[ClientFrame], Awaitable[NodeFrame]]
type PageReader[P] = Callable[[Send, P | None], Awaitable[P]]
"""Reads the page after the given one, or the first page."""


async def list_pages[P: ListRunsResponse | LockList](router: Router, prefix: str, read: PageReader[P], is_wanted: WantedCheck) -> list[P]:
    """Restarts if the routing tables are inconsistent."""
    scope, tries = (prefix, True), 0
    while True:
        parts = [await _list_cluster_pages(router, link, prefix, read, is_wanted) for link in router.links_for(scope)]
        tables = [table for _, table in filter(None, parts)]
        if is_covered_exactly_once(scope, tables):
            return [page for pages, _ in filter(None, parts) for page in pages]
        for table in tables:
            router.adopt_if_namespace_is_new(table)
        tries += 1
        await back_off(tries)


async def _list_cluster_pages[P: ListRunsResponse | LockList](
    router: Router, link: ClusterLink, prefix: str, read: PageReader[P], is_wanted: WantedCheck
) -> tuple[list[P], RoutingTable | None] | None:
    """Returns None if the cluster's routes change during the listing."""

    def send(request: ClientFrame) -> Awaitable[NodeFrame]:
        return link.call(request, lambda: is_wanted() and link in router.links_for((prefix, True)))

    try:
        pages = [await read(send, None)]
        while pages[-1].get("more"):
            pages.append(await read(send, pages[-1]))
    except Error as error:
        if error.reason in MOVE_REASONS:
            await router.fetch_table(link, replace=True)
        elif link in router.links_for((prefix, True)):
            raise
        return None
    routes = pages[0]["readInfo"].get("routes")
    if any(page["readInfo"].get("routes") != routes for page in pages):
        return None
    if table := RoutingTable(routes) if routes else None:
        router.adopt_if_newer(table)
    return pages, table
