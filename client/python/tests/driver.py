"""The processes of e2e/clients_*_test.go. client/typescript/test/driver.ts does the same."""

import asyncio
import dataclasses
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import lockstep


def count(folder: str, number: str) -> None:
    """Adds 50 to a counter. Every second process uses asyncio."""
    counter, added = Path(folder, "counter"), 0
    request = lockstep.lock("/counter", ttl=6, margin=2)

    def add(grant: lockstep.Grant) -> None:
        nonlocal added
        begin = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        grant.check()
        value = int(counter.read_text())
        time.sleep(0.002)
        while Path(folder, f"pause-{value}").exists():
            time.sleep(0.01)
        end = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        grant.check()
        with counter.open("r+") as file:
            file.write(f"{value + 1:04}")
        added += 1
        print("held", grant.token, grant.floor, begin, end)

    async def add_in_task() -> None:
        async with request as grant:
            add(grant)

    print("ready")
    input()
    while added < 50:
        with suppress(lockstep.LockLost):
            if int(number) % 2:
                asyncio.run(add_in_task())
            else:
                with request as grant:
                    add(grant)


def hold(path: str, ttl: str) -> None:
    """Holds a lock until a line arrives."""

    def on_lost(loss: lockstep.LockLost) -> None:
        now, left = time.time(), grant.remaining()
        print("lost", loss.reason, int(now * 1000), int(left * 1000))

    with lockstep.lock(path, ttl=float(ttl), margin=float(ttl) / 4, value="mine", on_lost=on_lost) as grant:
        print("holds", grant.token)
        input()
    print("released")


def wait(path: str, timeout: str) -> None:
    """Waits for a lock as long as a node serves the request."""
    lockstep.Client(timeout=float(timeout)).lock(path).acquire().release()


def queue(path: str) -> None:
    """Waits ten times at once for a lock."""
    work = lockstep.lock(path, ttl=4)(lambda _: lockstep.current_grant().check())
    with ThreadPoolExecutor(10) as pool:
        list(pool.map(work, range(10)))


def churn(path: str) -> None:
    """Takes locks in many ways and gives up many requests. Then it keeps its session until a line arrives."""
    inside = 0

    async def step(number: int) -> None:
        nonlocal inside
        paths = [path + "/a", path + "/b"][: 1 + number % 2]
        async with lockstep.lock(*paths, hold=600 if number % 3 else None, value="" if number % 5 else "mine"):
            inside += 1
            try:
                await asyncio.sleep(0.002)
                assert inside == 1
            finally:
                inside -= 1

    async def work(impatient: bool) -> None:
        for number in range(30):
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(step(number), number / 200 if impatient else None)

    async def main() -> None:
        await asyncio.gather(*map(work, [False, True] * 4))

    asyncio.run(main())
    print("done")
    input()


def observe(path: str) -> None:
    """Prints the leaders of an election."""
    for leader in lockstep.client.observe(path):
        print("leader", leader.name if leader else "none")


def outage(path: str) -> None:
    """Holds two locks and watches. Once the service is down, it tries until the circuit breaker has opened and closed again."""

    def attempt() -> str:
        time.sleep(0.05)
        try:
            lockstep.lock(path + "/tried", wait=0, detached=True).acquire().release()
        except lockstep.Error as error:
            return error.reason
        return "granted"

    kept, freed = (lockstep.lock(path + name, ttl=120, detached=True).acquire() for name in ("/kept", "/freed"))
    kinds = (event.kind for event in lockstep.client.watch(path + "/idle", confirm=True))
    assert "confirmed" in kinds
    print("ready")
    assert "unconfirmed" in kinds and "circuit_open" in (attempt() for _ in range(3))
    patient = ThreadPoolExecutor().submit(lambda: lockstep.lock(path + "/freed").acquire().release())
    freed.release()
    print("open")
    while attempt() != "granted":
        pass
    patient.result()
    kept.check()
    assert "confirmed" in kinds
    print("closed")


def share(path: str, count: str) -> None:
    """Begins 30 equal watches while the value counts up. Then it reads one after the other, so that the buffers of most overflow."""
    watches = []
    for _ in range(30):
        watches.append(lockstep.client.watch(path))
        next(watches[-1])
    print("ready")
    for watch in watches:
        values = (int(event.value.data) for event in watch if event.value.data)
        for expected in range(next(values) + 1, int(count) + 1):
            assert next(values) == expected
    print("complete")
    input()


def pairs(path: str) -> None:
    """Takes and frees a lock as often as each line says."""
    for line in sys.stdin:
        for _ in range(int(line)):
            with lockstep.lock(path):
                pass
        print("done")


def find(cases: str) -> None:
    """Prints the configuration of each case."""
    for case in json.loads(Path(cases).read_bytes()):
        os.environ.update(case["env"])
        os.chdir(case["dir"])
        try:
            config = dataclasses.asdict(lockstep.Client(**case["options"]).config)
            print(json.dumps({name.replace("_", ""): value for name, value in config.items()}))
        except lockstep.ConfigError as error:
            print(json.dumps({"error": str(error)}))


try:
    globals()[sys.argv[1]](*sys.argv[2:])
except lockstep.Error as failure:
    sys.exit(f"failed {type(failure).__name__} {failure}")
