"""Run IDs and run records. The server resolves schedules and normalizes timestamps."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

from ._link import WantedCheck
from ._listing import Send, list_pages
from ._lock_spec import check_paths
from ._router import Router

if TYPE_CHECKING:
    from . import _messages
    from ._messages import GetRun, ListRuns, ListRunsResponse


class Schedule(NamedTuple):
    """Describes when your scheduler starts a job. The run ID is the most recent scheduled time."""

    cron: str
    """A five-field cron expression, such as "0 2 * * *", or a shorthand such as "@daily"."""
    time_zone: str
    """The scheduler's IANA time zone, such as "Europe/Berlin" or "UTC"."""
    start: datetime | None = None
    """When the scheduler started the job. The default is the time of the call. Set it if you retry calls."""


RunID = str | datetime | Schedule


class Run(NamedTuple):
    """The record of a run ID. It describes the latest attempt."""

    path: str
    id: str
    state: str
    """One of "running", "succeeded", "failed" and "unfinished"."""
    attempts: int
    token: int
    principal: str
    host: str
    start: datetime
    """From the server's wall clock, in whole seconds. For display only."""
    duration: float
    """In seconds, or 0 while the run is in progress."""


def parse_timestamp(text: str) -> datetime:
    """Parses a UTC timestamp from the server, in whole seconds."""
    return datetime.fromisoformat(text).replace(microsecond=0)


def parse_run(message: _messages.Run) -> Run:
    return Run(
        path=message["path"],
        id=message["id"],
        state=message["state"].removeprefix("RUN_STATE_").lower(),
        attempts=message["attempts"],
        token=int(message["token"]),
        principal=message.get("principal", ""),
        host=message.get("host", ""),
        start=parse_timestamp(message["startTime"]),
        duration=int(message.get("durationMs", 0)) / 1000,
    )


def build_run_query(path: str, run_id: RunID) -> GetRun:
    check_paths(path)
    if isinstance(run_id, Schedule):
        if not isinstance(run_id.cron, str) or not isinstance(run_id.time_zone, str):
            raise TypeError('cron and time_zone must be strings, as in Schedule("0 2 * * *", "Europe/Berlin")')
        start = datetime.now(UTC) if run_id.start is None else run_id.start
        return {"path": path, "schedule": run_id.cron, "timeZone": run_id.time_zone, "startTime": _format_timestamp(start)}
    if not isinstance(run_id, (str, datetime)):
        raise TypeError(f"run ID must be a str, a datetime or a Schedule, not {type(run_id).__name__}")
    return {"path": path, "id": run_id if isinstance(run_id, str) else _format_timestamp(run_id)}


def _format_timestamp(time: datetime) -> str:
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise ValueError(f"{time!r} must be a datetime with a time zone, so that all hosts agree on the instant")
    return time.astimezone(UTC).isoformat()


async def list_runs(router: Router, prefix: str, is_wanted: WantedCheck) -> list[Run]:
    async def read_page(send: Send, previous: ListRunsResponse | None) -> ListRunsResponse:
        after: ListRuns = {"afterPath": previous["runs"][-1]["path"], "afterId": previous["runs"][-1]["id"]} if previous else {}
        return (await send({"listRuns": {**after, "prefix": prefix}}))["runList"]

    pages = await list_pages(router, prefix, read_page, is_wanted)
    return sorted((parse_run(run) for page in pages for run in page.get("runs", ())), key=lambda run: run.path)
