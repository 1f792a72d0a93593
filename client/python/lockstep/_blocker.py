"""Finds the lock that blocks a request, for error messages and warnings. This runs in the background thread."""

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from ._clock import now
from ._errors import Error, Rejected
from ._link import ClusterLink, WantedCheck
from ._lock_spec import LockSpec
from ._loop import Condition
from ._reads import fetch_explanation

if TYPE_CHECKING:
    from ._messages import Grant

EXPLAIN_TIMEOUT = 0.25
"""How long an error may be delayed to name the blocker."""
_MAX_PATHS = 4
_MAX_DESCENDANTS = 200


async def describe_blocker(link: ClusterLink, spec: LockSpec, seconds: float, owner: tuple[str, int] = ("", 0)) -> str:
    """Returns a clause that names a blocking holder, or "" if the server does not respond in time.

    `owner` is the session and owner ID of the request, whose own locks never block it.
    """
    found, done, end = [""], Condition(), now() + seconds

    async def fetch_description() -> None:
        with suppress(Error):
            found[0] = await _find_blocker(link, spec, owner, lambda: now() < end)
        done.notify()

    link.loop.spawn(fetch_description())
    await done.wait(seconds)
    return found[0]


async def _find_blocker(link: ClusterLink, spec: LockSpec, owner: tuple[str, int], is_wanted: WantedCheck) -> str:
    def is_conflicting(grant: Grant) -> bool:
        is_own = (str(grant.get("session")), int(grant.get("owner", 0))) == owner
        return not is_own and not (spec.shared and grant.get("mode") == "MODE_SHARED")

    hierarchical_paths = []
    for path in spec.paths[:_MAX_PATHS]:
        description, has_hierarchy = await _describe_holder(link, path, lambda _: True, is_wanted)
        if description:
            return description
        if has_hierarchy:
            hierarchical_paths.append(path)
    for path in hierarchical_paths:
        for relative in await _find_relatives(link, path, is_conflicting, is_wanted):
            with suppress(Rejected):  # the principal may not be allowed to read it
                if description := (await _describe_holder(link, relative, is_conflicting, is_wanted))[0]:
                    return description
    return ""


async def _find_relatives(link: ClusterLink, path: str, is_conflicting: Callable[[Grant], bool], is_wanted: WantedCheck) -> list[str]:
    """Returns the first descendant with a conflicting holder, and then the ancestors."""
    locks = (await link.call({"listLocks": {"prefix": path, "limit": _MAX_DESCENDANTS}}, is_wanted))["lockList"].get("locks", ())
    relatives = [lock["path"] for lock in locks if any(map(is_conflicting, lock.get("holders", ())))][:1]
    while path := path.rpartition("/")[0]:
        relatives.append(path)
    return relatives


async def _describe_holder(link: ClusterLink, path: str, matches: Callable[[Grant], bool], is_wanted: WantedCheck) -> tuple[str, bool]:
    """Also returns whether the path conflicts with its ancestors and descendants."""
    explanation, parse_party = await fetch_explanation(link, path, 1, is_wanted)
    blockers = [item for waiter in explanation.get("waiters", ()) for item in waiter.get("blockers", ())]
    for grant in filter(matches, (*explanation["lock"].get("holders", ()), *(item["holder"] for item in blockers if "holder" in item))):
        holder = parse_party(grant)
        return f"; {grant.get('path', path)} has been held for {holder.seconds:.0f} s by {holder.label or 'a closed session'}", False
    return "", explanation.get("rules", {}).get("hierarchy", False)
