"""Multiplexes all of a cluster's watches onto one stream. This runs in the background thread."""

import os
from collections import deque
from typing import NamedTuple

from ._clock import now
from ._errors import Error, Exhausted, Unavailable, error_from_code
from ._http import Json
from ._link import ClusterLink, ResponseStream
from ._loop import Condition, sleep
from ._reads import Value, parse_value
from ._routes import PathScope, RoutingTable
from ._session import parse_enum, parse_position

_CONFIRM_INTERVAL_MS = 3000  # longer than the idle time that triggers an epoch check
_STREAM_TIMEOUT = 6.0
_COALESCE_DELAY = 0.02
_MAX_WATCHES = 1024
_MAX_BUFFERED_EVENTS = 4096
_CODES_BY_END_REASON = {"invalid": "invalid_argument", "forbidden": "permission_denied", "quota": "resource_exhausted"}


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


def _parse_event(message: Json) -> Event:
    kind, reason = parse_enum(message, "kind"), parse_enum(message, "reason")
    return Event(kind, message.get("path", ""), int(message.get("token", 0)), parse_value(message), reason)


class Listing(NamedTuple):
    locks: list[Event]
    table: RoutingTable | None
    """Set if other clusters may have a part of the scope."""


class ClusterWatch:
    """A watch on one cluster. It detaches from the stream while its buffer is full, so it cannot block other watches."""

    def __init__(self, stream: WatchStream, scope: PathScope, changed: Condition) -> None:
        self.stream, self.scope, self._changed = stream, scope, changed
        self.listing: Listing | None = None
        self.events: deque[Event] = deque()
        self.resume_after, self.epoch = (0, 0), ""
        self.is_unconfirmed = False
        self.error: Error | None = None
        """Ends the watch. After Unavailable, a new one can start with a listing."""
        self._confirmed_at = 0.0

    def push_events(self, events: list[Event]) -> None:
        self.events.extend(events)
        if len(self.events) >= _MAX_BUFFERED_EVENTS:
            self.stream.remove(self)
        self._changed.notify()

    def report_confirmation(self, *, confirmed: bool) -> None:
        if confirmed and (self.is_unconfirmed or now() - self._confirmed_at > 1):  # sent on every reopen
            self._confirmed_at = now()
            self.push_events([Event("confirmed", self.scope[0])])
        elif not confirmed and not self.is_unconfirmed:
            self.push_events([Event("unconfirmed", self.scope[0])])
        self.is_unconfirmed = not confirmed

    def fail(self, error: Error) -> None:
        self.error = error
        self.stream.remove(self)
        self._changed.notify()


class _WatchTopic:
    """Identical watches that share a server watch, which resumes from the slowest one's position."""

    def __init__(self) -> None:
        self.watches: list[ClusterWatch] = []
        self._listed_by_path: dict[str, Event] = {}

    def build_request(self) -> Json:
        slowest = min(self.watches, key=lambda watch: watch.resume_after)
        (path, recursive), (index, ordinal) = slowest.scope, slowest.resume_after
        start: Json = {"afterPosition": {"index": index, "ordinal": ordinal}} if slowest.listing else {"withListing": True}
        return {"prefix": path, "exact": not recursive, **start}

    def add_page(self, page: Json, epoch: str) -> None:
        for lock in page.get("locks", ()):  # a lock with many holders has several records
            token = int(lock.get("holders", [{}])[0].get("token", 0))
            self._listed_by_path.setdefault(lock["path"], Event("listed", lock["path"], token, parse_value(lock)))
        if page.get("more"):
            return
        info = page["readInfo"]
        listing = Listing(list(self._listed_by_path.values()), RoutingTable(info["routes"]) if "routes" in info else None)
        for watch in self.watches.copy():
            watch.listing, watch.resume_after, watch.epoch = listing, parse_position(info), epoch
            watch.events.clear()  # only reports about the connection
            watch.push_events([])

    def add_events(self, batch: Json) -> None:
        events = [(parse_position(message), _parse_event(message)) for message in batch.get("events", ())]
        for watch in self.watches.copy():
            if unseen := [event for position, event in events if position > watch.resume_after]:
                watch.push_events(unseen)
            watch.resume_after = max(watch.resume_after, parse_position(batch, "throughPosition"))

    def handle_end(self, ended: Json) -> None:
        reason = ended.get("reason", "").removeprefix("REASON_").lower()
        for watch in self.watches.copy():
            resumable = reason == "too_slow" or (reason == "history_gone" and watch.resume_after >= parse_position(ended, "oldestPosition"))
            if not resumable:
                watch.fail(error_from_code(_CODES_BY_END_REASON.get(reason, ""), ended.get("detail", ""), reason))


class WatchStream:
    """A server stream has a fixed set of watches, so this reopens it when they change.

    It waits for the first confirmation before reopening. Otherwise, constant changes could starve
    listings and events.
    """

    def __init__(self, link: ClusterLink) -> None:
        self._link, self._id = link, os.urandom(16).hex()
        self._topics_by_watch: dict[ClusterWatch, _WatchTopic | None] = {}
        self._confirmed_stream: ResponseStream | None = None
        self._is_running = self._needs_reopen = False

    def add(self, watch: ClusterWatch) -> None:
        if watch in self._topics_by_watch:
            return
        self._topics_by_watch[watch] = None
        self._reopen()
        if not self._is_running:
            self._link.loop.spawn(self._run())

    def remove(self, watch: ClusterWatch) -> None:
        if topic := self._topics_by_watch.pop(watch, None):
            topic.watches.remove(watch)
            if not topic.watches:
                self._reopen()

    def _reopen(self) -> None:
        self._needs_reopen = True
        if self._confirmed_stream:
            self._confirmed_stream.close()

    def _is_reopening(self) -> bool:
        return self._needs_reopen and self._confirmed_stream is not None

    async def _run(self) -> None:
        self._is_running, failures = True, 0
        while self._topics_by_watch:
            await sleep(_COALESCE_DELAY)
            self._needs_reopen, self._confirmed_stream = False, None
            try:
                if topics := self._group_into_topics():
                    await self._read_stream(topics)
            except Unavailable:
                if self._is_reopening():
                    continue
                for watch in list(self._topics_by_watch):
                    watch.report_confirmation(confirmed=False)
                failures += 1
                await self._link.back_off(failures)
            except Error as error:
                for watch in list(self._topics_by_watch):
                    watch.fail(error)
        self._is_running = False

    def _group_into_topics(self) -> dict[int, _WatchTopic]:
        """Returns the topics by watch ID. New topics come last, so that a limit never rejects running watches."""
        topics: dict[object, _WatchTopic] = {}
        for watch in sorted(self._topics_by_watch, key=lambda watch: not watch.listing):
            key = watch.scope, not watch.listing
            if watch.listing and watch.epoch != self._link.epoch:
                watch.fail(Unavailable("the cluster was restored, which invalidates positions"))
            elif key not in topics and len(topics) == _MAX_WATCHES:
                watch.fail(Exhausted(f"a client can have at most {_MAX_WATCHES} different watches: use a recursive one", "quota"))
            else:
                topic = self._topics_by_watch[watch] = topics.setdefault(key, _WatchTopic())
                topic.watches.append(watch)
        return dict(enumerate(topics.values(), 1))

    async def _read_stream(self, topics: dict[int, _WatchTopic]) -> None:
        link, epoch = self._link, self._link.epoch
        requests = [{"watch": number, **topic.build_request()} for number, topic in topics.items()]
        request = {"watches": requests, "confirmIntervalMs": _CONFIRM_INTERVAL_MS, "streamId": self._id}
        stream = await link.open_stream("LockService/Watch", request, "", _STREAM_TIMEOUT)
        while topics and not self._is_reopening():
            frame = await stream.next()
            if epoch not in ("", link.epoch):
                break
            if "listing" in frame:
                topics[int(frame["watch"])].add_page(frame["listing"], link.epoch)
            elif "events" in frame:
                topics[int(frame["watch"])].add_events(frame["events"])
            elif "ended" in frame:
                topics.pop(int(frame["watch"])).handle_end(frame["ended"])
                self._reopen()
            elif "confirmed" in frame:
                self._confirmed_stream = stream
                for watch in [watch for topic in topics.values() for watch in topic.watches]:
                    watch.report_confirmation(confirmed=True)
            elif "unconfirmed" in frame:
                raise stream.fail(Unavailable(frame["unconfirmed"].get("detail", "")))
        stream.close()
