"""Splits 16 partitions among the live workers. Usage: python worker.py NAME TTL_SECONDS"""

import asyncio
import logging
import signal
import sys

import lockstep

PARTITION_COUNT = 16
log = logging.getLogger("worker")


async def process_partition(partition: int, grant: lockstep.Grant) -> None:
    print(f"started partition {partition} with token {grant.token}", flush=True)
    try:
        while True:
            grant.check()
            await asyncio.sleep(1)  # Do one step here, and fence its writes with grant.token and grant.floor.
    finally:
        print(f"stopped partition {partition}", flush=True)


async def run_partition(client: lockstep.Client, partition: int) -> None:
    while True:
        try:
            async with client.lock(f"/app/partitions/{partition}") as grant:  # A loss cancels the block.
                await process_partition(partition, grant)
        except Exception:
            log.exception("retrying partition %d", partition)
            await asyncio.sleep(1)


async def follow_assignment(client: lockstep.Client, group: lockstep.Group, name: str) -> None:
    running: dict[int, asyncio.Task[None]] = {}
    async with asyncio.TaskGroup() as tasks, group.watch() as views:
        async for view in views:
            members = view.members
            for partition in range(PARTITION_COUNT):
                is_assigned = bool(members) and members[partition % len(members)].name == name
                if is_assigned and partition not in running:
                    running[partition] = tasks.create_task(run_partition(client, partition))
                elif not is_assigned and partition in running:
                    running.pop(partition).cancel()


async def main(client: lockstep.Client, name: str) -> None:
    group = client.group("/app/workers")
    async with group.join(name, "ready") as me, asyncio.TaskGroup() as tasks:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, tasks.cancel)
        tasks.create_task(follow_assignment(client, group, name))
        await me.ended.wait_async()
        me.check()  # Raises LockLost, which cancels the tasks.


if __name__ == "__main__":
    with lockstep.Client(ttl=int(sys.argv[2])) as client:
        asyncio.run(main(client, sys.argv[1]))
