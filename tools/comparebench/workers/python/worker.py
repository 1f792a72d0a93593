"""The benchmark worker for the Python client, kazoo, aiozk and nats-py. The protocol is described in ../../worker.go."""

import json
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager

# The time to the first lock must include only the libraries that are in use.
lazy import asyncio
lazy from concurrent.futures import ThreadPoolExecutor

lazy import aiozk  # type: ignore[import-not-found]
lazy import lockstep
lazy import nats  # type: ignore[import-not-found]
lazy from kazoo.client import KazooClient  # type: ignore[import-not-found]

ZOOKEEPER = os.environ.get("ZOOKEEPER")
NATS_KEY_BUSY = 10164
NATS = os.environ.get("NATS")


def now_micros() -> int:
    return time.monotonic_ns() // 1000


def read_loads() -> Iterator[tuple[int, float, list[str]]]:
    """Yields the deadline, the hold time in seconds and the paths of each load."""
    for line in sys.stdin:
        duration_ms, hold_ms, *paths = line.split()
        yield now_micros() + 1000 * int(duration_ms), int(hold_ms) / 1000, paths


def run_thread(new_lock: Callable[[str], AbstractContextManager[object]], path: str, deadline: int, hold_time: float) -> list[int]:
    times: list[int] = []
    while not times or now_micros() < deadline:
        with new_lock(path):
            times.append(now_micros())
            if hold_time:
                time.sleep(hold_time)
            times.append(now_micros())
    return times


async def run_task(
    new_lock: Callable[[str], AbstractAsyncContextManager[object]], path: str, deadline: int, hold_time: float
) -> list[int]:
    times: list[int] = []
    while not times or now_micros() < deadline:
        async with new_lock(path):
            times.append(now_micros())
            if hold_time:
                await asyncio.sleep(hold_time)
            times.append(now_micros())
    return times


def serve_with_threads(new_lock: Callable[[str], AbstractContextManager[object]]) -> None:
    for deadline, hold_time, paths in read_loads():
        with ThreadPoolExecutor(len(paths)) as pool:
            callers = [pool.submit(run_thread, new_lock, path, deadline, hold_time) for path in paths]
        print(json.dumps([caller.result() for caller in callers]), flush=True)


async def serve_with_tasks(new_lock: Callable[[str], AbstractAsyncContextManager[object]]) -> None:
    loads = read_loads()
    while load := await asyncio.to_thread(next, loads, None):  # aiozk sends its heartbeats from the event loop
        deadline, hold_time, paths = load
        print(json.dumps(await asyncio.gather(*(run_task(new_lock, path, deadline, hold_time) for path in paths))), flush=True)


def run_kazoo() -> None:
    client = KazooClient(ZOOKEEPER, timeout=30)
    client.start()
    serve_with_threads(client.Lock)
    client.stop()


async def run_aiozk() -> None:
    client = aiozk.ZKClient(ZOOKEEPER, session_timeout=30)
    await client.start()
    await serve_with_tasks(client.recipes.Lock)
    await client.close()


async def run_nats() -> None:
    """Uses the lock from ../../nats.go, but fails instead of waiting."""
    connection = await nats.connect(NATS, allow_reconnect=False)
    stream = connection.jetstream()
    bucket = await stream.key_value("locks")
    deletions: dict[str, int] = {}

    async def delete(path: str, revision: int) -> int:
        headers = {"KV-Operation": "DEL", "Nats-Expected-Last-Subject-Sequence": str(revision)}
        try:
            return int((await stream.publish(f"$KV.locks.{path}", headers=headers)).seq)
        except nats.js.errors.APIError as error:
            if error.err_code != NATS_KEY_BUSY:
                raise
            return await delete(path, revision)

    @asynccontextmanager
    async def lock(path: str) -> AsyncIterator[None]:
        try:
            revision = await bucket.update(path, b"", last=deletions.get(path, 0))
        except nats.js.errors.KeyWrongLastSequenceError:  # the deletion has expired, or the key is busy
            revision = await bucket.create(path, b"")
        yield
        deletions[path] = await delete(path, revision)

    await serve_with_tasks(lock)
    await connection.close()


if NATS:  # nats-py has no API for threads
    asyncio.run(run_nats())
elif sys.argv[1] == "asyncio":
    asyncio.run(run_aiozk() if ZOOKEEPER else serve_with_tasks(lockstep.lock))
elif ZOOKEEPER:
    run_kazoo()
else:
    serve_with_threads(lockstep.lock)
