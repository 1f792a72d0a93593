"""One watch for all participants that are entering the same barrier. With a watch each, n of them would handle n² events."""

from collections.abc import Iterable

from ._core import BackgroundCall, ClientCore
from ._errors import Closed, Error, Unavailable
from ._link import WantedCheck
from ._router import RouteTarget
from ._runtime import Latch
from ._watch import MergedWatch
from ._watch_stream import Event


class Round:
    """One opening of a barrier."""

    def __init__(self, tokens: Iterable[int]) -> None:
        self.tokens = frozenset(tokens)
        self.have_all_left = False
        self.watcher_done: dict[None, Latch] = {}  # setdefault picks the participant that watches the departures, without a mutex


_UNKNOWN_ROUND = Round(())  # a gap in the watch may have hidden the opening


class Arrival:
    """One participant's progress. The background thread sets the latches in order, or all at once after an error."""

    def __init__(self, core: ClientCore, path: str, count: int) -> None:
        self.listed, self.seen, self.decided = Latch(), Latch(), Latch()
        self.round: Round | None = None
        self.error: Error | None = None
        self.token = 0
        self.core, self._key = core, (core, path, count)
        self._watch: _ArrivalsWatch | None = None

    def start(self) -> None:
        self.core.post(self._join_watch)

    def set_token(self, token: int) -> None:
        self.core.post(lambda: self._watch.set_token(self, token) if self._watch else None)

    def close(self) -> None:
        """Ends any wait. It may be called again, and from any thread."""
        self.finish()
        self.core.post(lambda: self._watch.remove(self) if self._watch else None)

    def finish(self, error: Error | None = None) -> None:
        self.error = self.error or error
        for latch in self.listed, self.seen, self.decided:
            latch.set()

    def _join_watch(self) -> None:
        try:
            self._watch = _watches.get(self._key) or _ArrivalsWatch(*self._key)
            self._watch.add(self)
        except Closed as error:
            self.finish(error)


class _ArrivalsWatch(BackgroundCall[None]):
    """Tracks the round of every holder, because a participant may only learn its token after the barrier has opened."""

    def __init__(self, core: ClientCore, path: str, count: int) -> None:
        super().__init__(core, RouteTarget(core.router, path))
        self._path, self._count, self._key = path, count, (core, path, count)
        self._merged = MergedWatch(core, (path, False))
        self._is_listed = self._was_listed = False
        self._tokens: set[int] = set()
        self._waiting_tokens: set[int] = set()
        """The holders that have no round yet."""
        self._rounds_by_token: dict[int, Round] = {}
        self._arrivals: set[Arrival] = set()
        self._arrivals_by_token: dict[int, Arrival] = {}
        self.start(self._run)
        _watches[self._key] = self

    def add(self, arrival: Arrival) -> None:
        self._arrivals.add(arrival)
        self._report(arrival)

    def set_token(self, arrival: Arrival, token: int) -> None:
        arrival.token, self._arrivals_by_token[token] = token, arrival
        self._report(arrival)

    def remove(self, arrival: Arrival) -> None:
        self._arrivals.discard(arrival)
        self._arrivals_by_token.pop(arrival.token, None)
        if not self._arrivals:
            self._unsubscribe()

    def interrupt(self, detail: str, reason: str) -> None:
        super().interrupt(detail, reason)
        self.core.post(self._unsubscribe)

    def _unsubscribe(self) -> None:
        if _watches.get(self._key) is self:
            del _watches[self._key]
        self._merged.closed = True
        self._merged.unsubscribe()

    async def _run(self, _: WantedCheck) -> None:
        merged = self._merged
        error: Error = Closed("the client is closed", "closed")
        try:
            while not merged.closed and not self.core.closing:
                await merged.fill_buffer()
                while merged.events:
                    self._apply_event(merged.events.popleft())
        except Error as failure:
            error = failure
        self._unsubscribe()
        for arrival in self._arrivals:
            arrival.finish(error)

    def _apply_event(self, event: Event) -> None:
        track_holders(self._tokens, event)
        track_holders(self._waiting_tokens, event)
        match event.kind:
            case "reset":
                self._is_listed = False
            case "current":
                self._apply_listing()
            case "grant_ended":
                self._rounds_by_token.pop(event.token, None)
        if self._is_listed and self._waiting_tokens and len(self._tokens) >= self._count:
            self._start_round(Round(self._tokens))
        elif event.kind == "granted" and (arrival := self._arrivals_by_token.get(event.token)):
            self._report(arrival)

    def _apply_listing(self) -> None:
        self._rounds_by_token = {token: known for token, known in self._rounds_by_token.items() if token in self._tokens}
        self._waiting_tokens -= self._rounds_by_token.keys()
        if self._was_listed:  # a gap before a grant, as after a move, cannot hide its opening
            self._start_round(_UNKNOWN_ROUND)
        self._is_listed = self._was_listed = True
        for arrival in self._arrivals:
            self._report(arrival)

    def _start_round(self, new_round: Round) -> None:
        tokens, self._waiting_tokens = self._waiting_tokens, set()
        self._rounds_by_token.update(dict.fromkeys(tokens, new_round))
        for token in tokens:
            if arrival := self._arrivals_by_token.get(token):
                self._report(arrival)

    def _report(self, arrival: Arrival) -> None:
        known = self._rounds_by_token.get(arrival.token)
        if known is _UNKNOWN_ROUND:
            arrival.finish(Unavailable(f"{self._path}: cannot tell whether the barrier opened while disconnected", "history_gone"))
        elif known:
            arrival.round = known
            arrival.finish()
        elif arrival.token in self._tokens:
            arrival.seen.set()
        elif self._is_listed:
            arrival.listed.set()


_watches: dict[tuple[ClientCore, str, int], _ArrivalsWatch] = {}
"""Each entry is only used by its core's background thread."""


def track_holders(tokens: set[int], event: Event) -> None:
    match event.kind:
        case "reset":
            tokens.clear()
        case "listed":
            tokens.update(event.holders)
        case "granted":
            tokens.add(event.token)
        case "grant_ended":
            tokens.discard(event.token)
