"""Follows the changes of locks, through changes of the node."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable
from typing import Generic, NamedTuple, TypeVar

from ._call import Call
from ._core import Core
from ._errors import Closed, Unavailable, error_for
from ._http import Json
from ._link import Stream
from ._reads import Value, value_of
from ._session import word

T = TypeVar("T")

_REOPEN_AFTER = 30.0  # an idle watch is as silent as a dead connection
_REFUSALS = {"REASON_INVALID": "invalid_argument", "REASON_FORBIDDEN": "permission_denied", "REASON_QUOTA": "resource_exhausted"}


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


class _Next(Call[None]):
    def deadline(self) -> float:
        return math.inf


class _Source:
    """The background's part. It reads only when the program asks for more, so a slow program uses no memory."""

    def __init__(self, core: Core, path: str, recursive: bool) -> None:
        self._link, self._path = core.link, path
        self._request: Json = {"prefix": path, "exact": not recursive}
        self._after: Json | None = None
        self._started: Json = {}
        self._epoch = ""
        self._listing: list[Event] = []
        self._stream: Stream | None = None
        self.closed = False
        self.events: deque[Event] = deque()

    def disconnect(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream, self._listing = None, []

    async def fill(self) -> None:
        tries = 0
        while not self.events and not self.closed:
            try:
                if self._epoch != self._link.epoch:  # positions mean nothing after a restore
                    self._epoch = self._link.epoch
                    self._after = None
                    self.disconnect()
                start = {**self._request, "after": self._after, "withListing": self._after is None}
                self._stream = self._stream or await self._link.stream("LockService/Watch", start, "", _REOPEN_AFTER)
                frame = {} if self.closed else await self._stream.next()
                self._epoch = self._epoch or self._link.epoch
                if self._epoch == self._link.epoch:
                    self._apply(frame)
            except Unavailable:
                self.disconnect()
                tries += 1
                await self._link.back_off(tries)
        if self.closed:
            self.disconnect()

    def _apply(self, frame: Json) -> None:
        for lock in frame.get("listing", {}).get("locks", ()):
            if not self._listing or self._listing[-1].path != lock["path"]:
                self._listing.append(Event("listed", lock["path"], int(lock.get("holders", [{}])[0].get("token", 0)), value_of(lock)))
        if "started" in frame:
            self._started = frame["started"].get("position", {})
        if "listing" in frame and not frame["listing"].get("more"):
            self._after = self._started
            self.events.extend([Event("reset", self._path), *self._listing, Event("current", self._path)])
        if "events" in frame:
            self._after = frame["events"].get("through", self._after)
            for event in frame["events"].get("events", ()):
                path, token = event.get("path", ""), int(event.get("token", 0))
                self.events.append(Event(word(event, "kind"), path, token, value_of(event), word(event, "reason")))
        if "ended" in frame:
            reason = frame["ended"].get("reason", "")
            self.disconnect()
            if reason == "REASON_HISTORY_GONE":
                self._after = None
            raise error_for(_REFUSALS.get(reason, ""), frame["ended"].get("detail", ""), reason[len("REASON_") :].lower())


class Watch(Generic[T]):
    """An iterator for `for` and `async for`, and a context manager. It waits through outages, and has one reader at a time."""

    def __init__(self, client: object, core: Core, path: str, recursive: bool, select: Callable[[Event], Iterable[T]]) -> None:
        self._client, self._core, self._select = client, core, select
        self._source = _Source(core, path, recursive)
        self._pending = self._fetch()

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._source.closed = True
        if not self._core.inherited():
            self._core.loop.call(self._source.disconnect)

    __del__ = close

    def __enter__(self) -> Watch[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    __iter__ = __aiter__ = __enter__

    def __next__(self) -> T:
        while not self._source.closed:
            self._next().wait()
            for item in self._take():
                return item
        raise StopIteration

    async def __anext__(self) -> T:
        while not self._source.closed:
            await self._next().wait_async()
            for item in self._take():
                return item
        raise StopAsyncIteration

    def _fetch(self) -> Call[None]:
        source = self._source
        return _Next(self._core).start(lambda _: source.fill())

    def _next(self) -> Call[None]:
        if self._core.inherited():
            raise Closed("the watch belongs to the parent process: begin a new one", "forked")
        if self._pending.done.is_set and not self._pending.error and not self._source.events:
            self._pending = self._fetch()
        return self._pending

    def _take(self) -> Iterable[T]:
        return self._select(self._source.events.popleft()) if self._source.events else ()
