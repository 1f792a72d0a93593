"""Manages a session's heartbeats, sequenced requests and grants. See docs/internals/protocol.md."""

from __future__ import annotations

import base64
import logging
import math
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from ._clock import HOLD_FACTOR, Span, now
from ._errors import ConfigError, Denied, Error, Rejected, Unavailable, copy_error, error_for
from ._holding import Holding
from ._http import Json
from ._link import CONNECTIONS, RPC_TIMEOUT, Link, Stream, Wanted
from ._loop import Semaphore, Signal, sleep
from ._terms import Terms

_WINDOW = 64
_GRACE = 0.05  # fraction of the TTL; 1% clock drift requires at least 2%
_KEEPALIVE_MS = 500
_MAX_HEARTBEAT_INTERVAL = 10.0
_TICK = 0.25  # timers don't account for system suspend
_GONE = ("session_unknown", "session_expired", "wrong_credential")
_WAIT_ENDS = {
    "wait_timed_out": ("aborted", "timed out waiting for the lock", "timed_out"),
    "deadlock": ("aborted", "deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
    "wounded": ("aborted", "an older request needs the lock first: release your locks, then try again", "deadlock"),
    "forbidden": ("permission_denied", "permission denied: access was removed or revoked while waiting", "forbidden"),
    "moved": ("unavailable", "the lock is moving to another cluster", "moving"),  # the retry is redirected to the new owner
}


def position(message: Json, field: str = "position") -> tuple[int, int]:
    at = message.get(field, {})
    return int(at.get("index", 0)), int(at.get("ordinal", 0))


def word(message: Json, field: str) -> str:
    """Turns END_REASON_HOLD_EXPIRED into hold_expired."""
    return str(message.get(field, "")).split("_", 2)[-1].lower()


class Session:
    """Other threads may read `validity` and `heard_at`."""

    def __init__(self, link: Link, ttl: float, label: str, host: str) -> None:
        self.link, self.ttl = link, ttl
        self.validity = Span()
        self.heard_at = -math.inf
        self.over = False
        self._holdings: dict[Holding, None] = {}  # ordered, so that retries preserve call order
        self.writing = 0
        self._rejection: Error | None = None
        self._header = ""
        self._changed, self._ended = Signal(), Signal()
        self._stream: Stream | None = None
        self._position = (0, 0)
        self._heartbeat: tuple[tuple[int, int], Span] | None = None  # acknowledged, but ahead of the events
        self._sequence = 0
        self._unanswered: dict[int, None] = {}
        self._turns = {urgent: Semaphore(CONNECTIONS) for urgent in (False, True)}
        self._asking: dict[int, Holding] = {}  # by sequence number
        self._grants: dict[int, Holding] = {}  # by token
        link.loop.spawn(self._run(label, host))

    def is_stale(self) -> bool:
        """Reports whether the session is unused and may have expired, in an outage or a process pause."""
        return not (self.over or self.validity.left() or self.writing or any(holding.users for holding in self._holdings))

    async def until_open(self, wanted: Wanted) -> None:
        """Waits until the session is open or has terminated. Raises Unavailable if the caller gives up."""
        while not self.over and not self._header:
            if not wanted():
                raise Unavailable(self.link.describe())
            await self._changed.wait(_TICK)

    async def send(self, method: str, body: Json, wanted: Wanted = lambda: True, *, urgent: bool = False) -> Json:
        """Sends a request with at-most-once semantics. Urgent requests, such as releases, skip the queue.

        Raises Unavailable if the session terminates or the caller gives up. A later request then cancels this one.
        """
        async with self._numbered(wanted, urgent=urgent) as header:
            return await self.call(method, {**body, "header": header}, wanted)

    @asynccontextmanager
    async def _numbered(self, wanted: Wanted, *, urgent: bool) -> AsyncIterator[Json]:
        """Waits until a request may be sent, and yields its header."""
        async with self._turns[urgent]:
            while not self.over and (not self._header or self._sequence - self._acknowledged() >= _WINDOW):
                await self._changed.wait()
            if self._rejection:
                raise copy_error(self._rejection)
            if self.over or not wanted():
                raise Unavailable("the session has ended" if self.over else self.link.describe())
            sequence = self._sequence = self._sequence + 1
            self._unanswered[sequence] = None
            index, n = self._position
            try:
                yield {"sequence": sequence, "ackedThrough": self._acknowledged(), "eventsSeenThrough": {"index": index, "ordinal": n}}
            finally:
                self._answered(sequence)

    async def call(self, method: str, request: Json, wanted: Wanted, headers: str = "") -> Json:
        try:
            return await self.link.call(method, request, lambda: not self.over and wanted(), self._header + headers)
        except Rejected as error:
            if error.reason not in _GONE:
                raise
            self._expire()
            raise Unavailable("the session has ended") from None

    async def insist(self, method: str, body: Json) -> Json:
        """Sends an urgent request, retrying even after authentication errors. The request must be idempotent."""
        while True:
            with suppress(ConfigError, Denied):
                return await self.send(method, body, urgent=True)
            await self._ended.wait(1)

    def acquire(self, terms: Terms, owner: int, wait_until: float, margin: float) -> Holding:
        """Starts a lock request. The caller must pass the result to `free`, whatever its outcome."""
        holding = Holding(terms, owner, margin, lambda: self.validity.left())
        self._holdings[holding] = None

        async def run() -> None:
            try:
                async with self._numbered(lambda: not holding.settled, urgent=False) as header:
                    await self._ask(holding, {**_request(terms, wait_until), "owner": owner, "header": header}, header["sequence"])
            except Error as error:
                self._settle(holding, None if isinstance(error, Unavailable) else error)

        self.link.loop.spawn(run())
        return holding

    async def _ask(self, holding: Holding, request: Json, sequence: int) -> None:
        """Retries a lock request until its outcome is known, so that no grant is left behind."""
        self._asking[sequence], holding.sequence, holding.sent = holding, sequence, Span()
        while sequence in self._unanswered:
            try:
                await self.call("LockService/Acquire", request, lambda: sequence in self._unanswered, holding.terms.trace_header)
                while sequence in self._unanswered:  # successes are applied in event stream order
                    await self._changed.wait()
            except Error as error:
                if sequence not in self._unanswered:
                    break
                if not isinstance(error, ConfigError) and error.reason != "unauthenticated":
                    raise
                holding.reject(error)  # an earlier attempt may still have succeeded
                await self._ended.wait(1)

    async def free(self, holding: Holding) -> bool:
        """Withdraws a request or releases its grants, and returns whether the grants were all still held."""
        intact = True
        if not holding.sequence:  # it was never sent
            holding.settle(None)
        with suppress(Unavailable):  # the session has terminated
            while not holding.settled and not holding.queued:
                await holding.changed.wait()
            if not holding.settled:
                with suppress(Rejected):  # no longer waiting; the event stream has the outcome
                    answer = await self.insist("LockService/Cancel", {"targetSequence": holding.sequence})
                    if answer["cancelled"]["outcome"] == "OUTCOME_WITHDRAWN":
                        self._settle(holding)
            while not holding.settled:
                await holding.changed.wait()
            for path, fence in holding.fences.items():
                self._grants.pop(fence.token, None)
                try:
                    await self.insist("LockService/Release", holding.identify(path))
                except Rejected:
                    intact = False
        del self._holdings[holding]
        return intact

    async def _revoke(self, holding: Holding, path: str, why: str) -> None:
        """Reports a revocation, and acknowledges it after the margin unless the work has stopped. Other paths stay held."""
        holding.revoke(why)
        await sleep(holding.margin)
        if self._grants.pop(holding.fences[path].token, None):
            holding.end(why, "revoked")
            with suppress(Error):  # the grant or the session has already ended
                await self.insist("LockService/Release", holding.identify(path))

    async def end(self) -> None:
        """Closes the session and releases its locks, which must no longer be in use. Retries through outages, which pause expiry."""
        sequence, header = self._sequence + 1, self._header
        self._expire()
        if header:
            with suppress(Error):  # let the session expire
                request = {"header": {"sequence": sequence, "ackedThrough": sequence - 1}}
                await self.link.call("SessionService/EndSession", request, lambda: not self.link.removed, header)

    def _acknowledged(self) -> int:
        return next(iter(self._unanswered), self._sequence + 1) - 1

    def _answered(self, sequence: int) -> None:
        if sequence in self._unanswered:
            del self._unanswered[sequence]
            self.link.progress_at = now()
            self._changed.notify()

    def _settle(self, holding: Holding, error: Error | None = None) -> None:
        self._asking.pop(holding.sequence, None)
        holding.settle(error)

    def _expire(self) -> None:
        if self.over:
            return
        self.over = True
        for holding in self._holdings:
            holding.end("its session has ended", "session_expired")
            self._settle(holding, self._rejection)
        self.validity, self._heartbeat = Span(), None
        self._unanswered.clear()
        if self._stream:
            self._stream.close()
        self._changed.notify()
        self._ended.notify()

    def _new_span(self) -> Span:
        return Span(self.ttl * (1 - _GRACE))

    async def _run(self, label: str, host: str) -> None:
        secret, sent, ttl_ns = os.urandom(18), self._new_span(), round(self.ttl * 1e9)
        request = {"secret": base64.b64encode(secret).decode(), "ttlNs": ttl_ns, "graceNs": round(ttl_ns * _GRACE)}
        request.update(label=label, host=host)
        try:
            opened = (await self.call("SessionService/OpenSession", request, lambda: True))["sessionOpened"]
        except Error as error:
            self._rejection = None if isinstance(error, Unavailable) else error
            self._expire()
        if self.over:
            return
        self.link.log(logging.DEBUG, f"opened session {opened['session']} with a TTL of {self.ttl:g} s")
        self._header, self.validity = f"Lockstep-Session: {opened['session']}.{secret.hex()}\r\n", sent
        self._changed.notify()
        self.link.loop.spawn(self._follow())
        await self._send_heartbeats(sent)

    async def _send_heartbeats(self, sent: Span) -> None:
        interval, tries = min(self.ttl / 6, _MAX_HEARTBEAT_INTERVAL), 0
        while not self.over:
            due_in = interval - (sent.length - sent.left())
            if due_in > 0:
                await self._ended.wait(min(due_in, _TICK))
                continue
            if not tries and self.validity.left() <= self.ttl / 2:  # the machine may have been suspended
                for holding in self._holdings:
                    holding.changed.notify()
            span = self._new_span()
            if await self._send_heartbeat(span):
                sent, tries = span, 0
            elif self.link.removed and self.is_stale():
                self._expire()
            else:
                tries += 1
                await self.link.back_off(tries)

    async def _send_heartbeat(self, sent: Span) -> bool:
        try:
            answer = await self.link.attempt("SessionService/SendHeartbeats", {}, self._header, min(max(self.ttl / 5, 1), RPC_TIMEOUT))
        except Error as error:
            self._handle(error)
            return False
        result = answer["heartbeatReply"]["results"][0]
        if result["state"] == "STATE_GONE":
            self._expire()
        elif result["state"] == "STATE_NOT_BOUND" and self._stream:
            self._stream.close()  # reconnect to rebind the session or get the error
        if result["state"] != "STATE_ALIVE" or self.over:
            return False
        self._heartbeat = position(result, "lastGrantChange"), sent
        self._advance(self._position)
        return True

    def _handle(self, error: Error) -> None:
        if error.reason in _GONE:
            self._expire()
        elif isinstance(error, (ConfigError, Denied)):
            for holding in self._holdings:
                holding.reject(error)

    def _advance(self, to: tuple[int, int]) -> None:
        """Applies a heartbeat only after all earlier grant events have been received."""
        self._position = max(self._position, to)
        if self._heartbeat and self._heartbeat[0] <= self._position:
            self.validity, self._heartbeat = self._heartbeat[1], None

    async def _follow(self) -> None:
        tries = 0
        while not self.over:
            try:
                self._stream = await self.link.stream("SessionService/Follow", {"keepaliveMs": _KEEPALIVE_MS}, self._header, RPC_TIMEOUT)
                while not self.over:
                    self._apply(await self._stream.next())
                    self.heard_at, tries = now(), 0
                self._stream.close()
            except Error as error:
                self._handle(error)
                tries += 1
                await self.link.back_off(tries)

    def _apply(self, message: Json) -> None:
        if "response" in message:
            self._apply_answer(message["response"])
            self._advance(max(position(body) for body in message["response"].values() if isinstance(body, dict)))
        elif "sessionState" in message:
            self._apply_state(message["sessionState"])
            self._advance(position(message["sessionState"]))
        elif "sessionEvents" in message:
            for event in message["sessionEvents"]["events"]:
                self._apply_event(event)
                self._advance(position(event))

    def _apply_answer(self, answer: Json) -> None:
        holding = self._asking.get(int(answer.get("sequence", 0)))
        if not holding or "rejection" in answer:  # rejections are handled by the request's caller
            return
        self._answered(holding.sequence)
        if "queued" in answer:
            holding.queued = True
            holding.changed.notify()
            return
        granted = answer["granted"]
        if "holdRemainingNs" in granted:
            holding.sent.length = int(granted["holdRemainingNs"]) / 1e9 * HOLD_FACTOR
            holding.hold = holding.sent
        for grant in granted["grant"], *granted.get("additionalGrants", ()):
            self._grant(holding, grant)

    def _grant(self, holding: Holding, grant: Json) -> None:
        self._grants[holding.add(grant).token] = holding
        if holding.is_complete():
            self._settle(holding)

    def _end_wait(self, holding: Holding, outcome: Json) -> None:
        known = _WAIT_ENDS.get(word(outcome, "reason"))
        self._settle(holding, error_for(*known) if known else None)

    def _apply_event(self, event: Json) -> None:
        kind = word(event, "kind")
        asking, held = self._asking.get(int(event.get("sequence", 0))), self._grants.get(int(event.get("token", 0)))
        if kind == "granted" and asking:
            self._grant(asking, event)
        elif kind == "wait_ended" and asking:
            self._end_wait(asking, event)
        elif kind == "revoking" and held:
            self.link.loop.spawn(self._revoke(held, event["path"], _why(event)))
        elif kind == "grant_ended" and held:
            held.end(_why(event), word(event, "reason"))
        elif kind in ("session_expired", "session_ended", "session_deleted"):
            self._expire()

    def _apply_state(self, state: Json) -> None:
        """Applies a session snapshot to catch up on events missed while disconnected."""
        if state["session"].get("state") == "SESSION_STATE_KIND_EXPIRED":
            self._expire()
            return
        for answer in state.get("responses", ()):
            self._apply_answer(answer)
        grants = {int(held["grant"]["token"]): held["grant"] for held in state.get("grants", ())}
        for outcome in state.get("waitOutcomes", ()):
            if holding := self._asking.get(int(outcome["sequence"])):
                first = int(outcome.get("token", 0))
                for token in range(first, first + len(holding.terms.paths)):
                    if first and token in grants:
                        self._grant(holding, grants[token])
                self._end_wait(holding, outcome)
        for token, holding in self._grants.items():
            if token not in grants:
                holding.end("it was lost while the client was disconnected", "not_holder")
            elif "revocationNumber" in grants[token]:
                self.link.loop.spawn(self._revoke(holding, grants[token]["path"], "it is being revoked"))


def _request(terms: Terms, wait_until: float) -> Json:
    first, *others = ({"path": path, **terms.mode} for path in sorted(terms.paths))
    request: Json = {**first, "additionalLocks": others, "link": terms.link, "waitNs": -1 if terms.wait else 0}
    if 0 < terms.wait < math.inf:
        request["waitNs"] = max(round((wait_until - now()) * 1e9), 1_000_000)
    if terms.hold:
        request["holdNs"] = round(terms.hold * 1e9)
    return request


def _why(event: Json) -> str:
    if revoker := event.get("revoker"):
        return f"it was revoked by {revoker.get('principal')} ({revoker.get('reason', 'no reason given')})"
    return "it was released by the server: " + word(event, "reason").replace("_", " ")
