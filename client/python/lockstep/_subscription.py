"""Multiplexes all of a cluster's watches onto one stream. This runs in the background thread."""

from __future__ import annotations

import os
from collections import deque
from typing import NamedTuple

from ._clock import now
from ._errors import Error, Exhausted, Unavailable, error_for
from ._http import Json
from ._link import Link, Stream
from ._loop import Signal, sleep
from ._reads import Value, value_of
from ._routes import Scope, Table
from ._session import position, word

_CONFIRM_MS = 3000  # longer than the idle time that triggers an epoch check
_STREAM_TIMEOUT = 6.0
_COALESCE = 0.02
_MAX_WATCHES = 1024
_MAX_BUFFER = 4096
_REJECTIONS = {"invalid": "invalid_argument", "forbidden": "permission_denied", "quota": "resource_exhausted"}


class Event(NamedTuple):
    """A lock change event.

    `kind` is an event type from `lockstep watch`, such as "granted", "grant_ended", "value_set" or
    "value_cleared". A "reset" event is sent at the start and whenever events were missed. It is followed by a
    "listed" event for each lock in use, with the first holder's token, and then by "current".
    """

    kind: str
    path: str
    token: int = 0
    value: Value = Value(b"", 0, 0)
    reason: str = ""


def _event(message: Json) -> Event:
    return Event(word(message, "kind"), message.get("path", ""), int(message.get("token", 0)), value_of(message), word(message, "reason"))


class Listing(NamedTuple):
    locks: list[Event]
    table: Table | None
    """Set if other clusters may have a part of the scope."""


class Reader:
    """A watch on one cluster. It detaches from the stream while its buffer is full, so it cannot block other watches."""

    def __init__(self, stream: WatchStream, scope: Scope, changed: Signal) -> None:
        self.stream, self.scope, self._changed = stream, scope, changed
        self.listing: Listing | None = None
        self.events: deque[Event] = deque()
        self.after, self.epoch = (0, 0), ""
        self.unconfirmed = False
        self.error: Error | None = None
        """Ends the reader. After Unavailable, a new one can start with a listing."""
        self._confirmed_at = 0.0

    def put(self, events: list[Event]) -> None:
        self.events.extend(events)
        if len(self.events) >= _MAX_BUFFER:
            self.stream.remove(self)
        self._changed.notify()

    def report(self, *, confirmed: bool) -> None:
        if confirmed and (self.unconfirmed or now() - self._confirmed_at > 1):  # sent on every reopen
            self._confirmed_at = now()
            self.put([Event("confirmed", self.scope[0])])
        elif not confirmed and not self.unconfirmed:
            self.put([Event("unconfirmed", self.scope[0])])
        self.unconfirmed = not confirmed

    def fail(self, error: Error) -> None:
        self.error = error
        self.stream.remove(self)
        self._changed.notify()


class _Group:
    """Identical readers that share a server watch. The watch resumes from the slowest reader's position."""

    def __init__(self) -> None:
        self.readers: list[Reader] = []
        self._listed: dict[str, Event] = {}

    def request(self) -> Json:
        slowest = min(self.readers, key=lambda reader: reader.after)
        (path, recursive), (index, n) = slowest.scope, slowest.after
        start: Json = {"afterPosition": {"index": index, "ordinal": n}} if slowest.listing else {"withListing": True}
        return {"prefix": path, "exact": not recursive, **start}

    def add_page(self, page: Json, epoch: str) -> None:
        for lock in page.get("locks", ()):  # a lock with many holders has several records
            token = int(lock.get("holders", [{}])[0].get("token", 0))
            self._listed.setdefault(lock["path"], Event("listed", lock["path"], token, value_of(lock)))
        if page.get("more"):
            return
        info = page["readInfo"]
        listing = Listing(list(self._listed.values()), Table(info["routes"]) if "routes" in info else None)
        for reader in self.readers.copy():
            reader.listing, reader.after, reader.epoch = listing, position(info), epoch
            reader.events.clear()  # only reports about the connection
            reader.put([])

    def add_events(self, batch: Json) -> None:
        events = [(position(message), _event(message)) for message in batch.get("events", ())]
        for reader in self.readers.copy():
            if unseen := [event for at, event in events if at > reader.after]:
                reader.put(unseen)
            reader.after = max(reader.after, position(batch, "throughPosition"))

    def end(self, ended: Json) -> None:
        reason = ended.get("reason", "").removeprefix("REASON_").lower()
        for reader in self.readers.copy():
            resumable = reason == "too_slow" or (reason == "history_gone" and reader.after >= position(ended, "oldestPosition"))
            if not resumable:
                reader.fail(error_for(_REJECTIONS.get(reason, ""), ended.get("detail", ""), reason))


class WatchStream:
    """A server stream has a fixed set of watches, so this reopens it when the readers change.

    It waits for the first confirmation before reopening. Otherwise, constant changes could starve
    listings and events.
    """

    def __init__(self, link: Link) -> None:
        self._link, self._id = link, os.urandom(16).hex()
        self._readers: dict[Reader, _Group | None] = {}
        self._confirmed_stream: Stream | None = None
        self._running = self._outdated = False

    def add(self, reader: Reader) -> None:
        if reader in self._readers:
            return
        self._readers[reader] = None
        self._reopen()
        if not self._running:
            self._link.loop.spawn(self._run())

    def remove(self, reader: Reader) -> None:
        if group := self._readers.pop(reader, None):
            group.readers.remove(reader)
            if not group.readers:
                self._reopen()

    def _reopen(self) -> None:
        self._outdated = True
        if self._confirmed_stream:
            self._confirmed_stream.close()

    def _is_reopening(self) -> bool:
        return self._outdated and self._confirmed_stream is not None

    async def _run(self) -> None:
        self._running, failures = True, 0
        while self._readers:
            await sleep(_COALESCE)
            self._outdated, self._confirmed_stream = False, None
            try:
                if groups := self._regroup():
                    await self._read(groups)
            except Unavailable:
                if self._is_reopening():
                    continue
                for reader in list(self._readers):
                    reader.report(confirmed=False)
                failures += 1
                await self._link.back_off(failures)
            except Error as error:
                for reader in list(self._readers):
                    reader.fail(error)
        self._running = False

    def _regroup(self) -> dict[int, _Group]:
        """Returns the groups by watch ID. New groups come last, so that a limit never rejects running watches."""
        groups: dict[object, _Group] = {}
        for reader in sorted(self._readers, key=lambda reader: not reader.listing):
            key = reader.scope, not reader.listing
            if reader.listing and reader.epoch != self._link.epoch:
                reader.fail(Unavailable("the cluster was restored, which invalidates positions"))
            elif key not in groups and len(groups) == _MAX_WATCHES:
                reader.fail(Exhausted(f"a client can have at most {_MAX_WATCHES} different watches: use a recursive one", "quota"))
            else:
                group = self._readers[reader] = groups.setdefault(key, _Group())
                group.readers.append(reader)
        return dict(enumerate(groups.values(), 1))

    async def _read(self, groups: dict[int, _Group]) -> None:
        link, epoch = self._link, self._link.epoch
        watches = [{"watch": number, **group.request()} for number, group in groups.items()]
        request = {"watches": watches, "confirmIntervalMs": _CONFIRM_MS, "streamId": self._id}
        stream = await link.stream("LockService/Watch", request, "", _STREAM_TIMEOUT)
        while groups and not self._is_reopening():
            frame = await stream.next()
            if epoch not in ("", link.epoch):
                break
            if "listing" in frame:
                groups[int(frame["watch"])].add_page(frame["listing"], link.epoch)
            elif "events" in frame:
                groups[int(frame["watch"])].add_events(frame["events"])
            elif "ended" in frame:
                groups.pop(int(frame["watch"])).end(frame["ended"])
                self._reopen()
            elif "confirmed" in frame:
                self._confirmed_stream = stream
                for reader in [reader for group in groups.values() for reader in group.readers]:
                    reader.report(confirmed=True)
            elif "unconfirmed" in frame:
                raise stream.fail(Unavailable(frame["unconfirmed"].get("detail", "")))
        stream.close()
