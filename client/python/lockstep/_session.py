"""Manages a session's heartbeats, sequenced requests and grants. See docs/internals/protocol.md."""

import base64
import logging
import math
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from ._acquire_record import AcquireRecord
from ._clock import HOLD_DRIFT_FACTOR, Countdown, now
from ._errors import ConfigError, Denied, Error, Rejected, Unavailable, copy_error, error_from_code
from ._http import Json
from ._link import POOL_SIZE, RPC_TIMEOUT, ClusterLink, ResponseStream, WantedCheck
from ._lock_spec import LockSpec
from ._loop import Condition, Semaphore

_SEQUENCE_WINDOW = 64
_GRACE_FRACTION = 0.05  # fraction of the TTL; 1% clock drift requires at least 2%
_KEEPALIVE_MS = 500
_MAX_HEARTBEAT_INTERVAL = 10.0
_TICK_INTERVAL = 0.25  # timers don't account for system suspend
_SESSION_GONE_REASONS = ("session_unknown", "session_expired", "wrong_credential")
_WAIT_ERRORS = {
    "wait_timed_out": ("aborted", "timed out waiting for the lock", "timed_out"),
    "deadlock": ("aborted", "deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
    "wounded": ("aborted", "an older request needs the lock first: release your locks, then try again", "deadlock"),
    "forbidden": ("permission_denied", "permission denied: access was removed or revoked while waiting", "forbidden"),
    "moved": ("unavailable", "the lock is moving to another cluster", "moving"),  # the retry is redirected to the new owner
}


def parse_position(message: Json, field: str = "position") -> tuple[int, int]:
    value = message.get(field, {})
    return int(value.get("index", 0)), int(value.get("ordinal", 0))


def parse_enum(message: Json, field: str) -> str:
    """Turns END_REASON_HOLD_EXPIRED into hold_expired."""
    return str(message.get(field, "")).split("_", 2)[-1].lower()


class Session:
    """Other threads may read `validity` and `last_frame_at`."""

    def __init__(self, link: ClusterLink, ttl: float, label: str, host: str) -> None:
        self.link, self.ttl = link, ttl
        self.validity = Countdown()
        self.last_frame_at = -math.inf
        self.is_ended = False
        self._records: dict[AcquireRecord, None] = {}  # ordered, so that retries preserve call order
        self.pending_writes = 0
        self._open_error: Error | None = None
        self._auth_header = ""
        self._changed, self._ended = Condition(), Condition()
        self._stream: ResponseStream | None = None
        self._applied_position = (0, 0)
        self._pending_heartbeat: tuple[tuple[int, int], Countdown] | None = None  # acknowledged, but ahead of the events
        self._last_sequence = 0
        self._open_sequences: dict[int, None] = {}
        self._send_slots = {urgent: Semaphore(POOL_SIZE) for urgent in (False, True)}
        self._records_by_sequence: dict[int, AcquireRecord] = {}
        self._records_by_token: dict[int, AcquireRecord] = {}
        link.loop.spawn(self._run(label, host))

    def is_stale(self) -> bool:
        """Reports whether the session is unused and may have expired, in an outage or a process pause."""
        return not (self.is_ended or self.validity.time_left() or self.pending_writes or any(record.ref_count for record in self._records))

    async def wait_until_open(self, is_wanted: WantedCheck) -> None:
        """Waits until the session is open or has terminated. Raises Unavailable if the caller gives up."""
        while not self.is_ended and not self._auth_header:
            if not is_wanted():
                raise Unavailable(self.link.describe_outage())
            await self._changed.wait(_TICK_INTERVAL)

    async def send_sequenced(self, method: str, body: Json, is_wanted: WantedCheck = lambda: True, *, urgent: bool = False) -> Json:
        """Sends a request with at-most-once semantics. Urgent requests, such as releases, skip the queue.

        Raises Unavailable if the session terminates or the caller gives up. A later request then cancels this one.
        """
        async with self._allocate_sequence(is_wanted, urgent=urgent) as header:
            return await self.call(method, {**body, "header": header}, is_wanted)

    @asynccontextmanager
    async def _allocate_sequence(self, is_wanted: WantedCheck, *, urgent: bool) -> AsyncIterator[Json]:
        """Waits until a request may be sent, and yields its header."""
        async with self._send_slots[urgent]:
            while not self.is_ended and (not self._auth_header or self._last_sequence - self._acked_through() >= _SEQUENCE_WINDOW):
                await self._changed.wait()
            if self._open_error:
                raise copy_error(self._open_error)
            if self.is_ended or not is_wanted():
                raise Unavailable("the session has ended" if self.is_ended else self.link.describe_outage())
            sequence = self._last_sequence = self._last_sequence + 1
            self._open_sequences[sequence] = None
            index, n = self._applied_position
            try:
                yield {"sequence": sequence, "ackedThrough": self._acked_through(), "eventsSeenThrough": {"index": index, "ordinal": n}}
            finally:
                self._mark_responded(sequence)

    async def call(self, method: str, request: Json, is_wanted: WantedCheck, headers: str = "") -> Json:
        try:
            return await self.link.call(method, request, lambda: not self.is_ended and is_wanted(), self._auth_header + headers)
        except Rejected as error:
            if error.reason not in _SESSION_GONE_REASONS:
                raise
            self._mark_ended()
            raise Unavailable("the session has ended") from None

    async def send_until_decided(self, method: str, body: Json) -> Json:
        """Sends an urgent request, retrying even after authentication errors. The request must be idempotent."""
        while True:
            with suppress(ConfigError, Denied):
                return await self.send_sequenced(method, body, urgent=True)
            await self._ended.wait(1)

    def acquire(self, spec: LockSpec, owner: int, wait_until: float) -> AcquireRecord:
        """Starts a lock request. The caller must pass the result to `release`, whatever its outcome."""
        record = AcquireRecord(spec, owner, lambda: self.validity.time_left())
        self._records[record] = None

        async def run() -> None:
            try:
                async with self._allocate_sequence(lambda: not record.settled, urgent=False) as header:
                    request = {**_build_acquire_request(spec, wait_until), "owner": owner, "header": header}
                    await self._send_acquire(record, request, header["sequence"])
            except Error as error:
                self._settle(record, None if isinstance(error, Unavailable) else error)

        self.link.loop.spawn(run())
        return record

    async def _send_acquire(self, record: AcquireRecord, request: Json, sequence: int) -> None:
        """Retries a lock request until its outcome is known, so that no grant is left behind."""
        self._records_by_sequence[sequence], record.sequence, record.since_sent = record, sequence, Countdown()
        while sequence in self._open_sequences:
            try:
                await self.call("LockService/Acquire", request, lambda: sequence in self._open_sequences, record.spec.trace_header)
                while sequence in self._open_sequences:  # successes are applied in event stream order
                    await self._changed.wait()
            except Error as error:
                if sequence not in self._open_sequences:
                    break
                if not isinstance(error, ConfigError) and error.reason != "unauthenticated":
                    raise
                record.fail_caller(error)  # an earlier attempt may still have succeeded
                await self._ended.wait(1)

    async def release(self, record: AcquireRecord) -> bool:
        """Withdraws a request or releases its grants, and returns whether the grants were all still held."""
        intact = True
        if not record.sequence:  # it was never sent
            record.settle(None)
        with suppress(Unavailable):  # the session has terminated
            while not record.settled and not record.queued:
                await record.changed.wait()
            if not record.settled:
                with suppress(Rejected):  # no longer waiting; the event stream has the outcome
                    response = await self.send_until_decided("LockService/Cancel", {"targetSequence": record.sequence})
                    if response["cancelled"]["outcome"] == "OUTCOME_WITHDRAWN":
                        self._settle(record)
            while not record.settled:
                await record.changed.wait()
            for path, fence in record.fences.items():
                self._records_by_token.pop(fence.token, None)
                try:
                    await self.send_until_decided("LockService/Release", record.grant_ref(path))
                except Rejected:
                    intact = False
        del self._records[record]
        return intact

    async def end(self) -> None:
        """Closes the session and releases its locks, which must no longer be in use. Retries through outages, which pause expiry."""
        sequence, header = self._last_sequence + 1, self._auth_header
        self._mark_ended()
        if header:
            with suppress(Error):  # let the session expire
                request = {"header": {"sequence": sequence, "ackedThrough": sequence - 1}}
                await self.link.call("SessionService/EndSession", request, lambda: not self.link.removed, header)

    def _acked_through(self) -> int:
        return next(iter(self._open_sequences), self._last_sequence + 1) - 1

    def _mark_responded(self, sequence: int) -> None:
        if sequence in self._open_sequences:
            del self._open_sequences[sequence]
            self.link.progress_at = now()
            self._changed.notify()

    def _settle(self, record: AcquireRecord, error: Error | None = None) -> None:
        self._records_by_sequence.pop(record.sequence, None)
        record.settle(error)

    def _mark_ended(self) -> None:
        if self.is_ended:
            return
        self.is_ended = True
        for record in self._records:
            record.held_tokens.clear()
            record.mark_ended("its session has ended", "session_expired")
            self._settle(record, self._open_error)
        self.validity, self._pending_heartbeat = Countdown(), None
        self._open_sequences.clear()
        if self._stream:
            self._stream.close()
        self._changed.notify()
        self._ended.notify()

    def _new_validity(self) -> Countdown:
        return Countdown(self.ttl * (1 - _GRACE_FRACTION))

    async def _run(self, label: str, host: str) -> None:
        secret, sent, ttl_ns = os.urandom(18), self._new_validity(), round(self.ttl * 1e9)
        request = {"secret": base64.b64encode(secret).decode(), "ttlNs": ttl_ns, "graceNs": round(ttl_ns * _GRACE_FRACTION)}
        request.update(label=label, host=host)
        try:
            opened = (await self.call("SessionService/OpenSession", request, lambda: True))["sessionOpened"]
        except Error as error:
            self._open_error = None if isinstance(error, Unavailable) else error
            self._mark_ended()
        if self.is_ended:
            return
        self.link.log(logging.DEBUG, f"opened session {opened['session']} with a TTL of {self.ttl:g} s")
        self._auth_header, self.validity = f"Lockstep-Session: {opened['session']}.{secret.hex()}\r\n", sent
        self._changed.notify()
        self.link.loop.spawn(self._follow_events())
        await self._heartbeat_loop(sent)

    async def _heartbeat_loop(self, sent: Countdown) -> None:
        interval, tries = min(self.ttl / 6, _MAX_HEARTBEAT_INTERVAL), 0
        while not self.is_ended:
            due_in = interval - (sent.duration - sent.time_left())
            if due_in > 0:
                await self._ended.wait(min(due_in, _TICK_INTERVAL))
                continue
            if not tries and self.validity.time_left() <= self.ttl / 2:  # the machine may have been suspended
                for record in self._records:
                    record.changed.notify()
            validity = self._new_validity()
            if await self._send_heartbeat(validity):
                sent, tries = validity, 0
            elif self.link.removed and self.is_stale():
                self._mark_ended()
            else:
                tries += 1
                await self.link.back_off(tries)

    async def _send_heartbeat(self, sent: Countdown) -> bool:
        try:
            response = await self.link.call_once(
                "SessionService/SendHeartbeats", {}, self._auth_header, min(max(self.ttl / 5, 1), RPC_TIMEOUT)
            )
        except Error as error:
            self._handle_error(error)
            return False
        result = response["heartbeatReply"]["results"][0]
        if result["state"] == "STATE_GONE":
            self._mark_ended()
        elif result["state"] == "STATE_NOT_BOUND" and self._stream:
            self._stream.close()  # reconnect to rebind the session or get the error
        if result["state"] != "STATE_ALIVE" or self.is_ended:
            return False
        self._pending_heartbeat = parse_position(result, "lastGrantChange"), sent
        self._advance_position(self._applied_position)
        return True

    def _handle_error(self, error: Error) -> None:
        if error.reason in _SESSION_GONE_REASONS:
            self._mark_ended()
        elif isinstance(error, (ConfigError, Denied)):
            for record in self._records:
                record.fail_caller(error)

    def _advance_position(self, to: tuple[int, int]) -> None:
        """Applies a heartbeat only after all earlier grant events have been received."""
        self._applied_position = max(self._applied_position, to)
        if self._pending_heartbeat and self._pending_heartbeat[0] <= self._applied_position:
            self.validity, self._pending_heartbeat = self._pending_heartbeat[1], None

    async def _follow_events(self) -> None:
        tries = 0
        while not self.is_ended:
            try:
                self._stream = await self.link.open_stream(
                    "SessionService/Follow", {"keepaliveMs": _KEEPALIVE_MS}, self._auth_header, RPC_TIMEOUT
                )
                while not self.is_ended:
                    self._apply_frame(await self._stream.next())
                    self.last_frame_at, tries = now(), 0
                self._stream.close()
            except Error as error:
                self._handle_error(error)
                tries += 1
                await self.link.back_off(tries)

    def _apply_frame(self, message: Json) -> None:
        if "response" in message:
            self._apply_response(message["response"])
            self._advance_position(max(parse_position(body) for body in message["response"].values() if isinstance(body, dict)))
        elif "sessionState" in message:
            self._apply_state(message["sessionState"])
            self._advance_position(parse_position(message["sessionState"]))
        elif "sessionEvents" in message:
            for event in message["sessionEvents"]["events"]:
                self._apply_event(event)
                self._advance_position(parse_position(event))

    def _apply_response(self, response: Json) -> None:
        record = self._records_by_sequence.get(int(response.get("sequence", 0)))
        if not record or "rejection" in response:  # rejections are handled by the request's caller
            return
        self._mark_responded(record.sequence)
        if "queued" in response:
            record.queued = True
            record.changed.notify()
            return
        granted = response["granted"]
        if "holdRemainingNs" in granted:
            record.since_sent.duration = int(granted["holdRemainingNs"]) / 1e9 * HOLD_DRIFT_FACTOR
            record.hold = record.since_sent
        for grant in granted["grant"], *granted.get("additionalGrants", ()):
            self._add_grant(record, grant)

    def _add_grant(self, record: AcquireRecord, grant: Json) -> None:
        self._records_by_token[record.add_grant(grant).token] = record
        if record.has_all_grants():
            self._settle(record)

    def _end_wait(self, record: AcquireRecord, outcome: Json) -> None:
        known = _WAIT_ERRORS.get(parse_enum(outcome, "reason"))
        self._settle(record, error_from_code(*known) if known else None)

    def _apply_event(self, event: Json) -> None:
        kind = parse_enum(event, "kind")
        waiting, held = self._records_by_sequence.get(int(event.get("sequence", 0))), self._records_by_token.get(int(event.get("token", 0)))
        if kind == "granted" and waiting:
            self._add_grant(waiting, event)
        elif kind == "wait_ended" and waiting:
            self._end_wait(waiting, event)
        elif kind == "revoking" and held:
            held.mark_revoked(_describe_grant_end(event))
        elif kind == "grant_ended" and held:
            held.held_tokens.discard(int(event["token"]))
            held.mark_ended(_describe_grant_end(event), parse_enum(event, "reason"))
        elif kind in ("session_expired", "session_ended", "session_deleted"):
            self._mark_ended()

    def _apply_state(self, state: Json) -> None:
        """Applies a session snapshot to catch up on events missed while disconnected."""
        if state["session"].get("state") == "SESSION_STATE_KIND_EXPIRED":
            self._mark_ended()
            return
        for response in state.get("responses", ()):
            self._apply_response(response)
        grants = {int(held["grant"]["token"]): held["grant"] for held in state.get("grants", ())}
        for outcome in state.get("waitOutcomes", ()):
            if record := self._records_by_sequence.get(int(outcome["sequence"])):
                first = int(outcome.get("token", 0))
                for token in range(first, first + len(record.spec.paths)):
                    if first and token in grants:
                        self._add_grant(record, grants[token])
                self._end_wait(record, outcome)
        for token, record in self._records_by_token.items():
            if token not in grants:
                record.held_tokens.discard(token)
                record.mark_ended("it was lost while the client was disconnected", "not_holder")
            elif "revocationNumber" in grants[token]:
                record.mark_revoked("it is being revoked")


def _build_acquire_request(spec: LockSpec, wait_until: float) -> Json:
    first, *others = ({"path": path, **spec.mode} for path in sorted(spec.paths))
    request: Json = {**first, "additionalLocks": others, "link": spec.link, "waitNs": -1 if spec.wait else 0}
    if 0 < spec.wait < math.inf:
        request["waitNs"] = max(round((wait_until - now()) * 1e9), 1_000_000)
    if spec.hold:
        request["holdNs"] = round(spec.hold * 1e9)
    return request


def _describe_grant_end(event: Json) -> str:
    if revoker := event.get("revoker"):
        return f"it was revoked by {revoker.get('principal')} ({revoker.get('reason', 'no reason given')})"
    return "it was released by the server: " + parse_enum(event, "reason").replace("_", " ")
