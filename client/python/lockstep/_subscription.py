"""Follows the changes of locks, through changes of the node. Equal watches share a stream. All this runs in the background thread."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from ._errors import Error, Unavailable, error_for
from ._http import Json
from ._link import Link, Stream
from ._loop import Signal
from ._reads import Value, value_of
from ._routes import Scope, Table
from ._session import word

_CONFIRM_MS = 3000  # the link checks the epoch after a shorter silence
_REOPEN_AFTER = 6.0
_MAX_BUFFER = 4096
_REJECTIONS = {"REASON_INVALID": "invalid_argument", "REASON_FORBIDDEN": "permission_denied", "REASON_QUOTA": "resource_exhausted"}

Position = tuple[int, int]


class Event(NamedTuple):
    """A change of a lock.

    `kind` is a word of `lockstep watch`, such as "granted", "grant_ended", "value_set" or "value_cleared". The kind "reset" comes first,
    and again if events were missed. It is followed by "listed" for each lock in use, with the token of its first holder, and "current".
    """

    kind: str
    path: str
    token: int = 0
    value: Value = Value(b"", 0, 0)
    reason: str = ""


def _position(message: Json) -> Position:
    return int(message.get("index", 0)), int(message.get("n", 0))


def _event(message: Json) -> Event:
    return Event(word(message, "kind"), message.get("path", ""), int(message.get("token", 0)), value_of(message), word(message, "reason"))


class Listing(NamedTuple):
    locks: list[Event]
    table: Table | None
    """Set if other clusters may have a part of the scope."""


class Reader:
    """One watch at one cluster. With a full buffer it leaves its subscription, so a slow program delays nobody."""

    def __init__(self, topics: Topics, scope: Scope, changed: Signal) -> None:
        self._topics, self.scope = topics, scope
        self.events: deque[Event] = deque()
        self.listing: Listing | None = None
        """It comes before the events."""
        self.changed = changed
        self.subscription: _Subscription | None = None
        self.after: Position | None = None
        """It has had all events up to here, in `epoch`. None asks for a listing."""
        self.epoch = ""
        self.error: Error | None = None

    def resume(self) -> None:
        while not self.subscription and not self.listing:
            self._topics.subscribe(self)

    def leave(self) -> None:
        subscription, self.subscription = self.subscription, None
        if subscription:
            subscription.remove(self)
        self.changed.notify()

    def put(self, events: list[Event]) -> None:
        self.events.extend(events)
        if len(self.events) >= _MAX_BUFFER:
            self.leave()
        self.changed.notify()


class Topics:
    """Keeps one subscription for each scope. A second one exists only while it fetches a listing."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self._running: dict[Scope, _Subscription] = {}
        self._listing: dict[Scope, list[_Subscription]] = {}  # the first has begun, and the second waits for it

    def subscribe(self, reader: Reader) -> None:
        if reader.after and reader.epoch == self.link.epoch:
            own = _Subscription(self, reader.scope, reader.after)
            own.add(reader)
            self.merge(own)
            own.start()
            return
        # A listing that has begun may lack what the program has written since.
        line = self._listing.setdefault(reader.scope, [])
        if len(line) < 2:
            line.append(_Subscription(self, reader.scope, None))
        line[-1].add(reader)
        line[0].start()

    def merge(self, new: _Subscription) -> None:
        """Of two subscriptions, the one that is behind can serve the readers of both."""
        kept, dropped = new, self._running.get(new.scope)
        if dropped and dropped.epoch == new.epoch:
            kept, dropped = sorted((dropped, new), key=lambda one: one.after or ())
        self._running[new.scope] = kept
        for reader in list(dropped.readers) if dropped else ():
            reader.leave()
            if reader.epoch == kept.epoch:
                kept.add(reader)
        self._list_next(new)

    def forget(self, ended: _Subscription) -> None:
        if self._running.get(ended.scope) is ended:
            del self._running[ended.scope]
        self._list_next(ended)

    def _list_next(self, done: _Subscription) -> None:
        line = [one for one in self._listing.pop(done.scope, ()) if one is not done]
        if line:
            self._listing[done.scope] = line
            line[0].start()


class _Subscription:
    """One stream, which ends with its last reader. The readers are at its position or beyond, and skip the events that they know."""

    def __init__(self, topics: Topics, scope: Scope, after: Position | None) -> None:
        self._topics, self._link = topics, topics.link
        self.scope, self.after, self.epoch = scope, after, topics.link.epoch
        self.readers: set[Reader] = set()
        self._stream: Stream | None = None
        self._listed: list[Event] = []
        self._started = self._unconfirmed = False

    def add(self, reader: Reader) -> None:
        self.readers.add(reader)
        reader.subscription = self

    def remove(self, reader: Reader) -> None:
        self.readers.remove(reader)
        if not self.readers:
            self._disconnect()
            self._topics.forget(self)

    def start(self) -> None:
        if not self._started:
            self._started = True
            self._link.loop.call(lambda: self._link.loop.spawn(self._run()))

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream, self._listed = None, []

    async def _run(self) -> None:
        tries = 0
        while self.readers:
            try:
                await self._read()
            except Unavailable:
                self._disconnect()
                self._report(confirmed=False)
                tries += 1
                await self._link.back_off(tries)
            except Error as error:
                for reader in list(self.readers):
                    reader.error = error
                    reader.leave()
        self._disconnect()

    async def _read(self) -> None:
        if not self._stream:
            where: Json = {"after": {"index": self.after[0], "n": self.after[1]}} if self.after else {"withListing": True}
            start = {"prefix": self.scope[0], "exact": not self.scope[1], "confirmMs": _CONFIRM_MS, **where}
            self._stream = await self._link.stream("LockService/Watch", start, "", _REOPEN_AFTER)
            return
        stream = self._stream
        frame = await stream.next()
        if self.after and self.epoch != self._link.epoch:  # positions mean nothing after a restore
            for reader in list(self.readers):
                reader.leave()
        elif "listing" in frame:
            self._list(frame["listing"])
        elif "events" in frame:
            self._distribute(frame["events"])
        elif "confirmed" in frame:
            self._report(confirmed=True)
        elif "unconfirmed" in frame:
            raise stream.fail(Unavailable(frame["unconfirmed"].get("detail", "")))
        elif "ended" in frame:
            self._end(frame["ended"])

    def _report(self, *, confirmed: bool) -> None:
        if confirmed or not self._unconfirmed:
            for reader in list(self.readers):
                reader.put([Event("confirmed" if confirmed else "unconfirmed", self.scope[0])])
        self._unconfirmed = not confirmed

    def _list(self, page: Json) -> None:
        for lock in page.get("locks", ()):
            if not self._listed or self._listed[-1].path != lock["path"]:
                self._listed.append(Event("listed", lock["path"], int(lock.get("holders", [{}])[0].get("token", 0)), value_of(lock)))
        if page.get("more"):
            return
        self.after, self.epoch = _position(page["info"].get("position", {})), self._link.epoch
        listing = Listing(self._listed, Table(page["info"]["routes"]) if "routes" in page["info"] else None)
        self._listed = []
        for reader in list(self.readers):
            reader.after, reader.epoch = self.after, self.epoch
            reader.listing = listing
            reader.events.clear()  # only reports about the connection
            reader.changed.notify()
        if self.readers:
            self._topics.merge(self)

    def _distribute(self, batch: Json) -> None:
        events = {_position(one["position"]): _event(one) for one in batch.get("events", ())}
        self.after = _position(batch["through"])
        for reader in list(self.readers):
            known = reader.after or (0, 0)
            reader.after = max(known, self.after)
            reader.put([event for at, event in events.items() if at > known])

    def _end(self, ended: Json) -> None:
        reason = ended.get("reason", "")
        if reason != "REASON_HISTORY_GONE":
            raise error_for(_REJECTIONS.get(reason, ""), ended.get("detail", ""), reason[len("REASON_") :].lower())
        for reader in list(self.readers):
            if reader.after and reader.after < _position(ended["oldest"]):
                reader.after = None
            reader.leave()
