"""Runs a job at most once per run ID. The cluster keeps the records and decides whether a run may start."""

from __future__ import annotations

import inspect
import math
import os
import time
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from ._claim import Claim
from ._clock import now
from ._errors import Error, LockLost, NotAcquired, RunRejected
from ._grant import Grant
from ._host import blocking, logger
from ._http import Json
from ._lock import Lock
from ._request import Request, WaitingRequest
from ._runs import RunID, Schedule, query, run_of, time_of
from ._terms import DAY, DECADE, Seconds, check_flags, check_wait, seconds

_SUCCEEDED, _FAILED = "RUN_STATE_SUCCEEDED", "RUN_STATE_FAILED"

_RESOLVE_WAIT = 3600.0  # how long to wait for a cluster that has not reported the next scheduled time yet
_LATE_START_LIMIT = 10.0  # how soon a run must start if the call was made after the next scheduled time

_run_id: ContextVar[str] = ContextVar("lockstep.run_id")


def current_run_id() -> str:
    """Returns the normalized run ID of the current `once` job. Raises LookupError outside a job."""
    return _run_id.get()


class _HolderRequest(Request):
    """Retries for as long as the grant is valid."""

    def __init__(self, grant: Grant, method: str, body: Json) -> None:
        self._claim = grant._claim
        super().__init__(self._claim.core, method, body)

    def deadline(self) -> float:
        return super().deadline() if self._claim.problem() else math.inf

    def wanted(self) -> bool:
        return not self.stopped and not self._claim.problem()


class _Finish(_HolderRequest):
    """Continues after a loss or a cancellation, because the job has already ended."""

    def wanted(self) -> bool:
        return now() < self.deadline()


class Attempt:
    """One call of `once` or `once_async`."""

    def __init__(self, lock: Lock, run_id: RunID, wait: Seconds | None, *, retry: bool, rerun: bool, retention: Seconds | None) -> None:
        check_flags(retry=retry, rerun=rerun)
        retention_ms = 0 if retention is None else round(seconds("retention", retention, 0.001, DECADE) * 1000)
        self._options = {"retry": retry, "rerun": rerun, "retentionMs": retention_ms}
        self._lock = lock
        self._query = query(lock._terms.paths[0], run_id)
        self._is_scheduled = isinstance(run_id, Schedule)
        self._waits_until_next = self._is_scheduled and wait is None
        self._wait = _RESOLVE_WAIT if self._waits_until_next else check_wait(wait)
        self._start_by, self._skip_warning = math.inf, ""
        self._enclosing: list[Claim] = []
        self._finish: _Finish | None = None
        self._succeeded = False

    def run(self, job: Callable[[Grant], object]) -> bool:
        _check_job(job)
        if inspect.iscoroutinefunction(job) or inspect.iscoroutinefunction(type(job).__call__):
            raise TypeError("the job is an `async def`: use once_async")
        if not blocking(self._is_due)():
            return False
        while True:
            with self._retrying_lost_start():
                return self._run_locked(job)

    def _run_locked(self, job: Callable[[Grant], object]) -> bool:
        with self._ignoring_late_loss(), self._lock as grant:
            if not blocking(self._start)(grant):
                return False
            try:
                with self._running(grant):
                    _check_result(job(grant))
            finally:
                blocking(self._wait_until_recorded)()
        return True

    async def run_async(self, job: Callable[[Grant], Awaitable[object]]) -> bool:
        _check_job(job)
        if not await self._is_due():
            return False
        while True:
            with self._retrying_lost_start():
                return await self._run_locked_async(job)

    async def _run_locked_async(self, job: Callable[[Grant], Awaitable[object]]) -> bool:
        with self._ignoring_late_loss():
            async with self._lock as grant:
                if not await self._start(grant):
                    return False
                try:
                    with self._running(grant):
                        result = job(grant)
                        _check_result(await result if inspect.isawaitable(result) else result)
                finally:
                    await self._wait_until_recorded()
        await self._wait_until_recorded()  # a late loss cancels the first wait
        return True

    async def _is_due(self) -> bool:
        """Resolves the run ID up front, so that it cannot change while waiting for the lock."""
        core = self._lock._get_core()
        if outer := self._lock._outer(core):
            self._enclosing = outer.stack()
        began = time.time()
        request = WaitingRequest(core, "RunService/GetRun", self._query, self._wait)
        request.terms = request.terms._replace(campaign=self._is_scheduled)  # a campaign keeps waiting during outages
        status = await request.send(self._enclosing)
        self._query = {"path": self._query["path"], "id": status["id"]}
        self._skip_warning = status.get("skipWarning", "")
        if status.get("run", {}).get("state") == _SUCCEEDED and not self._options["rerun"]:
            self._report_skip()
            return False
        self._deadline = began + self._wait
        if self._waits_until_next:
            self._deadline = min(time_of(status["nextTime"]).timestamp(), began + 30 * DAY)
            self._start_by = self._deadline if self._deadline > began else began + _LATE_START_LIMIT
        self._prepare_request()
        return True

    def _prepare_request(self) -> None:
        wait = max(self._deadline - time.time(), 0) if self._is_scheduled else self._wait
        self._lock._terms = self._lock._terms._replace(wait=wait, campaign=self._is_scheduled)
        self._nonce, self._is_starting = os.urandom(16).hex(), False

    @contextmanager
    def _retrying_lost_start(self) -> Iterator[None]:
        """Lets a scheduled run wait again if it lost its lock before the job was called."""
        try:
            yield
        except LockLost:
            if not (self._is_scheduled and self._is_starting and time.time() < self._deadline):
                raise
            self._prepare_request()

    def _report_skip(self) -> None:
        if self._skip_warning:
            logger.warning("%s: %s", self._query["path"], self._skip_warning)

    async def _start(self, grant: Grant) -> bool:
        """Returns False if the run succeeded while this call was waiting for the lock."""
        if time.time() > self._start_by:
            raise NotAcquired(f"not running {self._query['id']!r} of {grant.path}: the next scheduled time has passed", "timed_out")
        core, self._is_starting = grant._claim.core, True
        body = {**self._query, **self._options, "token": grant.token, "nonce": self._nonce, "host": core.hostname}
        try:
            await _HolderRequest(grant, "RunService/StartRun", body).wait()
            return True
        except Error as error:
            grant.check()
            if error.reason in ("not_holder", "revoked"):
                raise LockLost(str(error), error.reason) from None
            if error.reason != "already_run":
                raise
            status = await Request(core, "RunService/GetRun", self._query).wait()
            if "run" not in status:
                raise
        run = run_of(status["run"])
        if run.state == "succeeded":
            self._report_skip()
            return False
        reason, problem = ("failed", "has failed") if run.state == "failed" else ("unfinished", "was started and never finished")
        raise RunRejected(f"not running {run.id!r} of {run.path}: the run {problem} on {run.host}; pass retry=True to rerun", reason)

    @contextmanager
    def _running(self, grant: Grant) -> Iterator[None]:
        """Wraps the job and records its outcome. A cancellation or signal leaves the run unfinished."""
        grant.check()  # if the start was slow, the next holder may already be running
        self._is_starting = False
        before = _run_id.set(self._query["id"])
        try:
            yield
        except (Exception, SystemExit) as error:
            if isinstance(error, SystemExit) and _from_signal_handler(error):
                raise
            if isinstance(error, SystemExit) and error.code in (0, None):
                self._report(grant, _SUCCEEDED)
            else:
                with suppress(Error):  # the job's error matters more
                    self._report(grant, _FAILED)
            raise
        finally:
            _run_id.reset(before)
        self._report(grant, _SUCCEEDED)

    def _report(self, grant: Grant, outcome: str) -> None:
        # The job may have returned early if its lock or an enclosing lock was lost.
        grant.check()
        for claim in self._enclosing:
            if loss := claim.loss():
                raise loss
        self._finish = _Finish(grant, "RunService/FinishRun", {**self._query, "nonce": self._nonce, "outcome": outcome})
        self._succeeded = outcome == _SUCCEEDED

    async def _wait_until_recorded(self) -> None:
        try:
            if self._finish:
                await self._finish.wait()
        except Error as error:
            if self._succeeded:
                raise type(error)(f"the job succeeded, but recording its outcome failed: {error}", error.reason) from None

    @contextmanager
    def _ignoring_late_loss(self) -> Iterator[None]:
        """It is harmless to lose the lock after the job returns."""
        try:
            yield
        except LockLost:
            if not self._succeeded:
                raise


def _from_signal_handler(error: BaseException) -> bool:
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
        inspect.signature(job, follow_wrapped=False).bind(None)
    except TypeError:
        raise TypeError("the job must take one argument, the grant") from None
    except ValueError:
        pass  # some built-in functions have no signature


def _check_result(result: object) -> None:
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f"the job returned a {type(result).__name__} instead of completing its work")
