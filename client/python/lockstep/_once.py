"""Runs each tick of a job once. client/DESIGN.md describes the record, which the clients of all languages share."""

from __future__ import annotations

import inspect
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from . import _native
from ._errors import Error, TickRefused
from ._grant import Grant
from ._lock import Lock
from ._terms import check_flags

if TYPE_CHECKING:
    from ._client import Client

_HEADER = "lockstep ticks 1"
_MAX_TICKS = 32
_MAX_HOST = 32
_ID = "[!-~]{1,80}"
_HOST = f"[!-~]{{1,{_MAX_HOST}}}"
_TIME = "0000-00-00T00:00:00Z".replace("0", "[0-9]")


class Record:
    """The value of a job's lock."""

    def __init__(self, path: str, data: bytes) -> None:
        self._path, self._forgotten = path, ""
        self._ticks: dict[str, tuple[str, str]] = {}  # state and host, in the order of the first start
        header, *lines = (data.decode("latin-1") or _HEADER).removesuffix("\n").split("\n")
        foreign = "the value of the lock is not a record of ticks"
        if header != _HEADER:
            raise TickRefused(f"{path}: {foreign}: give the job a path of its own", "no_record")
        for number, line in enumerate(lines, 2):
            tick = re.fullmatch(f"(started|done|failed) ({_ID}) ({_HOST})", line)
            if number == 2 and re.fullmatch(f"forgotten {_TIME}", line):
                self._forgotten = line.split()[1]
            elif tick and tick[2] not in self._ticks and len(self._ticks) < _MAX_TICKS:
                self._ticks[tick[2]] = tick[1], tick[3]
            else:
                raise TickRefused(f"{path}: {foreign}: correct or remove line {number}", "no_record")

    def is_due(self, tick: str, retry: bool) -> bool:
        state, host = self._ticks.get(tick, ("", ""))
        refusal = f"not running {tick} of {self._path}: the tick"
        if not state and re.fullmatch(_TIME, tick) and tick <= self._forgotten:
            raise TickRefused(f"{refusal} is older than the record, and may have run: check the clocks of the hosts", "too_old")
        if state == "failed" and not retry:
            raise TickRefused(f"{refusal} has run and failed, on host {host}; retry=True runs it again", "failed")
        if state == "started" and not retry:
            raise TickRefused(f"{refusal} was started and never finished, on host {host}; retry=True runs it again", "unfinished")
        return state != "done"

    def mark(self, tick: str, state: str) -> str:
        """Sets the state of a tick, and returns the new value of the lock."""
        host = _native.sockets.gethostname()[:_MAX_HOST]
        self._ticks[tick] = state, host if re.fullmatch(_HOST, host) else "unknown"
        if len(self._ticks) > _MAX_TICKS:
            self._drop_first()
        lines = [_HEADER, f"forgotten {self._forgotten}"] if self._forgotten else [_HEADER]
        lines += [f"{state} {tick} {host}" for tick, (state, host) in self._ticks.items()]
        return "\n".join(lines) + "\n"

    def _drop_first(self) -> None:
        dropped = next(iter(self._ticks))
        del self._ticks[dropped]
        # A tick that ran before an earlier one may come from a clock in the future. It must not block all ticks up to its time.
        ahead = any(re.fullmatch(_TIME, tick) and tick < dropped for tick in self._ticks)
        if re.fullmatch(_TIME, dropped) and not ahead:
            self._forgotten = max(self._forgotten, dropped)


def _check(tick: str, job: object, retry: bool) -> None:
    check_flags(retry=retry)
    if not isinstance(tick, str):
        raise TypeError(f"a tick is a str, not {type(tick).__name__}")
    if not re.fullmatch(_ID, tick):
        raise ValueError(f"invalid tick {tick[:100]!r}: want 1 to 80 printable ASCII characters, and no space")
    if not callable(job) or inspect.isgeneratorfunction(job) or inspect.isasyncgenfunction(job):
        raise TypeError("the job must be a function, and no generator")
    try:
        inspect.signature(job, follow_wrapped=False).bind(None)  # a wrong call would use up the tick
    except TypeError:
        raise TypeError("the job must take one argument, the grant") from None
    except ValueError:
        pass  # some built-in functions have no signature


def run(client: Client, lock: Lock, tick: str, job: Callable[[Grant], object], retry: bool) -> bool:
    _check(tick, job, retry)
    if inspect.iscoroutinefunction(job):
        raise TypeError("the job is an `async def`: use once_async")
    with lock as grant:
        record = Record(grant.path, client.get_value(grant.path).data)
        if not record.is_due(tick, retry):
            return False
        grant.set_value(record.mark(tick, "started"))
        try:
            grant.check()
            if inspect.isawaitable(job(grant)):
                raise TypeError("the job has returned an awaitable: use once_async")
        except Exception:
            with suppress(Error):  # the job's error matters more
                grant.set_value(record.mark(tick, "failed"))
            raise
        grant.set_value(record.mark(tick, "done"))
    return True


async def run_async(client: Client, lock: Lock, tick: str, job: Callable[[Grant], Awaitable[object]], retry: bool) -> bool:
    _check(tick, job, retry)
    async with lock as grant:
        record = Record(grant.path, (await client.get_value_async(grant.path)).data)
        if not record.is_due(tick, retry):
            return False
        await grant.set_value_async(record.mark(tick, "started"))
        try:
            grant.check()
            result = job(grant)
            if inspect.isawaitable(result):  # a plain function has done its work by now
                await result
        except Exception:
            with suppress(Error):  # the job's error matters more
                await grant.set_value_async(record.mark(tick, "failed"))
            raise
        await grant.set_value_async(record.mark(tick, "done"))
    return True
