"""Runs a job once per run ID. client/DESIGN.md describes the record, which the clients of all languages share."""

from __future__ import annotations

import inspect
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress

from . import _native
from ._errors import Error, RunRejected
from ._grant import Grant
from ._lock import Lock
from ._reads import Value
from ._terms import check_flags

_HEADER = "lockstep runs 1"
_MAX_RUNS = 32
_MAX_HOST = 32
_ID = "[!-~]{1,80}"
_HOST = f"[!-~]{{1,{_MAX_HOST}}}"
_TIME = "0000-00-00T00:00:00Z".replace("0", "[0-9]")


class Record:
    """The value of a job's lock."""

    def __init__(self, path: str, data: bytes) -> None:
        self._path, self._forgotten = path, ""
        self._runs: dict[str, tuple[str, str]] = {}  # state and host, in the order of the first start
        header, *lines = (data.decode("latin-1") or _HEADER).removesuffix("\n").split("\n")
        foreign = "the value of the lock is not a record of run IDs"
        if header != _HEADER:
            raise RunRejected(f"{path}: {foreign}: give the job a path of its own", "no_record")
        for number, line in enumerate(lines, 2):
            entry = re.fullmatch(f"(started|done|failed) ({_ID}) ({_HOST})", line)
            if number == 2 and re.fullmatch(f"forgotten {_TIME}", line):
                self._forgotten = line.split()[1]
            elif entry and entry[2] not in self._runs and len(self._runs) < _MAX_RUNS:
                self._runs[entry[2]] = entry[1], entry[3]
            else:
                raise RunRejected(f"{path}: {foreign}: correct or remove line {number}", "no_record")

    def is_due(self, run_id: str, retry: bool) -> bool:
        state, host = self._runs.get(run_id, ("", ""))
        rejection = f"not running {run_id} of {self._path}: the run"
        if not state and re.fullmatch(_TIME, run_id) and run_id <= self._forgotten:
            raise RunRejected(f"{rejection} is older than the record, and may have run: check the clocks of the hosts", "too_old")
        if state == "failed" and not retry:
            raise RunRejected(f"{rejection} has failed, on host {host}; retry=True runs it again", "failed")
        if state == "started" and not retry:
            raise RunRejected(f"{rejection} was started and never finished, on host {host}; retry=True runs it again", "unfinished")
        return state != "done"

    def mark(self, run_id: str, state: str) -> str:
        """Sets the state of a run ID, and returns the new value of the lock."""
        host = _native.sockets.gethostname()[:_MAX_HOST]
        self._runs[run_id] = state, host if re.fullmatch(_HOST, host) else "unknown"
        if len(self._runs) > _MAX_RUNS:
            self._drop_first()
        lines = [_HEADER, f"forgotten {self._forgotten}"] if self._forgotten else [_HEADER]
        lines += [f"{state} {run_id} {host}" for run_id, (state, host) in self._runs.items()]
        return "\n".join(lines) + "\n"

    def _drop_first(self) -> None:
        dropped = next(iter(self._runs))
        del self._runs[dropped]
        # A run that ran before an earlier one may come from a clock in the future. It must not block all run IDs up to its time.
        ahead = any(re.fullmatch(_TIME, run_id) and run_id < dropped for run_id in self._runs)
        if re.fullmatch(_TIME, dropped) and not ahead:
            self._forgotten = max(self._forgotten, dropped)


def _check(run_id: str, job: object, retry: bool) -> None:
    check_flags(retry=retry)
    if not isinstance(run_id, str):
        raise TypeError(f"a run ID is a str, not {type(run_id).__name__}")
    if not re.fullmatch(_ID, run_id):
        raise ValueError(f"invalid run ID {run_id[:100]!r}: want 1 to 80 printable ASCII characters, and no space")
    if not callable(job) or inspect.isgeneratorfunction(job) or inspect.isasyncgenfunction(job):
        raise TypeError("the job must be a function, and no generator")
    try:
        inspect.signature(job, follow_wrapped=False).bind(None)  # a wrong call would use up the run ID
    except TypeError:
        raise TypeError("the job must take one argument, the grant") from None
    except ValueError:
        pass  # some built-in functions have no signature


def run(read: Callable[[str], Value], lock: Lock, run_id: str, job: Callable[[Grant], object], retry: bool) -> bool:
    _check(run_id, job, retry)
    if inspect.iscoroutinefunction(job):
        raise TypeError("the job is an `async def`: use once_async")
    with lock as grant:
        record = Record(grant.path, read(grant.path).data)
        if not record.is_due(run_id, retry):
            return False
        grant.set_value(record.mark(run_id, "started"))
        try:
            grant.check()
            if inspect.isawaitable(job(grant)):
                raise TypeError("the job has returned an awaitable: use once_async")
        except Exception:
            with suppress(Error):  # the job's error matters more
                grant.set_value(record.mark(run_id, "failed"))
            raise
        grant.set_value(record.mark(run_id, "done"))
    return True


async def run_async(
    read: Callable[[str], Awaitable[Value]], lock: Lock, run_id: str, job: Callable[[Grant], Awaitable[object]], retry: bool
) -> bool:
    _check(run_id, job, retry)
    async with lock as grant:
        record = Record(grant.path, (await read(grant.path)).data)
        if not record.is_due(run_id, retry):
            return False
        await grant.set_value_async(record.mark(run_id, "started"))
        try:
            grant.check()
            result = job(grant)
            if inspect.isawaitable(result):  # a plain function has done its work by now
                await result
        except Exception:
            with suppress(Error):  # the job's error matters more
                await grant.set_value_async(record.mark(run_id, "failed"))
            raise
        await grant.set_value_async(record.mark(run_id, "done"))
    return True
