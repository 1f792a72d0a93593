"""Multiplexes all of a cluster's watches onto one stream. This runs in the background thread."""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from ._clock import now
from ._errors import Error, Unavailable, error_from_code
from ._frames import LogPosition, error_from_problem, parse_enum, parse_position
from ._link import ClusterLink
from ._loop import Condition
from ._reads import Value, parse_value
from ._routes import PathScope, RoutingTable
from ._websocket import TICK_INTERVAL, ClosedByClient, WebSocket

if TYPE_CHECKING:
    from . import _messages
    from ._messages import LockList, Problem, StartWatch, WatchEnded, WatchEvents, WatchFrame, WatchRequest

_CONFIRM_INTERVAL = 3.0  # confirmations also keep proxies from closing the socket
_STREAM_TIMEOUT = 6.0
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
    holders: tuple[int, ...] = ()
    """For "listed", the tokens of all holders."""


def _parse_event(message: _messages.Event) -> Event:
    kind, reason = parse_enum(message.get("kind")), parse_enum(message.get("reason"))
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
        self.resume_after: LogPosition = (0, 0)
        self.epoch = ""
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
        if confirmed and (self.is_unconfirmed or now() - self._confirmed_at > 1):  # sent on every reconnect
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
    """Identical watches that share a server watch. Each has received at least the events up to `position`."""

    def __init__(self, number: int, scope: PathScope, position: LogPosition | None) -> None:
        self.number, self.scope = number, scope
        self.needs_listing, self.position = position is None, position or (0, 0)
        self.watches: dict[ClusterWatch, None] = {}
        self._listed_by_path: dict[str, tuple[Value, list[int]]] = {}

    def build_request(self) -> StartWatch:
        (path, recursive), (index, ordinal) = self.scope, self.position
        request: StartWatch = {"watch": self.number, "prefix": path, "exact": not recursive}
        if self.needs_listing:
            request["withListing"] = True
        else:
            request["afterPosition"] = {"index": index, "ordinal": ordinal}
        return request

    def add_page(self, page: LockList, epoch: str) -> None:
        for lock in page.get("locks", ()):  # a lock with many holders has several records
            _, tokens = self._listed_by_path.setdefault(lock["path"], (parse_value(lock), []))
            tokens += (int(holder.get("token", 0)) for holder in lock.get("holders", ()))
        if page.get("more"):
            return
        info = page["readInfo"]
        locks = [
            Event("listed", path, tokens[0] if tokens else 0, value, holders=tuple(tokens))
            for path, (value, tokens) in self._listed_by_path.items()
        ]
        listing = Listing(locks, RoutingTable(info["routes"]) if "routes" in info else None)
        self.needs_listing, self.position, self._listed_by_path = False, parse_position(info.get("position")), {}
        for watch in list(self.watches):
            watch.listing, watch.resume_after, watch.epoch = listing, self.position, epoch
            watch.events.clear()  # only reports about the connection
            watch.push_events([])

    def add_events(self, batch: WatchEvents) -> None:
        events = [(parse_position(message.get("position")), _parse_event(message)) for message in batch.get("events", ())]
        self.position = max(self.position, parse_position(batch.get("throughPosition")))
        for watch in list(self.watches):
            if unseen := [event for position, event in events if position > watch.resume_after]:
                watch.push_events(unseen)
            watch.resume_after = max(watch.resume_after, self.position)


class _WatchSocket(WebSocket["WatchRequest", "WatchFrame"]):
    path = "/lockstep.v1.Stream/Watches"
    on_frame: Callable[[WatchFrame], None]
    is_confirming = False

    def handle_frames(self, frames: list[WatchFrame]) -> None:
        for frame in frames:
            if not self.error:
                self.on_frame(frame)

    def handle_unsendable(self, frame: WatchRequest, problem: Problem) -> None:
        self.on_frame({"watch": frame["start"]["watch"], "ended": {"reason": "REASON_INVALID", "detail": problem["detail"]}})

    def is_response_due(self) -> bool:
        return self.is_confirming


class WatchStream:
    """Starts and stops server watches as the client's watches change, and resumes them after a reconnect.

    A watch that cannot join a running topic, because it needs a listing or older events, starts another one.
    The two are merged as soon as that has started.
    """

    def __init__(self, link: ClusterLink) -> None:
        self._link = link
        self._topics_by_watch: dict[ClusterWatch, _WatchTopic | None] = {}
        self._is_running = False
        self._failure_count = 0
        self._changed = Condition()
        self._socket: _WatchSocket | None = None
        self._reset()

    def _reset(self) -> None:
        """Forgets everything that belongs to one socket."""
        self._epoch, self._last_number, self._next_confirm_at = "", 0, 0.0
        self._topics: dict[int, _WatchTopic] = {}
        self._running: dict[PathScope, _WatchTopic] = {}
        self._starting: dict[PathScope, _WatchTopic] = {}
        self._topics_by_watch = dict.fromkeys(self._topics_by_watch)
        self._unstarted = dict.fromkeys(self._topics_by_watch)
        self._postponed: list[ClusterWatch] = []
        """Watches that are started again with the next periodic confirmation."""
        self._never_confirmed: list[ClusterWatch] = []
        self._confirming: list[ClusterWatch] = []
        self._confirming_through = 0
        """The last topic that the pending confirmation covers. A watch that has moved to a later one may still be behind."""

    def add(self, watch: ClusterWatch) -> None:
        if watch in self._topics_by_watch:
            return
        self._topics_by_watch[watch] = self._unstarted[watch] = None
        self._changed.notify()
        if not self._is_running:
            self._is_running = self._link.is_watching = True
            self._link.loop.spawn(self._run())

    def remove(self, watch: ClusterWatch) -> None:
        self._unstarted.pop(watch, None)
        if topic := self._topics_by_watch.pop(watch, None):
            del topic.watches[watch]
            if not topic.watches:
                self._stop_topic(topic)

    async def _run(self) -> None:
        while self._topics_by_watch:
            try:
                await self._serve(await self._link.open_socket(_WatchSocket))
            except Unavailable:
                self._report_unconfirmed()
                self._failure_count += 1
                await self._link.back_off(self._failure_count)
            except Error as error:
                for watch in list(self._topics_by_watch):
                    watch.fail(error)
        self._is_running = self._link.is_watching = False

    async def _serve(self, socket: _WatchSocket) -> None:
        """Returns when no watches are left, or raises an Error when the socket is closed."""
        self._reset()
        self._socket, socket.on_frame, socket.timeout = socket, self._apply_frame, _STREAM_TIMEOUT
        socket.on_silence = lambda _: None  # a listing can be slow
        socket.changed = self._changed
        while not socket.error:
            if not self._topics_by_watch and now() >= self._next_confirm_at:
                socket.close(ClosedByClient("no watches are left"))
                return
            if socket.welcome:
                self._epoch = f"{socket.welcome.get('clusterId')}/{socket.welcome.get('epoch')}"
                self._start_watches(socket)
                self._confirm_if_due(socket)
            with suppress(Error):
                await self._link.connect()  # its keepalives detect an unresponsive node
            await self._changed.wait(TICK_INTERVAL)
        raise self._link.classify_close(socket)

    def _start_watches(self, socket: _WatchSocket) -> None:
        groups: dict[PathScope, list[ClusterWatch]] = {}
        for watch in sorted(self._unstarted, key=lambda watch: not watch.listing):  # so that a limit never rejects running watches
            if watch.listing and watch.epoch != self._epoch:
                watch.fail(Unavailable("the cluster was restored, which invalidates positions"))
            elif watch.scope not in self._starting:
                groups.setdefault(watch.scope, []).append(watch)
        for scope, watches in groups.items():
            resuming = [watch for watch in watches if watch.listing]
            self._last_number += 1
            topic = _WatchTopic(self._last_number, scope, min((watch.resume_after for watch in resuming), default=None))
            self._topics[topic.number] = self._starting[scope] = topic
            for watch in resuming or watches:
                del self._unstarted[watch]
                self._topics_by_watch[watch], topic.watches[watch] = topic, None
                self._never_confirmed.append(watch)
            socket.send({"start": topic.build_request()})

    def _confirm_if_due(self, socket: _WatchSocket) -> None:
        is_periodic = now() >= self._next_confirm_at
        if socket.is_confirming or not (is_periodic or self._never_confirmed):
            return
        self._confirming, self._never_confirmed = self._never_confirmed, []
        if is_periodic:
            self._confirming = [watch for watch, topic in self._topics_by_watch.items() if topic]
            self._unstarted.update((watch, None) for watch in self._postponed if self._topics_by_watch.get(watch, True) is None)
            self._postponed, self._next_confirm_at = [], now() + _CONFIRM_INTERVAL
        socket.is_confirming, self._confirming_through = True, self._last_number
        socket.send({"confirm": {}})

    def _report_unconfirmed(self) -> None:
        for watch in list(self._topics_by_watch):
            watch.report_confirmation(confirmed=False)

    def _apply_frame(self, frame: WatchFrame) -> None:
        if "confirmed" in frame or "unconfirmed" in frame:
            self._apply_confirmation(frame.get("unconfirmed"))
        elif not (topic := self._topics.get(int(frame.get("watch", 0)))):
            return
        elif "events" in frame:
            topic.add_events(frame["events"])
        elif "ended" in frame:
            self._end_topic(topic, frame["ended"])
        else:
            if "listing" in frame:
                topic.add_page(frame["listing"], self._epoch)
            if not topic.needs_listing and self._starting.get(topic.scope) is topic:
                self._merge_topic(topic)

    def _apply_confirmation(self, problem: Problem | None) -> None:
        assert self._socket
        self._socket.is_confirming = False
        self._changed.notify()
        if problem is None:
            self._failure_count, self._link.has_served = 0, True
            for watch in self._confirming:
                if (topic := self._topics_by_watch.get(watch)) and topic.number <= self._confirming_through and watch.listing:
                    watch.report_confirmation(confirmed=True)
        elif (error := error_from_problem(problem)).reason == "busy":
            self._report_unconfirmed()
        else:  # another node may be up to date
            self._socket.close(Unavailable(str(error), error.reason))

    def _merge_topic(self, started: _WatchTopic) -> None:
        """Keeps the topic that is further behind, because its future events include everything that the other's watches need."""
        del self._starting[started.scope]
        self._changed.notify()
        running = self._running.setdefault(started.scope, started)
        if running is started:
            return
        kept, stopped = (running, started) if running.position <= started.position else (started, running)
        self._stop_topic(stopped)
        self._running[kept.scope] = kept
        for watch in stopped.watches:
            self._topics_by_watch[watch], kept.watches[watch] = kept, None

    def _stop_topic(self, topic: _WatchTopic) -> None:
        self._forget_topic(topic)
        if self._socket and not self._socket.error:
            self._socket.send({"stop": {"watch": topic.number}})

    def _forget_topic(self, topic: _WatchTopic) -> None:
        del self._topics[topic.number]
        for topics in self._running, self._starting:
            if topics.get(topic.scope) is topic:
                del topics[topic.scope]
        self._changed.notify()

    def _end_topic(self, topic: _WatchTopic, ended: WatchEnded) -> None:
        self._forget_topic(topic)
        reason, oldest = ended.get("reason", "").removeprefix("REASON_").lower(), parse_position(ended.get("oldestPosition"))
        for watch in topic.watches:
            self._topics_by_watch[watch] = None
            if reason == "too_slow" or (reason == "history_gone" and watch.resume_after >= oldest and watch.resume_after > topic.position):
                self._unstarted[watch] = None
            elif reason == "quota" and watch.listing:  # the node may still be counting the watches of the previous socket
                self._postponed.append(watch)
                watch.report_confirmation(confirmed=False)
            else:
                watch.fail(error_from_code(_CODES_BY_END_REASON.get(reason, ""), ended.get("detail", ""), reason))
