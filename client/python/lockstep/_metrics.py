"""OpenTelemetry metrics. See docs/clients/metrics.md. The API is only used if the application has already imported it."""

import logging
import re
import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from . import _native
from ._callback_queue import CallbackQueue
from ._clock import now
from ._connection_state import ConnectionState
from ._errors import Deadlock, Denied, Exhausted, NotAcquired, Unavailable
from ._loop import EventLoop
from ._runtime import AppRuntime, Callback

_BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 3600)
_MAX_NAMESPACES = 50
_MAX_PATH_BYTES = 512
_PATH_PATTERN = re.compile(r"(/(?!\.\.?(/|$))[^/\x00-\x1f\x7f-\x9f]+){1,32}")
_OPEN_STATES: tuple[ConnectionState, ...] = ("connecting", "connected", "disconnected")
_REASONS_BY_ERROR: dict[type, str] = {
    Deadlock: "deadlock", NotAcquired: "timed_out", Unavailable: "unavailable", Denied: "denied", Exhausted: "exhausted",
}
_UNCOUNTED_LOSS_REASONS = ("closed", "forked", "canceled")

type StateReader = Callable[[], Iterable[ConnectionState]]


def _is_valid_path(path: str) -> bool:
    return len(path.encode()) <= _MAX_PATH_BYTES and _PATH_PATTERN.fullmatch(path) is not None


class _Instruments:
    def __init__(self, api: Any, read_states: StateReader) -> None:
        def observe_states(_: object) -> list[object]:
            states = list(read_states())
            return [api.Observation(states.count(state), {"lockstep.state": state}) for state in _OPEN_STATES]

        meter = api.get_meter("lockstep-client")
        new_histogram = partial(meter.create_histogram, unit="s", explicit_bucket_boundaries_advisory=_BUCKETS)
        self.wait = new_histogram("lockstep.client.wait.duration", description="The time until a lock call is granted or fails")
        self.hold = new_histogram("lockstep.client.hold.duration", description="The time from a grant until the application releases it")
        self.failures = meter.create_counter("lockstep.client.acquire.failures", "{call}", "Lock calls that failed")
        self.losses = meter.create_counter("lockstep.client.losses", "{grant}", "Grants that were lost or revoked before their release")
        meter.create_observable_up_down_counter(
            "lockstep.client.connection.state", [observe_states], "{client}", "The number of open clients in each connection state"
        )


_instruments: dict[None, _Instruments] = {}  # setdefault picks the first one without a mutex
_recording_threads: set[int] = set()


class ClientMetrics:
    """The SDK takes mutexes, so the background thread, finalizers and signal handlers that interrupt it leave that to another thread."""

    def __init__(self, loop: EventLoop, runtime: AppRuntime, read_states: StateReader) -> None:
        self._loop, self._runtime, self._read_states = loop, runtime, read_states
        self._deferred = CallbackQueue[Callback](runtime, lambda record: record(), "recording a metric")
        self._namespaces: set[str] = set()
        self._has_provider = self._has_failed = False

    def register(self) -> Any:
        """Creates the instruments, and returns the API or None. The API passes them on to a provider that is set later."""
        api: Any = sys.modules.get("opentelemetry.metrics")
        if not hasattr(api, "get_meter_provider") or not hasattr(api, "Observation"):  # another thread may still be importing it
            return None
        if not _instruments and not self._has_failed:
            try:
                _instruments.setdefault(None, _Instruments(api, self._read_states))
            except Exception as error:  # noqa: BLE001 (metrics must not affect locks)
                self._report_failure(error)
        return api if _instruments else None

    def _report_failure(self, error: Exception) -> None:
        if not self._has_failed:
            self._has_failed = True
            message = f"cannot record metrics, which need OpenTelemetry 1.30 or later: {error!r}"
            self._loop.call_soon(partial(self._runtime.log, logging.WARNING, message))

    def start_call(self, path: str) -> CallMeter | None:
        """Returns None unless the application has set a meter provider."""
        if not self._has_provider:
            api = self.register()
            if not api or type(api.get_meter_provider()).__module__.startswith("opentelemetry.metrics"):  # the API's own do nothing
                return None
            self._has_provider = True
        return CallMeter(self, path)

    def find_namespace(self, path: str) -> str:
        namespace = "/" + path[1:].partition("/")[0]
        if namespace not in self._namespaces:
            if len(self._namespaces) >= _MAX_NAMESPACES:
                return "other"
            self._namespaces.add(namespace)
        return namespace

    def record(self, method: Callable[[float, object], object], amount: float, attributes: object, *, defer: bool = False) -> None:
        thread_id = _native.thread_id()
        if defer or thread_id in _recording_threads or self._loop.is_loop_thread():
            self._loop.call_soon(partial(self._deferred.put, partial(method, amount, attributes)))
            return
        try:
            _recording_threads.add(thread_id)
            method(amount, attributes)
        except Exception as error:  # noqa: BLE001 (metrics must not affect locks)
            self._report_failure(error)
        finally:
            _recording_threads.discard(thread_id)


class CallMeter:
    """Measures one lock call."""

    def __init__(self, metrics: ClientMetrics, path: str) -> None:
        self._metrics, self._path, self._instruments = metrics, path, _instruments[None]
        self._started_at = now()
        self._granted_at: float | None = None
        self._attributes: dict[str, str] = {}

    def record_grant(self) -> None:
        self._attributes = {"lockstep.namespace": self._metrics.find_namespace(self._path)}
        self._granted_at = now()
        self._record_wait("acquired")

    def record_failure(self, error: BaseException) -> None:
        if self._attributes:  # Ctrl-C came after the grant
            return
        reason, is_finalizing = getattr(error, "reason", ""), isinstance(error, GeneratorExit)
        is_valid = reason != "invalid" and _is_valid_path(self._path)  # the call may have failed before the server validated it
        self._attributes = {"lockstep.namespace": self._metrics.find_namespace(self._path) if is_valid else "other"}
        if not isinstance(error, Exception):
            reason = "canceled"
        elif reason != "held":
            reason = _REASONS_BY_ERROR.get(type(error), "other")
        self._record_wait("failed", defer=is_finalizing)
        self._metrics.record(self._instruments.failures.add, 1, {**self._attributes, "lockstep.reason": reason}, defer=is_finalizing)

    def record_release(self, *, defer: bool = False) -> None:
        """It is idempotent."""
        granted_at, self._granted_at = self._granted_at, None
        if granted_at is not None:
            self._metrics.record(self._instruments.hold.record, now() - granted_at, self._attributes, defer=defer)

    def record_loss(self, reason: str) -> None:
        if reason not in _UNCOUNTED_LOSS_REASONS:
            self._metrics.record(self._instruments.losses.add, 1, self._attributes, defer=True)

    def _record_wait(self, outcome: str, *, defer: bool = False) -> None:
        attributes = {**self._attributes, "lockstep.outcome": outcome}
        self._metrics.record(self._instruments.wait.record, now() - self._started_at, attributes, defer=defer)
