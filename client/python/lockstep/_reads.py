"""Values, holders and waiters."""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import NamedTuple

from ._http import Json
from ._link import Link, Wanted
from ._session import Session


class Value(NamedTuple):
    """The value stored in a lock. If none is set, `data` is empty and `version` is 0."""

    data: bytes
    version: int
    token: int
    """The token of the grant that the value is tied to, or 0 if the value is persistent."""


class Leader(NamedTuple):
    """An elected leader. Each new leader has a higher token."""

    name: str
    token: int


class Party(NamedTuple):
    """A holder or a waiter."""

    label: str
    principal: str
    mode: str
    seconds: float
    """The time spent holding or waiting for the lock."""
    token: int
    """0 for a waiter."""
    link: str = ""
    """The job URL provided by the holder."""


class LockState(NamedTuple):
    """A snapshot of a lock, including the first 100 waiters in queue order."""

    holders: list[Party]
    waiters: list[Party]
    value: Value


def value_of(message: Json) -> Value:
    value = message.get("value", {})
    return Value(base64.b64decode(value.get("data", "")), int(value.get("version", 0)), int(value.get("grantToken", 0)))


def leader_of(value: Value) -> Leader | None:
    return Leader(value.data.decode(errors="replace"), value.token) if value.token else None


def _party(explanation: Json, sessions: dict[str, Json], of: Json) -> Party:
    session = sessions.get(of.get("session", ""), {})
    seconds = max(int(explanation["lock"].get("nowNs", 0)) - int(of.get("grantedAtNs", of.get("queuedAtNs", 0))), 0) / 1e9
    label, principal = session.get("label", ""), session.get("principal", "")
    return Party(label, principal, of["mode"][5:].lower(), seconds, int(of.get("token", 0)), of.get("link", ""))


async def _explain(link: Link, path: str, limit: int, wanted: Wanted) -> tuple[Json, Callable[[Json], Party]]:
    found = (await link.call("LockService/Explain", {"path": path, "limit": limit}, wanted))["explanation"]
    sessions = {session["session"]: session for session in found.get("sessions", ())}
    return found, lambda of: _party(found, sessions, of)


async def explain(link: Link, path: str, wanted: Wanted) -> LockState:
    found, party = await _explain(link, path, 100, wanted)
    waiters = [party(one["waiter"]) for one in found.get("waiters", ())]
    return LockState([party(grant) for grant in found["lock"].get("holders", ())], waiters, value_of(found["lock"]))


async def name_holders(link: Link, paths: tuple[str, ...], wanted: Wanted) -> str:
    """Returns an error message suffix describing the first blocking holder, if any."""
    for path in (*paths[:4], paths[0].rpartition("/")[0]):
        found, party = await _explain(link, path, 1, wanted)
        obstacles = [one for waiter in found.get("waiters", ()) for one in waiter.get("blockers", ())]
        for grant in (*found["lock"].get("holders", ()), *(one["holder"] for one in obstacles if "holder" in one)):
            holder = party(grant)
            return f"; {grant.get('path', path)} has been held for {holder.seconds:.0f} s by {holder.label or 'a closed session'}"
    return ""


async def get_value(link: Link, path: str, wanted: Wanted) -> Value:
    return value_of((await link.call("LockService/GetLock", {"path": path}, wanted))["lockInfo"].get("lock", {}))


async def set_value(session: Session, path: str, data: bytes, conditions: Json, wanted: Wanted, wanted_here: Wanted | None = None) -> int:
    """wanted_here only applies until the write is sent. Rerouting it after that could apply it twice."""
    body = {"path": path, "data": base64.b64encode(data).decode(), **conditions}
    session.writing += 1
    try:
        await session.until_open(wanted_here or wanted)
        return int((await session.send("LockService/SetValue", body, wanted))["valueSet"].get("version", 0))
    finally:
        session.writing -= 1
