"""Values, holders and waiters."""

import base64
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from ._frames import Json, encode_bytes
from ._link import ClusterLink, WantedCheck
from ._session import Session

if TYPE_CHECKING:
    from ._messages import Event, Explanation, Grant, Lock, SessionInfo, SetValue, Waiter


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


def parse_value(message: Lock | Event) -> Value:
    value = message.get("value", {})
    return Value(base64.b64decode(value.get("data", "")), int(value.get("version", 0)), int(value.get("grantToken", 0)))


def leader_from_value(value: Value) -> Leader | None:
    return Leader(value.data.decode(errors="replace"), value.token) if value.token else None


def _parse_party(explanation: Explanation, sessions: dict[int | str, SessionInfo], party: Grant | Waiter) -> Party:
    message: Json = dict(party)
    session = sessions.get(message.get("session", ""), {})
    seconds = max(int(explanation["lock"].get("nowNs", 0)) - int(message.get("grantedAtNs") or message.get("queuedAtNs", 0)), 0) / 1e9
    label, principal = session.get("label", ""), session.get("principal", "")
    return Party(label, principal, message["mode"][5:].lower(), seconds, int(message.get("token", 0)), message.get("link", ""))


async def fetch_explanation(
    link: ClusterLink, path: str, limit: int, is_wanted: WantedCheck
) -> tuple[Explanation, Callable[[Grant | Waiter], Party]]:
    explanation = (await link.call({"explain": {"path": path, "limit": limit}}, is_wanted))["explanation"]
    sessions = {session["session"]: session for session in explanation.get("sessions", ())}
    return explanation, lambda message: _parse_party(explanation, sessions, message)


async def explain(link: ClusterLink, path: str, is_wanted: WantedCheck) -> LockState:
    explanation, parse_party = await fetch_explanation(link, path, 100, is_wanted)
    waiters = [parse_party(item["waiter"]) for item in explanation.get("waiters", ())]
    return LockState([parse_party(grant) for grant in explanation["lock"].get("holders", ())], waiters, parse_value(explanation["lock"]))


async def get_value(link: ClusterLink, path: str, is_wanted: WantedCheck) -> Value:
    return parse_value((await link.call({"getLock": {"path": path}}, is_wanted))["lockInfo"].get("lock", {}))


async def set_value(
    session: Session, path: str, data: bytes, conditions: SetValue, is_wanted: WantedCheck, is_wanted_here: WantedCheck | None = None
) -> int:
    """is_wanted_here only applies until the write is sent. Rerouting it after that could apply it twice."""
    body: SetValue = {**conditions, "path": path, "data": encode_bytes(data)}
    session.pending_writes += 1
    try:
        await session.wait_until_open(is_wanted_here or is_wanted)
        response = await session.send_sequenced(lambda header: {"setValue": {**body, "header": header}}, is_wanted, payload_size=len(data))
        return int(response["valueSet"].get("version", 0))
    finally:
        session.pending_writes -= 1
