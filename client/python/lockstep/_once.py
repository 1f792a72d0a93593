"""Runs a job at most once per run ID. The cluster keeps the records and decides whether a run may start."""

import math
import os
import time
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final
lazy import inspect
lazy from annotationlib import Format

from ._acquire import SessionLockCall
from ._block_value import BlockValue
from ._clock import now
from ._core import RELEASE_TIMEOUT
from ._errors import Error, LockLost, NotAcquired, RunRejected, Unavailable, escape_control
from ._grant import Grant
from ._link import WantedCheck
from ._lock import Lock
from ._lock_call import LockCall
from ._lock_spec import DAY, DECADE, Seconds, check_flags, check_seconds, check_wait
from ._request import RoutedRequest, WaitingRequest
from ._runs import RunID, Schedule, build_run_query, parse_run, parse_timestamp
from ._runtime import logger, make_blocking

if TYPE_CHECKING:
    from ._messages import ClientFrame, FinishRun, NodeFrame, RunState, StartRun

_STATE_SUCCEEDED: Final = "RUN_STATE_SUCCEEDED"
_STATE_FAILED: Final = "RUN_STATE_FAILED"

_RESOLVE_TIMEOUT = 3600.0  # how long to wait for a cluster that has not reported the next scheduled time yet
_LOST_RUN_HOST = "unknown (restore)"  # marks an attempt whose record a restore may have lost
_LATE_START_LIMIT = 10.0  # how soon a run must start if the call was made after the next scheduled time

_run_id: BlockValue[str] = BlockValue("lockstep.run_id")


def current_run_id() -> str:
    """Returns the normalized run ID of the current `once` job. Raises LookupError outside a job."""
    run_id = _run_id.get()
    if run_id is None:
        raise LookupError("current_run_id() must be called from a `once` job")
    return run_id


class _HolderRequest(RoutedRequest):
    """Retries for as long as the grant is valid."""

    def __init__(self, grant: Grant, request: ClientFrame) -> None:
        self._call = grant._call
        super().__init__(self._call.core, grant.path, request)

    def deadline(self) -> float:
        return super().deadline() if self._call.invalid_error() else math.inf

    def is_wanted(self) -> bool:
        return not self.stopped and not self._call.invalid_error()


class _FinishRunRequest(_HolderRequest):
    """Continues after a loss or a cancellation, because the job has already ended."""

    def is_wanted(self) -> bool:
        return now() < self.deadline()


class _RecordSuccessRequest(_FinishRunRequest):
    """Validates the grant first, because the event that reports a forced release may not have arrived yet."""

    def __init__(self, grant: Grant, request: ClientFrame) -> None:
        self._valid_until = now() + grant._call.record.time_left()
        grant._call.running_jobs.add(self)  # a release after a cancellation would look like a forced one
        try:
            super().__init__(grant, request)
        except BaseException:
            grant._call.remove_running_job(self)
            raise

    def deadline(self) -> float:
        """Leaves time to record the outcome after a validation that had no response."""
        return max(super().deadline(), self._valid_until + RELEASE_TIMEOUT if now() >= self._valid_until else 0)

    async def _send(self, is_wanted: WantedCheck) -> NodeFrame:
        call = self._call
        assert isinstance(call, SessionLockCall)
        try:
            is_held = await call.is_held_on_server(lambda: is_wanted() and now() < self._valid_until)
        except Unavailable:
            # A response no longer matters once the grant may have expired, and only finishRun can overdraw the request quota.
            if now() < self._valid_until:
                raise
            is_held = False
        finally:
            call.remove_running_job(self)
        _, reason = call.record.stop_cause or ("", "")
        if not is_held and (now() < self._valid_until or reason == "broken"):  # otherwise it may have expired since the job ended
            raise LockLost("its lock was force-released", "broken")
        return await super()._send(is_wanted)


class OnceCall:
    def __init__(self, lock: Lock, run_id: RunID, wait: Seconds | None, *, retry: bool, rerun: bool, retention: Seconds | None) -> None:
        check_flags(retry=retry, rerun=rerun)
        retention_ms = 0 if retention is None else round(check_seconds("retention", retention, 0.001, DECADE) * 1000)
        self._options: StartRun = {"retry": retry, "rerun": rerun, "retentionMs": retention_ms}
        self._lock = lock
        self._query = build_run_query(lock._spec.paths[0], run_id)
        self._is_scheduled = isinstance(run_id, Schedule)
        self._waits_until_next_run = self._is_scheduled and wait is None
        self._wait_limit = _RESOLVE_TIMEOUT if self._waits_until_next_run else check_wait(wait)
        self._start_deadline, self._skip_warning = math.inf, ""
        self._enclosing_calls: list[LockCall] = []
        self._finish_request: _FinishRunRequest | None = None
        self._succeeded = False

    def run(self, job: Callable[[Grant], object]) -> bool:
        _check_job(job)
        if inspect.iscoroutinefunction(job) or inspect.iscoroutinefunction(type(job).__call__):
            raise TypeError("the job is an `async def`: use once_async")
        if not make_blocking(self._resolve_and_check_due)():
            return False
        while True:
            with self._retry_if_lost_before_start():
                return self._run_locked(job)

    def _run_locked(self, job: Callable[[Grant], object]) -> bool:
        with self._ignore_loss_after_success(), self._lock as grant:
            if not make_blocking(self._start_run)(grant):
                return False
            try:
                with self._track_job_outcome(grant):
                    _check_result(job(grant))
            finally:
                make_blocking(self._wait_until_recorded)()
        return True

    async def run_async(self, job: Callable[[Grant], Awaitable[object]]) -> bool:
        _check_job(job)
        if not await self._resolve_and_check_due():
            return False
        while True:
            with self._retry_if_lost_before_start():
                return await self._run_locked_async(job)

    async def _run_locked_async(self, job: Callable[[Grant], Awaitable[object]]) -> bool:
        with self._ignore_loss_after_success():
            async with self._lock as grant:
                if not await self._start_run(grant):
                    return False
                try:
                    with self._track_job_outcome(grant):
                        result = job(grant)
                        _check_result(await result if inspect.isawaitable(result) else result)
                finally:
                    await self._wait_until_recorded()
        await self._wait_until_recorded()  # a late loss cancels the first wait
        return True

    async def _resolve_and_check_due(self) -> bool:
        """Resolves the run ID up front, so that it cannot change while waiting for the lock."""
        core = self._lock._get_core()
        if outer := self._lock._find_outer_call(core):
            self._enclosing_calls = outer.call_chain()
        started_at = time.time()
        request = WaitingRequest(core, self._query["path"], {"getRun": self._query}, self._wait_limit)
        request.spec = request.spec._replace(waits_out_outages=self._is_scheduled)
        status = (await request.send(self._enclosing_calls))["runInfo"]
        self._query = {"path": self._query["path"], "id": status["id"]}
        self._skip_warning = status.get("skipWarning", "")
        if status.get("run", {}).get("state") == _STATE_SUCCEEDED and not self._options["rerun"]:
            self._log_skip_warning()
            return False
        self._deadline = started_at + self._wait_limit
        if self._waits_until_next_run:
            self._deadline = min(parse_timestamp(status["nextTime"]).timestamp(), started_at + 30 * DAY)
            self._start_deadline = self._deadline if self._deadline > started_at else started_at + _LATE_START_LIMIT
        self._prepare_request()
        return True

    def _prepare_request(self) -> None:
        wait = max(self._deadline - time.time(), 0) if self._is_scheduled else self._wait_limit
        self._lock._spec = self._lock._spec._replace(wait=wait, waits_out_outages=self._is_scheduled)
        self._nonce, self._is_starting = os.urandom(16).hex(), False

    @contextmanager
    def _retry_if_lost_before_start(self) -> Iterator[None]:
        """Lets a scheduled run wait again if it lost its lock before the job was called."""
        try:
            yield
        except LockLost:
            if not (self._is_scheduled and self._is_starting and time.time() < self._deadline):
                raise
            self._prepare_request()

    def _log_skip_warning(self) -> None:
        if self._skip_warning:
            logger.warning("%s: %s", self._query["path"], escape_control(self._skip_warning))

    async def _start_run(self, grant: Grant) -> bool:
        """Returns False if the run succeeded while this call was waiting for the lock."""
        if time.time() > self._start_deadline:
            raise NotAcquired(f"not running {self._query['id']!r} of {grant.path}: the next scheduled time has passed", "timed_out")
        core, self._is_starting = grant._call.core, True
        body: StartRun = {**self._options, "path": grant.path, "id": self._query["id"], "token": grant.token}
        try:
            await _HolderRequest(grant, {"startRun": {**body, "nonce": self._nonce, "host": core.hostname}}).wait()
            return True
        except Error as error:
            grant.check()
            if error.reason in ("not_holder", "revoked"):
                raise LockLost(str(error), error.reason) from None
            if error.reason != "already_run":
                raise
            status = (await RoutedRequest(core, grant.path, {"getRun": self._query}).wait())["runInfo"]
            if "run" not in status:
                raise
        run = parse_run(status["run"])
        if run.state == "succeeded":
            self._log_skip_warning()
            return False
        if run.host == _LOST_RUN_HOST:
            problem = "counts as unfinished, because it may have started before the cluster was restored"
            raise RunRejected(f"not running {run.id!r} of {run.path}: the run {problem}; pass retry=True to rerun", "unfinished")
        reason, problem = ("failed", "has failed") if run.state == "failed" else ("unfinished", "was started and never finished")
        raise RunRejected(f"not running {run.id!r} of {run.path}: the run {problem} on {run.host}; pass retry=True to rerun", reason)

    @contextmanager
    def _track_job_outcome(self, grant: Grant) -> Iterator[None]:
        """Wraps the job and records its outcome. A cancellation or signal leaves the run unfinished."""
        grant.check()  # if the start was slow, the next holder may already be running
        self._is_starting = False
        try:
            with _run_id.bind(self._query["id"]):
                yield
        except (Exception, SystemExit) as error:
            if isinstance(error, SystemExit) and _is_from_signal_handler(error):
                raise
            if isinstance(error, SystemExit) and error.code in (0, None):
                self._send_outcome(grant, _STATE_SUCCEEDED)
            else:
                with suppress(Error):  # the job's error matters more
                    self._send_outcome(grant, _STATE_FAILED)
            raise
        self._send_outcome(grant, _STATE_SUCCEEDED)

    def _send_outcome(self, grant: Grant, outcome: RunState) -> None:
        # The job may have returned early if its lock or an enclosing lock was lost.
        grant.check()
        for call in self._enclosing_calls:
            if loss := call.loss_error():
                raise loss
        body: FinishRun = {"path": grant.path, "id": self._query["id"], "nonce": self._nonce, "outcome": outcome}
        request_type = _RecordSuccessRequest if outcome == _STATE_SUCCEEDED else _FinishRunRequest
        self._finish_request = request_type(grant, {"finishRun": body})
        self._succeeded = outcome == _STATE_SUCCEEDED

    async def _wait_until_recorded(self) -> None:
        try:
            if self._finish_request:
                await self._finish_request.wait()
        except LockLost as loss:
            self._succeeded = False
            raise LockLost(f"run {self._query['id']!r} of {self._query['path']} is not recorded as successful: {loss}", loss.reason) from None
        except Error as error:
            if self._succeeded:
                raise type(error)(f"the job succeeded, but recording its outcome failed: {error}", error.reason) from None

    @contextmanager
    def _ignore_loss_after_success(self) -> Iterator[None]:
        """It is harmless to lose the lock after the job returns."""
        try:
            yield
        except LockLost:
            if not self._succeeded:
                raise


def _is_from_signal_handler(error: BaseException) -> bool:
    """SIGTERM handlers often call sys.exit(0). A handler is recognized by its argument, the frame that it interrupted."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for caller, frame in zip(frames, frames[1:]):
        names, varargs, _, values = inspect.getargvalues(frame)
        rest = values.get(varargs or "")
        if any(argument is caller for argument in (*map(values.get, names), *(rest if isinstance(rest, tuple) else ()))):
            return True
    return False


def _check_job(job: object) -> None:
    """Validates the job up front so that a programming error does not consume the run ID."""
    if not callable(job) or any(inspect.isgeneratorfunction(f) or inspect.isasyncgenfunction(f) for f in (job, type(job).__call__)):
        raise TypeError("the job must be a function, not a generator")
    try:
        inspect.signature(job, follow_wrapped=False, annotation_format=Format.FORWARDREF).bind(None)
    except TypeError:
        raise TypeError("the job must take one argument, the grant") from None
    except ValueError:
        pass  # some built-in functions have no signature


def _check_result(result: object) -> None:
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f"the job returned a {type(result).__name__} instead of completing its work")
