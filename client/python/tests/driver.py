"""The Python driver of the conformance suite. e2e/conformance/README.md describes the protocol."""

import asyncio
import gc
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from queue import SimpleQueue
from typing import Any

import lockstep

clients: dict[str, lockstep.Client] = {}
calls: dict[str, DriverCall] = {}


def format_members(members: Iterable[lockstep.Member]) -> str:
    return " ".join(f"{member.name}={member.data.decode()}" for member in members)


class DriverCall:
    """One request. Each `op_` method implements an operation, and returns its result."""

    task: asyncio.Task[None]
    grant: lockstep.Grant
    member: lockstep.Membership | None = None

    def __init__(self, line: str) -> None:
        self.id, self.op, *words = line.split()
        self.paths = [word for word in words if word.startswith("/")]
        self.args = dict(word.partition("=")[::2] for word in words if not word.startswith("/"))
        # Jobs to run inside this call's block, followed by None to leave it.
        self.jobs: asyncio.Queue[Callable[[], object] | None] = asyncio.Queue()
        self.thread_jobs: SimpleQueue[Callable[[], object] | None] = SimpleQueue()

    @property
    def client(self) -> lockstep.Client:
        return clients[self.args["client"]]

    @property
    def target_call(self) -> DriverCall:
        return calls[self.args["call"]]

    @property
    def margin(self) -> float:
        return float(calls[self.args["client"]].args["ttl"]) * 2 / 5

    def emit(self, event: str) -> None:
        os.write(1, f"{self.id} {' '.join(event.split())}\n".encode())

    def emit_error(self, error: Exception) -> None:
        kind = "Rejected" if isinstance(error, ValueError) else type(error).__name__
        self.emit(f"error {kind} {getattr(error, 'reason', '')}: {error}")

    def parse_options(self, **types: Callable[[str], object]) -> dict[str, Any]:
        return {name: parse(self.args[name]) for name, parse in types.items() if name in self.args}

    def start(self) -> None:
        outer = calls.get(self.args.get("within", ""))
        if "blocking" not in self.args:
            self.task = asyncio.create_task(self.run())
        elif outer and "blocking" in outer.args:
            del self.args["within"]  # the enclosing `with` implies it
            outer.thread_jobs.put(self.run_blocking)
        else:
            threading.Thread(target=self.run_blocking, daemon=True).start()

    async def run(self) -> None:
        try:
            result = await getattr(self, "op_" + self.op.replace("-", "_"))()
            self.emit("ok" if result is None else f"ok {result}")
        except asyncio.CancelledError:
            self.emit("error Canceled :")
        except Exception as error:
            self.emit_error(error)

    def run_blocking(self) -> None:
        try:
            result = self.call_blocking_api()
            self.emit("ok" if result is None else f"ok {result}")
        except Exception as error:
            self.emit_error(error)

    def call_blocking_api(self) -> object:
        """Except for locks, it supports only the arguments that BenchmarkGrowth uses."""
        client, args, path = self.client, self.args, next(iter(self.paths), "")
        match self.op:
            case "lock" | "acquire":
                self.run_blocking_block(self.build_lock())
            case "elect":
                self.run_blocking_block(client.elect(path, args["name"]))
            case "barrier":
                self.run_blocking_block(client.double_barrier(path, int(args["count"])))
            case "once":
                return int(client.once(path, args["run"], self.block_until_released))
            case "join":
                with client.group(path).join(args["name"], args["data"]) as member:
                    self.emit(f"held {member.token} 0")
                    self.thread_jobs.get()
            case "lease":
                return client.acquire_lease(path, ttl=float(args["ttl"])).secret
            case "set":
                return client.set_value(path, args["value"])
            case "allow":
                return int(self.limiter(path).allow())
            case "wait":
                self.limiter(path).wait()
            case "gate-wait":
                client.gate(path).wait()
            case "watch":
                for event in client.watch(path, recursive=True):
                    self.report_event(event)
            case "follow":
                for value in client.follow_value(path):
                    self.emit(f"value {value.version} {value.data.decode()}")
            case "group":
                for view in client.group(path).watch():
                    self.emit(f"view {len(view)}")
            case "close":
                client.close()
            case _:
                raise NotImplementedError(self.op)
        return None

    def run_blocking_block(self, lock: lockstep.Lock | lockstep.DoubleBarrier) -> None:
        with lock as grant:
            self.block_until_released(grant)

    def block_until_released(self, grant: lockstep.Grant) -> None:
        if "closing" in self.args:
            self.client.close()
        self.report_held(grant)
        while job := self.thread_jobs.get():
            job()

    def parse_queue_options(self) -> dict[str, Any]:
        return {"priority": int(self.args.get("priority", 0)), "lock_delay": float(self.args.get("delay", 0))}

    def build_lock(self) -> lockstep.Lock:
        options = self.parse_options(wait=float, hold=float, permits=int, total_permits=int, within=lambda id: calls[id].grant)
        options |= self.parse_queue_options()
        if self.op == "drop":
            options["margin"] = 0.1
        elif "hold" not in options:
            options["margin"] = self.margin
        return self.client.lock(
            *self.paths, shared="shared" in self.args, reentrant="reentrant" in self.args, on_lost=self.report_lost, **options
        )

    def report_held(self, grant: lockstep.Grant) -> None:
        self.grant = grant
        self.emit(f"held {grant.token} {grant.floor}")

    def report_lost(self, loss: lockstep.LockLost) -> None:
        self.emit(f"lost {loss}")

    async def hold_until_released(self, grant: lockstep.Grant) -> None:
        if "closing" in self.args:
            with suppress(asyncio.CancelledError):
                await self.client.close_async()
        self.report_held(grant)
        await self.run_jobs_until_released()

    async def run_jobs_until_released(self) -> None:
        while True:
            with suppress(asyncio.CancelledError):  # only `release` stops the work
                if not (job := await self.jobs.get()):
                    return
                job()

    async def run_block(self, lock: lockstep.Lock | lockstep.DoubleBarrier) -> None:
        async with lock as grant:
            await self.hold_until_released(grant)

    async def op_open(self) -> None:
        clients[self.id] = lockstep.Client(**self.parse_options(ttl=float, timeout=float, label=str))

    async def op_close(self) -> None:
        await self.client.close_async()

    async def op_forget(self) -> None:
        del clients[self.args["client"]]

    async def op_lock(self) -> None:
        await self.run_block(self.build_lock())

    async def op_acquire(self) -> None:
        grant = await self.build_lock().acquire_async()
        await self.hold_until_released(grant)
        await grant.release_async()

    async def op_elect(self) -> None:
        await self.run_block(self.client.elect(self.paths[0], self.args["name"], on_lost=self.report_lost))

    async def op_adopt(self) -> None:
        await self.run_block(self.client.adopt(self.args["secret"], on_lost=self.report_lost))

    async def op_join(self) -> None:
        is_away = False

        def report_status(error: lockstep.Error | None) -> None:
            nonlocal is_away
            if is_away != bool(error):
                is_away = not is_away
                self.emit("away" if is_away else "back")

        async def report_end(member: lockstep.Membership) -> None:
            await member.ended.wait_async()
            try:
                member.check()
            except lockstep.LockLost as loss:
                self.report_lost(loss)

        join = self.client.group(self.paths[0]).join(
            self.args["name"], self.args["data"], strict="strict" in self.args, on_status=report_status if "status" in self.args else None,
            margin=self.margin, **self.parse_options(wait=float), **self.parse_queue_options(),
        )
        try:
            async with join as self.member:
                self.emit(f"held {self.member.token} 0")
                watcher = asyncio.create_task(report_end(self.member))
                await self.run_jobs_until_released()
                watcher.cancel()
        except lockstep.LockLost:
            if not self.member:  # `release` succeeds even after a strict member's loss
                raise

    async def op_withdraw(self) -> None:
        assert self.target_call.member
        await self.target_call.member.withdraw_async()

    async def op_members(self) -> str:
        return format_members(await self.client.group(self.paths[0]).members_async())

    async def op_group(self) -> None:
        async with self.client.group(self.paths[0]).watch() as views:
            async for view in views:
                parts = ("+", view.joined), ("~", view.updated), ("-", view.left)
                changes = " ".join(sign + member.name for sign, members in parts for member in members)
                self.emit(f"view {len(view)} {changes} {'' if 'brief' in self.args else format_members(view.members)}")

    async def op_freeze(self) -> None:
        group = self.client.group(self.paths[0])
        async with group.freeze(margin=self.margin, on_lost=self.report_lost, **self.parse_options(wait=float)) as frozen:
            self.emit(f"members {format_members(frozen.members)}")
            await self.hold_until_released(frozen.grant)

    async def op_barrier(self) -> None:
        options = self.parse_options(count=int, wait=float)
        await self.run_block(self.client.double_barrier(self.paths[0], margin=self.margin, on_lost=self.report_lost, **options))

    async def op_gate_close(self) -> None:
        await self.client.gate(self.paths[0]).close_async()

    async def op_gate_open(self) -> None:
        await self.client.gate(self.paths[0]).open_async()

    async def op_gate_wait(self) -> None:
        await self.client.gate(self.paths[0]).wait_async(**self.parse_options(wait=float))

    async def op_drop(self) -> None:
        with ThreadPoolExecutor() as pool:  # the acquiring thread exits, too
            await asyncio.wrap_future(pool.submit(lambda: self.build_lock().acquire().token))

    async def op_release(self) -> None:
        self.target_call.jobs.put_nowait(None)
        self.target_call.thread_jobs.put(None)

    async def op_cancel(self) -> None:
        if not hasattr(self.target_call, "grant") and not self.target_call.member:
            self.target_call.task.cancel()

    async def op_check(self) -> None:
        (self.target_call.member or self.target_call.grant).check()

    async def op_extend(self) -> None:
        await self.target_call.grant.extend_async(float(self.args["hold"]))

    async def op_write(self) -> int:
        if self.target_call.member:
            return await self.target_call.member.set_data_async(self.args["value"])
        return await self.target_call.grant.set_value_async(self.args["value"])

    async def op_set(self) -> int:
        return await self.client.set_value_async(self.paths[0], self.args["value"], **self.parse_options(if_version=int))

    async def op_get(self) -> str:
        return (await self.client.get_value_async(self.paths[0])).data.decode()

    async def op_lease(self) -> str:
        return (await self.client.acquire_lease_async(self.paths[0], **self.parse_options(ttl=float, wait=float))).secret

    async def op_once(self) -> int:
        async def watch_for_loss(grant: lockstep.Grant) -> None:  # `once` has no on_lost option
            await grant.lost.wait_async()
            self.emit("lost the job's lock")

        async def job(grant: lockstep.Grant) -> None:
            watcher = asyncio.create_task(watch_for_loss(grant))
            await self.hold_until_released(grant)
            watcher.cancel()
            if "fail" in self.args:
                raise ValueError(f"run {lockstep.current_run_id()} fails")

        run_id: str | lockstep.Schedule = self.args.get("run", "")
        if "cron" in self.args:
            cron = self.args["cron"].replace("_", " ")
            run_id = lockstep.Schedule(cron, **self.parse_options(time_zone=str, start=datetime.fromisoformat))
        options: dict[str, Any] = {"retry": "retry" in self.args, "rerun": "rerun" in self.args, **self.parse_options(retention=float)}
        return int(await self.client.once_async(self.paths[0], run_id, job, **options))

    async def op_runs(self) -> str:
        return " ".join(f"{run.path},{run.id},{run.state},{run.attempts}" for run in await self.client.list_runs_async(self.paths[0]))

    async def op_delete(self) -> int:
        return int(await self.client.delete_run_async(self.paths[0], self.args["run"]))

    def limiter(self, path: str) -> lockstep.RateLimiter:
        return self.client.rate_limiter(path, **self.parse_options(rate=int, period=float, burst=int)).for_key(self.args.get("key", ""))

    async def op_allow(self) -> int:
        return int(await self.limiter(self.paths[0]).allow_async())

    async def op_take(self) -> str:
        charges = [self.limiter(path).cost(int(self.args["cost"])) for path in self.paths]
        result = await self.client.take_all_async(*charges, **self.parse_options(wait=float))
        return f"{result.allowed:d} {result.remaining} {result.retry_after}"

    async def op_wait(self) -> None:
        await self.limiter(self.paths[0]).wait_async(**self.parse_options(wait=float))

    async def op_peek(self) -> str:
        result = await self.limiter(self.paths[0]).peek_async()
        return f"{result.allowed:d} {result.remaining} {result.retry_after}"

    async def op_reset(self) -> None:
        await self.limiter(self.paths[0]).reset_async()

    async def op_watch(self) -> None:
        with self.client.watch(self.paths[0], recursive=True, confirm="confirm" in self.args) as events:
            async for event in events:
                if self.report_event(event) and "step" in self.args:
                    await self.jobs.get()

    def report_event(self, event: lockstep.Event) -> bool:
        """Returns whether the event has a value."""
        if event.kind in ("reset", "current", "confirmed", "unconfirmed"):
            self.emit(event.kind)
        elif event.kind in ("listed", "value_set") and event.value.data:
            self.emit(f"value {event.path} {event.value.data.decode()}")
            return True
        return False

    async def op_follow(self) -> None:
        async with self.client.follow_value(self.paths[0]) as values:
            async for value in values:
                self.emit(f"value {value.version} {value.data.decode()}")

    async def op_observe(self) -> None:
        with self.client.observe(self.paths[0]) as leaders:
            async for leader in leaders:
                self.emit(f"leader {leader.name if leader else 'none'}")

    async def op_state(self) -> str:
        return self.client.connection_state

    async def op_states(self) -> None:
        remove = self.client.on_connection_state(lambda state: self.emit(f"state {state}"))
        try:
            await asyncio.Event().wait()
        finally:
            remove()

    async def op_gc(self) -> None:
        gc.collect()

    async def op_sync(self) -> None:
        """Has nothing to wait for: tasks start in order."""

    async def op_stall(self) -> None:
        threading.Event().wait(float(self.args["time"]))

    async def op_files(self) -> int:
        return len(os.listdir("/dev/fd"))


async def main() -> None:
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        call = DriverCall(line.decode())
        calls[call.id] = call
        if "context" in call.args:
            calls[call.args["context"]].jobs.put_nowait(call.start)
        else:
            call.start()
    os._exit(0)


logging.basicConfig(level=logging.DEBUG, format="log %(message)s")
asyncio.run(main())
