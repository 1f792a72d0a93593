"""Tracks a session's grants, and how long they are valid. See docs/internals/protocol.md."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, cast

from ._acquire_record import AcquireRecord
from ._clock import HOLD_DRIFT_FACTOR, Countdown
from ._connection import Connection
from ._errors import ConfigError, Denied, Error, Rejected, Unavailable, error_from_code, mark_outcome_unknown
from ._frames import SESSION_GONE_REASONS, LogPosition, parse_enum, parse_position
from ._link import ClusterLink, WantedCheck
from ._loop import Condition
from ._session_stream import AwaitedRequest, SequencedRequest, SessionStream
from ._websocket import RESPONSE_TIMEOUT, ClosedByClient

if TYPE_CHECKING:
    from ._messages import Acquire, ClientFrame, Event, Grant, NodeFrame, OpenSession, RequestHeader, SessionState, WaitOutcome

_GRACE_FRACTION = 0.05  # fraction of the TTL; 1% clock drift requires at least 2%
_MAX_HEARTBEAT_INTERVAL = 10.0
_TICK_INTERVAL = 0.25  # timers don't account for system suspend
_DENIED_RETRY_INTERVAL = 1.0
_WAIT_ERRORS = {
    "wait_timed_out": ("aborted", "timed out waiting for the lock", "timed_out"),
    "deadlock": ("aborted", "deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
    "wounded": ("aborted", "an older request needs the lock first: release your locks, then try again", "deadlock"),
    "forbidden": ("permission_denied", "permission denied: access was removed or revoked while waiting", "forbidden"),
    "moved": ("unavailable", "the lock is moving to another cluster", "moving"),  # the retry is redirected to the new owner
}

type FrameBuilder = Callable[[RequestHeader], ClientFrame]


class Session:
    """Other threads may read `validity` and `last_frame_at`."""

    def __init__(self, link: ClusterLink, ttl: float, label: str, host: str) -> None:
        self.link, self.ttl = link, ttl
        self.validity = Countdown()
        self.is_ended = False
        self.pending_writes = 0
        self._records: set[AcquireRecord] = set()
        self._queued_records: dict[int, AcquireRecord] = {}  # by sequence number
        self._records_by_token: dict[int, AcquireRecord] = {}
        self._ended = Condition()
        self._last_frame_at = -math.inf
        self._heartbeat_connection: Connection | None = None
        self._is_heartbeat_bound = self._is_closing = False
        opening = self._new_validity()
        self._pending_heartbeat: tuple[LogPosition, Countdown] | None = (0, 0), opening  # acknowledged, but ahead of the events
        ttl_ns = round(ttl * 1e9)
        options: OpenSession = {"ttlNs": ttl_ns, "graceNs": round(ttl_ns * _GRACE_FRACTION), "label": label, "host": host}
        self._stream = SessionStream(link, self, options)
        link.loop.spawn(self._heartbeat_loop(opening))

    @property
    def session_id(self) -> str:
        return self._stream.session_id

    @property
    def last_frame_at(self) -> float:
        """When the node that delivers the session's events was last known to be responsive."""
        if connection := self._stream.connection:
            self._last_frame_at = connection.received_at
        return self._last_frame_at

    def time_left(self) -> float:
        return self.validity.time_left()

    def is_stale(self) -> bool:
        """Reports whether the session is unused and may have expired, in an outage or a process pause."""
        return not (self.is_ended or self.pending_writes or self.time_left() or any(record.ref_count for record in self._records))

    async def wait_until_open(self, is_wanted: WantedCheck) -> None:
        """Waits until the session is open or has terminated. Raises Unavailable if the caller gives up."""
        while not self.is_ended and not self.session_id:
            if not is_wanted():
                raise Unavailable(self.link.describe_outage())
            await self._stream.changed.wait(_TICK_INTERVAL)

    async def send_sequenced(self, build: FrameBuilder, is_wanted: WantedCheck, *, payload_size: int = 0) -> NodeFrame:
        """Sends a request with at-most-once semantics.

        Raises Unavailable if the session terminates or the caller gives up. A later request then cancels this one.
        """
        request = AwaitedRequest(build, is_wanted)
        request.payload_size = payload_size
        self._stream.submit(request)
        return await request.wait()

    async def call(self, request: ClientFrame, is_wanted: WantedCheck) -> NodeFrame:
        """Sends a read that needs the session."""
        try:
            return await self.link.call(request, lambda: not self.is_ended and is_wanted())
        except Rejected as error:
            if error.reason not in SESSION_GONE_REASONS:
                raise
            self._mark_ended()
            raise Unavailable("the session has ended") from None

    def acquire(self, record: AcquireRecord, owner: int, wait_until: float) -> None:
        """Starts the request of an unused record. The caller must `release` it, whatever the outcome."""
        record.owner, record.validity = owner, self.time_left
        self._records.add(record)
        self._stream.submit(_AcquireRequest(self, record, wait_until))

    async def release(self, record: AcquireRecord) -> bool:
        """Withdraws a request or releases its grants, and returns whether the grants were all still held."""
        if not record.settled:
            await self._withdraw(record)
        releases, intact = [self._start_release(record, path) for path in record.fences], True
        for release in releases:
            intact &= not isinstance(await self._wait_until_decided(release), Rejected)
        while self._is_closing:  # the release was dropped, and takes effect when the server ends the session
            await self._ended.wait()
        self._records.remove(record)
        return intact

    async def end(self) -> None:
        """Closes the session and releases its locks, which must no longer be in use."""
        self._is_closing = True
        self._mark_ended()
        await self._stream.end_session()
        self._is_closing = False
        self._ended.notify()

    async def _withdraw(self, record: AcquireRecord) -> None:
        """Waits until the request's outcome is known, so that no grant is left behind."""
        if not record.sequence:  # it was never sent
            record.settle(None)
        while not record.settled and not record.queued:
            await record.changed.wait()
        if not record.settled:
            cancel = self._submit_urgent(lambda header: {"cancel": {"header": header, "targetSequence": record.sequence}})
            outcome = await self._wait_until_decided(cancel)
            if not isinstance(outcome, Error) and outcome["cancelled"].get("outcome") == "OUTCOME_WITHDRAWN":
                self._settle(record)
        while not record.settled:
            await record.changed.wait()

    def _start_release(self, record: AcquireRecord, path: str) -> AwaitedRequest:
        token = record.fences[path].token
        self._records_by_token.pop(token, None)
        return self._submit_urgent(lambda header: {"release": {"header": header, "owner": record.owner, "path": path, "token": token}})

    def _submit_urgent(self, build: FrameBuilder) -> AwaitedRequest:
        request = AwaitedRequest(build)
        self._stream.submit(request, urgent=True)
        return request

    async def _wait_until_decided(self, request: AwaitedRequest) -> NodeFrame | Error:
        """Retries an idempotent request even after authorization errors."""
        while True:
            try:
                return await request.wait()
            except Error as error:
                if self.is_ended or not isinstance(error, Denied):
                    return error
            await self._ended.wait(_DENIED_RETRY_INTERVAL)
            request = self._submit_urgent(request.build)

    def _settle(self, record: AcquireRecord, error: Error | None = None) -> None:
        self._queued_records.pop(record.sequence, None)
        record.settle(error)

    def _mark_ended(self, open_error: Error | None = None) -> None:
        if self.is_ended:
            return
        self.is_ended = True
        for record in self._records:
            record.held_tokens.clear()
            record.mark_ended("its session has ended", "session_expired")
            self._settle(record, open_error)
        self.validity, self._pending_heartbeat = Countdown(), None
        self._stream.stop(open_error or Unavailable("the session has ended"))
        if self._heartbeat_connection:
            self._heartbeat_connection.close(ClosedByClient("the session has ended"))
        self._ended.notify()

    def handle_error(self, error: Error) -> None:
        if isinstance(error, Unavailable):
            return
        if not self.session_id:
            self._mark_ended(error)
        elif error.reason in SESSION_GONE_REASONS:
            self._mark_ended()
        elif isinstance(error, (ConfigError, Denied)):
            error_if_sent = mark_outcome_unknown(error)
            for record in self._records:
                record.fail_caller(error_if_sent if record.sequence else error)
            self._stream.drop_requests(lambda request: _is_optional(request) and not request.sequence, error)
            self._stream.drop_requests(_is_optional, error_if_sent)

    def _new_validity(self) -> Countdown:
        return Countdown(self.ttl * (1 - _GRACE_FRACTION))

    async def _heartbeat_loop(self, sent: Countdown) -> None:
        interval, tries = min(self.ttl / 6, _MAX_HEARTBEAT_INTERVAL), 0
        await self.wait_until_open(lambda: True)
        while not self.is_ended:
            due_in = interval - (sent.duration - sent.time_left())
            if due_in > 0:
                await self._ended.wait(min(due_in, _TICK_INTERVAL))
                if not self._heartbeat_connection and not self.is_ended:  # after the first lock, which should not wait for a handshake
                    await self._open_heartbeat_connection()
                continue
            if not tries and self.time_left() <= self.ttl / 2:  # the machine may have been suspended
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

    async def _open_heartbeat_connection(self) -> Connection:
        """Heartbeats have their own socket, because a node stops reading one that is over its quota."""
        connection = self._heartbeat_connection = await self.link.open_socket(Connection)
        connection.timeout, self._is_heartbeat_bound = min(max(self.ttl / 5, 1), RESPONSE_TIMEOUT), False
        return connection

    async def _send_heartbeat(self, sent: Countdown) -> bool:
        connection = self._heartbeat_connection
        if not connection or connection.error:
            connection = await self._open_heartbeat_connection()
        call = self.link.call_on if self._is_heartbeat_bound else self._stream.call_bound
        try:
            response = await call(connection, {"sendHeartbeats": {"heartbeats": [{"session": self.session_id}]}})
        except Error as error:
            self.handle_error(error)
            return False
        result = response["heartbeatReply"]["results"][0]
        self._is_heartbeat_bound = result["state"] != "STATE_NOT_BOUND"
        if result["state"] == "STATE_GONE":
            self._mark_ended()
        if result["state"] != "STATE_ALIVE" or self.is_ended:
            return False
        self._pending_heartbeat = parse_position(result.get("lastGrantChange")), sent
        self.apply_position()
        return True

    def apply_position(self) -> None:
        """Applies a heartbeat only after all earlier grant events have been received."""
        if self._pending_heartbeat and self._pending_heartbeat[0] <= self._stream.applied_position:
            self.validity, self._pending_heartbeat = self._pending_heartbeat[1], None

    def apply_acquire_response(self, record: AcquireRecord, response: NodeFrame, since_sent: Countdown | None) -> None:
        if "queued" in response:
            self._queued_records[record.sequence], record.queued = record, True
            record.changed.notify()
            return
        granted = response["granted"]
        if since_sent and "holdRemainingNs" in granted:
            since_sent.duration = int(granted["holdRemainingNs"]) / 1e9 * HOLD_DRIFT_FACTOR
            record.hold = since_sent
        for grant in granted["grant"], *granted.get("additionalGrants", ()):
            self._add_grant(record, grant)

    def _add_grant(self, record: AcquireRecord, grant: Grant | Event) -> None:
        self._records_by_token[record.add_grant(grant).token] = record
        if record.has_all_grants():
            self._settle(record)

    def _end_wait(self, record: AcquireRecord, outcome: Event | WaitOutcome) -> None:
        known = _WAIT_ERRORS.get(parse_enum(outcome.get("reason")))
        self._settle(record, error_from_code(*known) if known else None)

    def apply_event(self, event: Event) -> None:
        kind = parse_enum(event.get("kind"))
        waiting, held = self._queued_records.get(int(event.get("sequence", 0))), self._records_by_token.get(int(event.get("token", 0)))
        if held and "revoker" in event:
            held.revoker = event["revoker"]
        if kind == "granted" and waiting:
            self._add_grant(waiting, event)
        elif kind == "wait_ended" and waiting:
            self._end_wait(waiting, event)
        elif kind == "revoking" and held:
            held.mark_revoked(_describe_grant_end(event))
        elif kind == "grant_ended" and held:
            held.held_tokens.discard(int(event["token"]))
            held.mark_ended(_describe_grant_end(event), parse_enum(event.get("reason")))
        elif kind in ("session_expired", "session_ended", "session_deleted"):
            self._mark_ended()

    def apply_state(self, state: SessionState) -> None:
        """Applies a session snapshot to catch up on events missed while disconnected."""
        if state["session"].get("state") == "SESSION_STATE_KIND_EXPIRED":
            self._mark_ended()
            return
        grants = {int(held["grant"]["token"]): held["grant"] for held in state.get("grants", ())}
        for outcome in state.get("waitOutcomes", ()):
            if record := self._queued_records.get(int(outcome["sequence"])):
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


class _AcquireRequest(SequencedRequest):
    """Once sent, it is retried until its outcome is known, even if the caller has given up."""

    def __init__(self, session: Session, record: AcquireRecord, wait_until: float) -> None:
        self._session, self._record, self._wait_until = session, record, wait_until
        self._since_sent: Countdown | None = None

    def build_frame(self, header: RequestHeader) -> ClientFrame:
        record, spec = self._record, self._record.spec
        record.sequence = self.sequence
        first, *others = sorted(spec.paths)
        acquire: Acquire = {"header": header, "owner": record.owner, "path": first, "waitNs": spec.wait_ns(self._wait_until)}
        acquire.update(cast("Acquire", spec.mode))
        if others:
            acquire["additionalLocks"] = [{**spec.mode, "path": path} for path in others]
        if spec.link:
            acquire["link"] = spec.link
        if spec.priority or spec.lock_delay:
            acquire["priority"], acquire["lockDelayNs"] = spec.priority, round(spec.lock_delay * 1e9)
        if spec.hold:
            acquire["holdNs"], self._since_sent = round(spec.hold * 1e9), Countdown()
        return {"acquire": acquire, "traceContext": spec.trace_context} if spec.trace_context else {"acquire": acquire}

    def is_wanted(self) -> bool:
        return not self._record.settled

    def complete(self, response: NodeFrame) -> None:
        self._session.apply_acquire_response(self._record, response, self._since_sent)

    def fail(self, error: Error) -> None:
        self._record.settle(None if isinstance(error, Unavailable) else error)


def _is_optional(request: SequencedRequest) -> bool:
    """Reports whether a request may be dropped without leaking a lock."""
    return isinstance(request, AwaitedRequest) and bool(request.wanted_check)


def _describe_grant_end(event: Event) -> str:
    if revoker := event.get("revoker"):
        return f"it was revoked by {revoker.get('principal')} ({revoker.get('reason', 'no reason given')})"
    return "it was released by the server: " + parse_enum(event.get("reason")).replace("_", " ")
