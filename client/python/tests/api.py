"""Tests against the cluster in LOCKSTEP_DATA, which e2e/clients_test.go starts."""

import ast
import asyncio
import base64
import contextvars
import dataclasses
import gc
import graphlib
import itertools
import os
import pickle
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import unittest
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from datetime import UTC, datetime
from multiprocessing.pool import ThreadPool
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast
from unittest import mock

from websockets.client import ClientProtocol

import lockstep
from lockstep import Deadlock, LockLost, NotAcquired, client, lock
from lockstep._core import live_cores
from lockstep._connection import Connection
from lockstep._link import ClusterLink
from lockstep._lock_call import LockCall


def run_cli(*args: str) -> str:
    return subprocess.check_output(["lockstep", *args], text=True, stderr=subprocess.STDOUT)


def revoke(path: str) -> None:
    """Revokes a lock without waiting for its release."""
    with subprocess.Popen(["lockstep", "release", path, "--force"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
        calls = [call for core in live_cores.copy() for call in core.holding_calls() if isinstance(call, LockCall)]
        eventually(lambda: all(call.record.stop_cause for call in calls if path in call.spec.paths))
        command.kill()


def is_free(path: str) -> bool:
    try:
        with lock(path, wait=0, detached=True):
            return True
    except NotAcquired:
        return False


def enter_and_exit(request: lockstep.Lock) -> None:
    with request:
        pass


def describe_rejection(request: lockstep.Lock) -> str:
    """The message only names the holder if the server responds quickly, so callers retry."""
    try:
        request.acquire()
    except NotAcquired as error:
        return str(error)
    raise AssertionError(f"{request} is free")


def eventually(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


def simulate_suspend(seconds: float) -> Any:
    return mock.patch("lockstep._clock._REAL_CLOCKS", (time.monotonic, lambda: time.time() + seconds))


class ClientTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.path = "/python/" + self._testMethodName

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    def run_script(self, code: str, status: int = 0, *, before_import: str = "") -> None:
        script = f"{before_import}\nimport lockstep, os, sys, threading\npath = {self.path!r}\n{code}"
        ran = subprocess.run([sys.executable, "-Wignore::DeprecationWarning", "-c", script], capture_output=True, timeout=60)
        self.assertEqual((ran.returncode, ran.stderr.decode()), (status, ""))

    def run_states(self) -> list[str]:
        return [run.state for run in client.list_runs(self.path)]

    def test_once_validates_arguments_before_starting(self) -> None:
        class AsyncJob:
            async def __call__(self, _: lockstep.Grant) -> None: ...

        def generator(_: lockstep.Grant) -> Iterator[None]:
            yield

        for job in asyncio.sleep, AsyncJob(), generator, lambda: None, None:
            self.assertRaises(TypeError, client.once, self.path, "a", job)
        self.assertRaises(ValueError, client.once, self.path, datetime.now(), id)
        self.assertRaises(ValueError, client.once, self.path, "a", id, retention=0)
        self.assertEqual(self.run_states(), [])

    def test_once_outcomes(self) -> None:
        self.assertTrue(client.once(self.path, "a", lambda _: False))
        self.assertRaises(SystemExit, client.once, self.path, "b", lambda _: sys.exit())
        self.run_script("lockstep.client.once(path, 'c', lambda _: sys.exit(0))")
        self.run_script("lockstep.client.once(path, 'd', lambda _: sys.exit(3))", 3)
        self.assertRaises(TypeError, client.once, self.path, "e", lambda _: (step for step in "ab"))
        self.assertRaises(KeyboardInterrupt, client.once, self.path, "f", mock.Mock(side_effect=KeyboardInterrupt))
        self.run_script("lockstep.Client(ttl=3).once(path, 'g', lambda _: os.kill(os.getpid(), 9))", -signal.SIGKILL)
        self.assertRaisesRegex(lockstep.RunRejected, "never finished", client.once, self.path, "g", id)
        self.assertEqual(self.run_states(), 3 * ["succeeded"] + 2 * ["failed"] + 2 * ["unfinished"])
        run = client.get_run(self.path, "a")
        assert run and run.host and abs(datetime.now(UTC) - run.start).total_seconds() < 600

    def test_once_with_a_signal_handler_that_exits(self) -> None:
        for parameters in "number, frame", "*_":
            self.run_script(f"""
import signal
import socket
signal.signal(signal.SIGTERM, lambda {parameters}: sys.exit(0))
lockstep.client.once(path, {parameters!r}, lambda _: signal.raise_signal(signal.SIGTERM))
""")
            self.assertRaisesRegex(lockstep.RunRejected, "never finished", client.once, self.path, parameters, id)

    def test_once_under_a_lost_lock(self) -> None:
        def stop_early(_: lockstep.Grant) -> None:
            run_cli("release", outer.path, "--force", "--now")
            outer.lost.wait()

        with self.assertRaises(LockLost), lock(self.path + "-outer") as outer:
            client.once(self.path, "a", stop_early)
        self.assertIn(self.run_states(), (["running"], ["unfinished"]))

    async def test_once_with_a_loss_after_the_job(self) -> None:
        grants: asyncio.Queue[lockstep.Grant] = asyncio.Queue()
        call_once, is_finishing = ClusterLink.call_once, threading.Event()

        async def never_finish(link: ClusterLink, request: Any) -> Any:
            if "finishRun" in request:
                is_finishing.set()
                raise lockstep.Unavailable("")
            return await call_once(link, request)

        with mock.patch.object(ClusterLink, "call_once", never_finish):
            ran = asyncio.create_task(client.once_async(self.path, "a", grants.put))
            grant = await grants.get()
            await asyncio.to_thread(is_finishing.wait)
            run_cli("release", self.path, "--force", "--now")
            await grant.lost.wait_async()
        self.assertTrue(await ran)
        self.assertEqual(self.run_states(), ["succeeded"])

    def test_list_runs_reads_all_pages(self) -> None:
        call_once = ClusterLink.call_once
        for run_id in "abc":
            client.once(self.path, run_id, id)

        def short_pages(link: ClusterLink, request: Any) -> Any:
            request.get("listRuns", {})["limit"] = 2
            return call_once(link, request)

        with mock.patch.object(ClusterLink, "call_once", short_pages):
            self.assertEqual([run.id for run in client.list_runs(self.path)], ["a", "b", "c"])

    def test_rate_limiter_accepts_any_string_key(self) -> None:
        limiter = client.rate_limiter(self.path, 1, 3600)
        for key in "", "\0", "\ud800", "\ud801", "x" * 50_000:
            self.assertTrue(limiter.for_key(key).take())
            self.assertFalse(limiter.for_key(key).take())
        self.assertRaises(TypeError, limiter.for_key, None)
        self.assertRaises(TypeError, client.take_all, limiter)
        self.assertRaises(TypeError, lockstep.Client().take_all, limiter.cost(1))

    async def test_rate_with_many_waiters(self) -> None:
        limiter, started_at = client.rate_limiter(self.path, 100, 0.5), time.monotonic()
        await asyncio.gather(asyncio.to_thread(limiter.wait, 100), *(limiter.wait_async() for _ in range(200)))
        self.assertGreater(time.monotonic() - started_at, 0.95)

    def test_exclusive_lock_rejects_other_owners(self) -> None:
        with lock(self.path) as first:
            for wait, reason in (0, "held"), (0.05, "timed_out"):
                with self.assertRaises(NotAcquired) as rejected:
                    lock(self.path, wait=wait, detached=True).acquire()
                self.assertEqual(rejected.exception.reason, reason)
        self.assertRaises(LockLost, first.check)
        self.assertEqual(first.remaining(), 0)
        with self.assertRaises(KeyError), lock(self.path, wait=0) as second:
            self.assertTrue(first.token <= second.floor < second.token)
            raise KeyError
        self.assertTrue(is_free(self.path))

    def test_acquires_multiple_paths(self) -> None:
        paths = [f"{self.path}/{'x' * 60}{i}" for i in range(64, 0, -1)]
        with lock(*paths) as grant:
            self.assertEqual((grant.path, set(grant.fences)), (paths[0], set(paths)))
            self.assertFalse(is_free(paths[-1]))

    def test_bad_requests(self) -> None:
        self.assertRaises(ValueError, lockstep.Client, ttl=0)
        self.assertRaises(ValueError, lock, self.path, permits=2)
        self.assertRaises(lockstep.Rejected, lock("no/path").acquire)
        self.assertRaises(lockstep.Unavailable, lockstep.Client(endpoints=["127.0.0.1:1"], timeout=0.1).lock(self.path).acquire)

    def test_unsupported_yaml_is_rejected(self) -> None:
        for line in "clusters: {a", "clusters: &a", "clusters: |", "clusters: [a,", "\tclusters:", "  more: b", "---":
            with tempfile.NamedTemporaryFile("w") as file, self.assertRaisesRegex(lockstep.ConfigError, ":2: "):
                print("default: a", line, sep="\n", file=file, flush=True)
                lockstep.Client(config=file.name).config

    def test_strict_options(self) -> None:
        anything: Any = lock
        for name, value in ("timeout", 1), ("wait", "5"), ("wait", True), ("shared", "no"), ("on_lost", asyncio.sleep), ("within", 1):
            self.assertRaises(TypeError, anything, self.path, **{name: value})
        self.assertRaises(TypeError, anything, self.path, 10)
        self.assertRaises(TypeError, bool, lock(self.path))
        self.assertRaises(ValueError, lock, self.path, wait=float("nan"))

    def test_threads_sharing_a_lock_exclude_each_other(self) -> None:
        inside, shared = threading.Lock(), lock(self.path)

        def step() -> None:
            self.assertTrue(inside.acquire(blocking=False))
            time.sleep(0.002)
            inside.release()

        def work(_: int) -> None:
            shared(step)()
            with ExitStack() as stack:
                stack.enter_context(shared)
                step()
            shared.acquire()
            step()
            shared.release()

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(work, range(24)))
            shared.acquire()
            self.assertRaises(RuntimeError, pool.submit(shared.release).result)
            self.assertIsNone(pool.submit(shared.try_acquire).result())
            shared.release()

    def test_block_that_changes_its_thread(self) -> None:
        shared = lock(self.path, total_permits=2)

        def dependency() -> Iterator[lockstep.Grant]:  # as in FastAPI
            with shared as grant:
                yield grant

        blocks = dependency(), dependency()
        first, second = (contextvars.Context().run(block.__next__) for block in blocks)
        list(blocks[0])
        self.assertEqual((first.remaining() > 0, second.remaining() > 0), (False, True))
        list(blocks[1])

    async def test_many_waiters_share_few_connections(self) -> None:
        before, release = len(os.listdir("/dev/fd")), asyncio.Event()
        tokens: list[int] = []

        async def work(number: int) -> None:
            async with own.lock(f"{self.path}/{number % 1000}") as grant:
                tokens.append(grant.token)
                await release.wait()

        with lockstep.Client() as own, mock.patch("lockstep._acquire._LONG_WAIT_THRESHOLD", 600):
            tasks = asyncio.gather(*map(work, range(5000)))
            while not tasks.done() and run_cli("waiters", self.path).count(self.path) < 4000:
                await asyncio.sleep(0.5)
            self.assertEqual(len(tokens), 1000)
            self.assertLessEqual(len(os.listdir("/dev/fd")) - before, 16)
            release.set()
            await tasks
        self.assertEqual(len(set(tokens)), 5000)

    async def test_decorator(self) -> None:
        @lock(self.path + "/{number}")
        def plain(number: int = 1) -> str:
            return lockstep.current_grant().path

        @lock(self.path)
        async def coroutine() -> bool:
            await asyncio.sleep(0)
            return is_free(self.path)

        self.assertEqual((plain(), plain(2), await coroutine()), (self.path + "/1", self.path + "/2", False))
        self.assertRaises(TypeError, lock(self.path), lambda: (yield))
        generator: Any = lambda: (yield)
        self.assertRaises(TypeError, lock(self.path), contextmanager(generator))
        self.assertRaises(TypeError, plain, object())
        self.assertRaises(TypeError, lock("/{absent}"), plain)
        self.assertRaises(TypeError, lock(self.path)(lambda: asyncio.sleep(0)))

    def test_ended_block_is_not_visible_in_inherited_contexts(self) -> None:
        with mock.patch.dict(os.environ, PYTHON_THREAD_INHERIT_CONTEXT="1"):
            self.run_script("""
from concurrent.futures import ThreadPoolExecutor
getters = lockstep.current_grant, lockstep.current_run_id
with ThreadPoolExecutor(1) as pool:
    @lockstep.lock(path + "-decorated")
    def job(_):
        assert [pool.submit(getter).result() for getter in getters] == [lockstep.current_grant(), "first"]
    lockstep.client.once(path, "first", job)
    assert [type(pool.submit(getter).exception()) for getter in getters] == [LookupError, LookupError]
""")

    def is_nested(self) -> bool:
        """Reports whether a call shares the owner that holds self.path."""
        with suppress(NotAcquired), lock(self.path + "/below", wait=0):
            return True
        return False

    def test_only_the_thread_of_a_block_is_nested(self) -> None:
        async def in_a_task() -> bool:
            return self.is_nested()

        with lock(self.path):
            self.assertTrue(self.is_nested())
            self.assertRaisesRegex(Deadlock, "would wait for itself", enter_and_exit, lock(self.path))
            self.assertFalse(asyncio.run(in_a_task()))
            self.assertFalse(asyncio.run(asyncio.to_thread(self.is_nested)))
        bare = lock(self.path).acquire()
        self.assertFalse(self.is_nested())
        bare.release()

    def test_later_job_of_a_pool_is_not_nested(self) -> None:
        with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
            pool.submit(lambda: stack.enter_context(lock(self.path))).result()
            self.assertFalse(pool.submit(self.is_nested).result())

    def test_transferable_block_is_not_nested_implicitly(self) -> None:
        outer, below = lock(self.path), lock(self.path + "/below", wait=0)
        with ExitStack() as stack:
            grant = stack.enter_context(outer)
            for_worker = stack.pop_all()
        with for_worker:
            self.assertRaisesRegex(Deadlock, "within=", enter_and_exit, below)
            lock(self.path + "/below", within=grant, wait=0).acquire().release()
            with lock(self.path + "-other") as other:
                self.assertRaises(Deadlock, lock(self.path + "/below", within=other).acquire)
                self.assertRaisesRegex(Deadlock, "within=", enter_and_exit, below)
        outer.__enter__()
        self.assertFalse(self.is_nested())
        outer.__exit__(None, None, None)
        with ThreadPool(1) as pool:
            pool.apply(outer.__enter__)
            self.assertFalse(pool.apply(self.is_nested))
            outer.__exit__(None, None, None)

    async def test_exit_stacks_that_close_in_another_task(self) -> None:
        shared, stacks = lock(self.path, total_permits=2), (AsyncExitStack(), AsyncExitStack())
        first, second = await asyncio.gather(*(stack.enter_async_context(shared) for stack in stacks))
        await stacks[0].aclose()
        self.assertEqual((first.remaining() > 0, second.remaining() > 0), (False, True))
        await stacks[1].aclose()

    def test_long_chain_of_overlapping_requests(self) -> None:
        self.run_script("""
import asyncio, logging
logging.disable()
async def transfer(i):
    async with lockstep.lock(f"{path}/{i}", f"{path}/{i + 1}"):
        pass
async def main():
    resume = threading.Event()
    lockstep.client._ensure_core().loop.call_soon(resume.wait)
    sys.setrecursionlimit(100)
    await asyncio.gather(*map(transfer, range(150)), asyncio.to_thread(resume.set))
asyncio.run(main())
""")

    def test_signal_handler_raises_at_the_edge_of_a_block(self) -> None:
        for name in "_open_block", "_find_block", "release_async", "stop", "post":
            def interrupt(frame: Any, *_: object) -> None:
                if frame.f_code.co_name == name:
                    raise TimeoutError  # this also ends the tracing

            with self.subTest(name), lockstep.Client(ttl=600) as own:
                with self.assertRaises(TimeoutError):
                    sys.settrace(interrupt if name == "_open_block" else None)
                    with own.lock(self.path, margin=0):
                        sys.settrace(interrupt)
                lock(self.path, wait=10).acquire().release()

    def test_blocks_in_generators(self) -> None:
        def rows() -> Iterator[bool]:
            with lock(self.path):
                yield self.is_nested()
                self.assertTrue(self.is_nested())

        self.assertEqual([(inside, self.is_nested()) for inside in rows()], [(True, False)])
        with contextmanager(rows)():
            self.assertTrue(self.is_nested())

    async def test_blocks_in_async_generators(self) -> None:
        async def rows() -> AsyncIterator[bool]:
            async with lock(self.path):
                yield self.is_nested()

        self.assertEqual([(inside, self.is_nested()) async for inside in rows()], [(True, False)])
        async with asynccontextmanager(rows)():
            self.assertTrue(self.is_nested())
            with self.assertRaises(Deadlock):
                await asyncio.create_task(lock(self.path + "/below").try_acquire_async())

    async def test_wrapper_that_handles_a_timeout_before_acquiring(self) -> None:
        @asynccontextmanager
        async def wrapper() -> AsyncIterator[None]:
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.Event().wait(), 0.01)
            async with lock(self.path):
                yield

        async with wrapper():
            self.assertTrue(self.is_nested())

    def test_pickling(self) -> None:
        # cloudpickle sends a function by value, with everything in its closure.
        for source in client, lockstep.Client(label="own"):
            decorated: Any = source.lock(self.path)(is_free)
            self.assertFalse(decorated(self.path))
            closure = dict(zip(decorated.__code__.co_freevars, (cell.cell_contents for cell in decorated.__closure__)))
            with pickle.loads(pickle.dumps(closure))["self"]:
                self.assertFalse(is_free(self.path))
        self.assertIs(pickle.loads(pickle.dumps(client)), client)

    def test_no_import_cycles(self) -> None:
        imports: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
        for file in Path(lockstep.__file__).parent.glob("*.py"):
            for node in ast.walk(ast.parse(file.read_bytes())):
                if isinstance(node, ast.ImportFrom) and node.level:
                    imports.add(file.stem, *(node.module or (one.name if one.name[0] == "_" else "__init__") for one in node.names))
        imports.prepare()

    async def test_acquire_and_release_in_wrapper_tasks(self) -> None:
        shared = lock(self.path)
        await asyncio.wait_for(shared.acquire_async(), 30)
        await asyncio.shield(shared.release_async())
        await shared.acquire_async()
        asyncio.create_task(shared.release_async()).cancel()
        eventually(lambda: is_free(self.path))

    def test_child_process_exit_releases_locks(self) -> None:
        self.run_script(
            "import multiprocessing as m; kept = lockstep.lock(path); m.get_context('fork').Process(target=kept.acquire).start()"
        )
        self.assertTrue(is_free(self.path))

    def test_child_process_exit_waits_for_threads(self) -> None:
        self.run_script("""
import multiprocessing
def target():
    grant = lockstep.lock(path).acquire()
    threading.Thread(target=lambda: lockstep.lock(path, wait=20).acquire().release()).start()
    threading.Thread(target=lambda: (threading.main_thread().join(), grant.release())).start()
    while not lockstep.client.explain(path).waiters:
        pass
child = multiprocessing.get_context("fork").Process(target=target)
child.start()
child.join()
""")

    def test_reentrant(self) -> None:
        shared = lock(self.path, reentrant=True)
        with shared as outer:
            self.assertRaisesRegex(lockstep.Rejected, "margin", enter_and_exit, lock(self.path, reentrant=True, margin=10))
            with shared as inner:
                self.assertEqual(inner.token, outer.token)
            self.assertFalse(is_free(self.path))
            outer.check()
        self.assertTrue(is_free(self.path))

    def test_bare_grants_never_nest_implicitly(self) -> None:
        async def in_a_task() -> None:
            await asyncio.wait_for(lock(self.path, wait=5).acquire_async(), 30)

        with lock(self.path) as outer, ExitStack() as stack:
            for grant in [lock(f"{self.path}-{name}").acquire() for name in "ab"]:
                stack.enter_context(lock(grant.path + "-stack"))
                grant.release()
            for request in lock(self.path, wait=5), lock(self.path, wait=5, reentrant=True), lock(self.path + "/a", wait=5):
                self.assertRaisesRegex(Deadlock, "within=", request.acquire)
                self.assertRaisesRegex(Deadlock, "within=", stack.enter_context, request)
            self.assertRaisesRegex(Deadlock, "within=", asyncio.run, in_a_task())
            self.assertRaisesRegex(Deadlock, "within=", lock(self.path + "/a").try_acquire)
            self.assertIsNone(lock(self.path).try_acquire())
            with lock(self.path + "-detached", detached=True):
                self.assertRaisesRegex(Deadlock, "within=", enter_and_exit, lock(self.path, wait=5))
            lock(self.path + "/a", within=outer).acquire().release()

    def test_bare_reader_does_not_queue_behind_a_writer_of_its_caller(self) -> None:
        reader = lock(self.path, shared=True, wait=5)
        with ThreadPoolExecutor() as pool, reader:
            reader.acquire().release()
            pool.submit(enter_and_exit, lock(self.path))
            eventually(lambda: client.explain(self.path).waiters)
            self.assertRaisesRegex(Deadlock, "within=", reader.acquire)

    def test_interleaved_generators_under_an_unrelated_block(self) -> None:
        def rows(path: str) -> Iterator[None]:
            with lock(path, wait=5):
                yield

        with lock(self.path):
            list(zip(rows(self.path + "-a"), rows(self.path + "-b")))
            self.assertRaises(Deadlock, list, zip(rows(self.path + "/a"), rows(self.path + "/a")))

    def test_reentrant_bare_grants(self) -> None:
        shared = lock(self.path, reentrant=True, wait=5)
        first = shared.acquire()
        for request in shared, lock(self.path, reentrant=True, wait=5):
            self.assertRaisesRegex(Deadlock, "within=", request.acquire)
            self.assertRaisesRegex(Deadlock, "within=", enter_and_exit, request)
        lock(self.path, reentrant=True, within=first).acquire().release()
        shared.release()
        enter_and_exit(shared)

    async def test_plain_with_in_tasks(self) -> None:
        async def handler(path: str) -> None:
            with lock(path, wait=5):
                await asyncio.sleep(0.01)

        first, second, third = await asyncio.gather(*map(handler, [self.path, self.path, self.path + "-2"]), return_exceptions=True)
        self.assertEqual((first, third), (None, None))
        self.assertIn("async with", str(second))
        run_cli("acquire", self.path + "-remote", "--ttl=600s")  # its holder might be waiting for the first task
        _, second = await asyncio.gather(handler(self.path), handler(self.path + "-remote"), return_exceptions=True)
        self.assertIn("async with", str(second))

    async def test_blocking_call_and_other_threads(self) -> None:
        grant = await asyncio.to_thread(lockstep.Client().lock(self.path).acquire)
        self.assertRaisesRegex(Deadlock, "async with.* wait=", enter_and_exit, lock(self.path))
        self.assertRaisesRegex(Deadlock, "async with", client.acquire_lease, self.path, ttl=5, wait=None)
        threading.Timer(0.2, grant.release).start()
        enter_and_exit(lock(self.path, wait=30))
        entered, loop = threading.Event(), asyncio.get_running_loop()

        @lock(self.path)
        def work() -> None:
            entered.set()
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result()

        worker = loop.run_in_executor(None, work)
        entered.wait()
        self.assertRaisesRegex(Deadlock, "async with", enter_and_exit, lock(self.path))
        self.assertRaisesRegex(NotAcquired, "timed out", enter_and_exit, lock(self.path, wait=0.2))
        await worker

    async def test_blocking_wait_for_another_task_raises_deadlock(self) -> None:
        grant = await asyncio.create_task(lock(self.path).acquire_async())
        for path in self.path, self.path + "/below":
            self.assertRaisesRegex(Deadlock, "async with", lock(path, wait=5).acquire)
        lock(self.path + "/below", within=grant).acquire().release()
        await grant.release_async()

    def test_reentry_after_a_loss(self) -> None:
        with self.assertRaises(LockLost), lock(self.path, hold=3):
            lock(self.path, detached=True).acquire().release()
            self.assertRaises(LockLost, enter_and_exit, lock(self.path, reentrant=True))

    def test_errors_and_logs_name_the_holder(self) -> None:
        with lockstep.Client(label="importer") as own, own.lock(self.path), self.assertLogs("lockstep") as logs:
            with mock.patch("lockstep._acquire._LONG_WAIT_THRESHOLD", 0.1), ThreadPoolExecutor() as pool:
                pool.submit(own.lock(self.path + "/below", wait=3).acquire)
                eventually(lambda: logs.output)
            self.assertRegex(logs.output[0], "still waiting .* held for .* by importer")
            eventually(lambda: "by importer" in describe_rejection(own.lock(self.path, wait=0, detached=True)))

    def test_text_from_other_clients_is_escaped(self) -> None:
        forged, escaped = "Zürich\nERROR \x1b[2J\u2028\u202e", r"Zürich\nERROR \x1b[2J\u2028\u202e"
        with lockstep.Client(label=forged) as other, lockstep.Client() as own, self.assertLogs("lockstep") as logs:
            grant = other.lock(self.path).acquire()
            with mock.patch("lockstep._acquire._LONG_WAIT_THRESHOLD", 0.1), ThreadPoolExecutor() as pool:
                pool.submit(enter_and_exit, own.lock(self.path))
                eventually(lambda: any("still waiting" in line and "Zürich" in line for line in logs.output))
                eventually(lambda: escaped in describe_rejection(own.lock(self.path, wait=0)))
                run_cli("release", self.path, "--force", "--now", "--reason", forged)
            grant.lost.wait()
            self.assertRaisesRegex(LockLost, re.escape(escaped), grant.release)
            eventually(lambda: any("revoked" in line and self.path in line for line in logs.output))
        self.assertTrue(all(escaped in line for line in logs.output if "Zürich" in line))
        self.assertIn(escaped, next(line for line in logs.output if "revoked" in line and self.path in line))

    def test_hold_limit_extends_and_expires(self) -> None:
        first = lock(self.path, hold=1.5, detached=True).acquire()
        first.extend(3)
        self.assertGreater(first.remaining(), 1.5)
        with self.assertRaisesRegex(LockLost, "hold limit"), lock(self.path, hold=2) as second:
            self.assertEqual((first.lost.is_set(), first.remaining()), (True, 0))
            self.assertTrue(second.lost.wait(30))

    async def test_dropped_grant_stays_held_and_warns(self) -> None:
        with self.assertLogs("lockstep") as logs:
            lockstep.Client().lock(self.path + "-dropped", margin=0).acquire()
            gc.collect()
            eventually(lambda: logs.output)
        self.assertRegex(logs.output[0], r"acquired at .*api.py:\d+, was dropped")
        self.assertFalse(is_free(self.path + "-dropped"))
        grant: Any = lock(self.path).acquire()
        self.assertRaises(TypeError, pickle.dumps, grant)
        with self.assertRaisesRegex(TypeError, "acquire_async"):
            await grant
        eventually(lambda: is_free(self.path))

    def test_lost_grant_is_kept_until_released(self) -> None:
        own, secret = lockstep.Client(ttl=600), client.acquire_lease(self.path + "/lease", self.path + "/lease-2", ttl=600).secret
        by_lock = own.lock(self.path + "/lock", margin=0.1)
        with self.assertLogs("lockstep") as logs:
            by_lock.acquire()
            grants = [own.lock(self.path + "/grant", margin=0.1).acquire(), own.adopt(secret, margin=0.1).acquire()]
            for call in own._ensure_core().calls.copy():
                call.interrupt("it could not be extended in time", "not_extended")
            eventually(lambda: sum(self.path in line and "has not been released" in line for line in logs.output) == 3)
        self.assertRegex(str(logs.output), r"/grant was lost, but is still held because its grant, acquired at \S*api.py:\d+")
        for name, release in ("/lock", by_lock.release), ("/grant", grants[0].release), ("/lease", grants[1].release):
            self.assertFalse(is_free(self.path + name))
            self.assertRaises(LockLost, release)
            self.assertTrue(is_free(self.path + name))

    def test_lost_grant_is_released_once_it_is_collected(self) -> None:
        own = lockstep.Client(ttl=600)
        own.lock(self.path + "/before", margin=0.1).acquire()
        with self.assertLogs("lockstep") as logs:
            late = own.lock(self.path + "/late", margin=0.1).acquire()
            in_margin = own.lock(self.path + "/in-margin", margin=300).acquire()
            for name in "/in-margin", "/before", "/late":
                revoke(self.path + name)
            in_margin.lost.wait()
            del in_margin
            eventually(lambda: "/late was lost, but is still held" in str(logs.output))
        self.assertFalse(is_free(late.path))
        del late
        eventually(lambda: is_free(self.path + "/before") and is_free(self.path + "/late"))
        self.assertFalse(is_free(self.path + "/in-margin"))

    async def test_finished_caller_does_not_keep_a_lost_grant(self) -> None:
        async def acquire() -> None:
            await by_task.acquire_async()

        by_task, by_thread = lock(self.path + "/task", margin=0), lock(self.path + "/thread", margin=0)
        task, thread = asyncio.create_task(acquire()), threading.Thread(target=by_thread.acquire)  # both keep their contexts
        thread.start()
        await task
        thread.join()
        await asyncio.sleep(0)
        for name in "/task", "/thread":
            revoke(self.path + name)
            await (await lock(self.path + name, wait=10).acquire_async()).release_async()

    def test_one_collection_finds_all_dropped_grants(self) -> None:
        self.run_script("""
import gc, logging, time
from unittest import mock
logging.disable()
gc.disable()
own, collections, finalized = lockstep.Client(ttl=600), [], threading.Event()
class Job:
    def __init__(self, number):
        self.cycle, self.grant = self, own.lock(f"{path}/{number}", margin=0.1, on_lost=self.stop).acquire()
    def stop(self, loss):
        pass
class CallsClient:
    def __del__(self):
        own.get_value(path)
        finalized.set()
cycle = [CallsClient()]
cycle.append(cycle)
del cycle
for number in range(20):
    Job(number)
gc.callbacks.append(lambda phase, _: collections.append(phase))
own.lock(path + "-no-cycle", hold=1, margin=0.3).acquire()  # needs no collection
lockstep.lock(path + "-no-cycle", detached=True).acquire().release()
time.sleep(0.3)
assert not collections
with mock.patch("lockstep._collector._BATCH_DELAY", 1):
    for call in own._core.calls.copy():
        call.interrupt("a test", "revoked")
    lockstep.lock(path, wait=30, detached=True).acquire().release()
assert finalized.wait(30) and collections == ["start", "stop"], collections
""")

    def test_close_releases_a_lost_grant(self) -> None:
        with lockstep.Client(ttl=600) as own, self.assertLogs("lockstep") as logs:
            grant = own.lock(self.path, margin=0).acquire()
            revoke(self.path)
            eventually(lambda: "still held" in str(logs.output))
        self.assertTrue(is_free(grant.path))

    def test_interrupted_block_is_released_after_its_margin(self) -> None:
        with self.assertRaises(LockLost), lock(self.path, margin=0.1) as grant:
            revoke(self.path)
            grant.lost.wait()
            grant.check()
        lock(self.path, wait=30).acquire().release()

    def test_wait_for_own_lost_grant_fails(self) -> None:
        async def in_a_task() -> None:
            await lock(self.path, wait=30).acquire_async()

        shared = lock(self.path, margin=0.1, wait=30)
        shared.acquire()
        with ThreadPoolExecutor() as pool:
            pool.submit(eventually, lambda: client.explain(self.path).waiters).add_done_callback(lambda _: revoke(self.path))
            self.assertRaisesRegex(Deadlock, r"lost lock .*api.py:\d+", shared.acquire)  # the wait starts before the loss
            self.assertRaises(Deadlock, enter_and_exit, lockstep.Client().lock(self.path + "/below", wait=30))
            self.assertRaises(Deadlock, client.acquire_lease, self.path, ttl=30, wait=30)
            self.assertRaises(Deadlock, asyncio.run, in_a_task())
            self.assertIsNone(shared.try_acquire())
            waiting = pool.submit(enter_and_exit, shared)
            self.assertRaisesRegex(NotAcquired, "timed out", lock(self.path, wait=0.6, detached=True).acquire)
            self.assertRaises(LockLost, shared.release)
            waiting.result()

    def test_own_lost_grant_is_found_in_any_context_of_its_thread(self) -> None:
        async def acquire(path: str) -> lockstep.Grant:
            return await lock(path, margin=0, wait=30).acquire_async()

        ways: dict[str, Callable[[str], lockstep.Grant]] = {
            "loops": lambda path: asyncio.run(acquire(path)),
            "contexts": lambda path: contextvars.copy_context().run(lock(path, margin=0, wait=30).acquire),
        }
        for name, way in ways.items():
            with self.subTest(name):
                grant = contextvars.Context().run(way, f"{self.path}/{name}")
                revoke(grant.path)
                self.assertRaises(Deadlock, contextvars.Context().run, way, grant.path)
                self.assertRaises(LockLost, grant.release)

    def test_wait_for_own_lost_grant_succeeds_if_it_can_end(self) -> None:
        grant = lock(self.path, margin=10).acquire()
        revoke(self.path)
        threading.Timer(0.5, self.assertRaises, (LockLost, grant.release)).start()
        with self.assertLogs("lockstep") as logs:
            cycle: list[object] = [lock(self.path, margin=0, wait=30).acquire()]
            cycle.append(cycle)
            revoke(self.path)
            eventually(lambda: "still held" in str(logs.output))
        del cycle
        grant = lock(self.path, margin=0, wait=30).acquire()
        run_cli("release", self.path, "--force", "--now")
        client.acquire_lease(self.path, ttl=1)
        lock(self.path, wait=30).acquire().release()

    def test_sigterm(self) -> None:
        self.run_script("""
import signal
import socket
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
grant = lockstep.lock(path + "/bare").acquire()
with lockstep.lock(path + "/block"):
    signal.raise_signal(signal.SIGTERM)
    threading.Event().wait()
""", 143)
        self.assertTrue(is_free(self.path))

    def test_close_never_waits_for_its_caller(self) -> None:
        for name, code in {
            "with": "with own: pass",
            "signal": "signal.signal(15, lambda *_: contextvars.Context().run(own.close)); signal.raise_signal(15)",
            "task": "asyncio.run(own.close_async())",
            "thread": "asyncio.run(asyncio.to_thread(own.close))",
            "on_lost": "threading.Thread(target=own.close, daemon=True).start(); closed.wait()",
        }.items():
            self.run_script(f"""
import asyncio, contextlib, contextvars, signal
own, closed, path = lockstep.Client(ttl=6000), threading.Event(), path + "/{name}"
with contextlib.suppress(lockstep.LockLost), own.lock(path, on_lost=lambda _: (own.close(), closed.set())) as grant:
    {code}
    assert grant.lost and not lockstep.lock(path).try_acquire()
assert own._core.closed.wait(20)
lockstep.lock(path, wait=0).acquire().release()
""")

    async def test_blocking_close_does_not_wait_for_other_tasks(self) -> None:
        own, started_at = lockstep.Client(ttl=600), time.monotonic()
        stack = AsyncExitStack()
        grant = await asyncio.create_task(stack.enter_async_context(own.lock(self.path)))
        own.close()
        self.assertLess(time.monotonic() - started_at, 90)
        self.assertTrue(grant.lost and not is_free(self.path))
        with self.assertRaises(LockLost):
            await stack.aclose()

    def test_bare_grant_margin_does_not_release_reentrant_block(self) -> None:
        own = lockstep.Client()
        bare = own.lock(self.path, margin=0.1).acquire()
        with self.assertRaises(LockLost), own.lock(self.path, reentrant=True, within=bare):
            own.close()
            time.sleep(0.5)
            self.assertFalse(is_free(self.path))
        self.assertTrue(is_free(self.path))

    def test_revoked_lease_is_kept_until_its_block_exits(self) -> None:
        own, secret = lockstep.Client(ttl=12), client.acquire_lease(self.path, ttl=600).secret
        with self.assertRaises(LockLost), self.assertLogs("lockstep") as logs, own.adopt(secret, margin=0.1):
            self.assertRaises(subprocess.CalledProcessError, run_cli, "release", self.path, "--force", "--timeout=1s")
            eventually(lambda: "still held" in str(logs.output))
            self.assertFalse(is_free(self.path))
        self.assertTrue(is_free(self.path))

    def test_nested_call_names_its_interrupted_sibling(self) -> None:
        with lock(self.path) as outer:
            with self.assertRaises(LockLost), lock(self.path + "/1", hold=3, margin=1.4) as item:
                item.lost.wait()
                item.check()
            sibling = lock(self.path + "/2", within=outer)
            self.assertRaisesRegex(lockstep.Rejected, "/1: that call was interrupted .* 1.4 s", sibling.acquire)

    def test_revocation_interrupts_a_retry_after_a_nested_loss(self) -> None:
        a, b = self.path + "/a", self.path + "/b"
        with self.assertRaisesRegex(LockLost, a), lock(a):
            with self.assertRaises(LockLost), lock(b) as inner:
                run_cli("release", b, "--force", "--now")
                inner.lost.wait()
                inner.check()
            run_cli("acquire", b, "--ttl=600s")
            with subprocess.Popen(["sh", "-c", f"sleep 0.5; lockstep release {a} --force --timeout=1s"], stdout=subprocess.DEVNULL):
                enter_and_exit(lock(b, wait=30))

    def test_block_that_keeps_one_of_its_locks_is_logged_once(self) -> None:
        a, b = self.path + "/a", self.path + "/b"
        with self.assertLogs("lockstep") as logs, self.assertRaises(LockLost), lock(a, b, margin=0.1), lock(b, reentrant=True):
            run_cli("release", a, "--force", "--now")
            eventually(lambda: "still held" in str(logs.output))
            time.sleep(0.3)
        self.assertEqual(str(logs.output).count("still held"), 1)

    def test_adoption_uses_the_client_ttl(self) -> None:
        with lockstep.Client(ttl=20).adopt(client.acquire_lease(self.path, ttl=600).secret) as grant:
            self.assertLess(grant.remaining(), 20)

    async def test_election(self) -> None:
        with client.observe(self.path) as leaders:
            self.assertIsNone(next(leaders))
            async with client.elect(self.path, "a") as term:
                self.assertEqual((client.leader(self.path), next(client.observe(self.path))), (("a", term.token),) * 2)
                term.set_value("b")
            self.assertEqual([await leaders.__anext__() for _ in range(3)], [("a", term.token), ("b", term.token), None])

    def test_values(self) -> None:
        version = client.set_value(self.path + "/a", b"\xff", if_version=0)
        self.assertRaises(lockstep.ValueChanged, client.set_value, self.path + "/a", "b", if_version=0)
        self.assertEqual((client.get_value(self.path + "/a"), client.get_value(self.path)), ((b"\xff", version, 0), (b"", 0, 0)))
        with lock(self.path) as grant:
            self.assertRaises(NotAcquired, client.set_value, self.path, "b")
            self.assertEqual(client.explain(self.path).holders[0].token, grant.token)
            grant.set_value("c")
        self.assertRaises(LockLost, grant.set_value, "d")
        self.assertEqual(client.get_value(self.path).data, b"c")

    def test_watch(self) -> None:
        with lock(self.path + "/a"):
            events = client.watch(self.path, recursive=True)
            self.assertEqual([next(events).kind for _ in range(3)], ["reset", "listed", "current"])
        self.assertEqual(next(events)[:2], ("grant_ended", self.path + "/a"))
        threading.Timer(0.1, events.close).start()
        self.assertEqual(list(events), [])
        self.assertRaises(lockstep.Rejected, next, client.watch("no/path"))

    def test_lease(self) -> None:
        lease = client.acquire_lease(self.path, ttl=30)
        self.assertNotIn(lease.secret, repr(lease))
        self.assertRaises(NotAcquired, client.acquire_lease, self.path, ttl=4)
        with client.adopt(lease.secret) as grant:
            self.assertEqual((grant.path, grant.token), (self.path, lease.token))
            self.assertRaises(Deadlock, lock(self.path + "/a", wait=1).acquire)
            self.assertRaises(Deadlock, enter_and_exit, lock(self.path + "/a", wait=1))
            first_end = grant.remaining() + time.monotonic()
            eventually(lambda: time.monotonic() + grant.remaining() > first_end + 1 or grant.lost)
        self.assertTrue(is_free(self.path))
        self.assertRaises(LockLost, client.adopt(lease.secret).acquire)

    def test_adoption_after_an_outage(self) -> None:
        secret, call_once, failures = client.acquire_lease(self.path, ttl=60).secret, ClusterLink.call_once, [lockstep.Unavailable("")]

        async def fail_once(link: ClusterLink, request: Any) -> Any:
            if "extendLease" in request and failures:
                stack.enter_context(simulate_suspend(120))
                raise failures.pop()
            return await call_once(link, request)

        with ExitStack() as stack, mock.patch.object(ClusterLink, "call_once", fail_once), client.adopt(secret) as grant:
            grant.check()

    async def test_canceled_adoption_releases(self) -> None:
        secret, call_once = client.acquire_lease(self.path, ttl=600).secret, ClusterLink.call_once
        adoption = asyncio.create_task(client.adopt(secret).acquire_async())

        async def cancel_in_flight(link: ClusterLink, request: Any) -> Any:
            if "extendLease" in request:
                adoption.get_loop().call_soon_threadsafe(adoption.cancel)
                eventually(adoption.done)
            return await call_once(link, request)

        with mock.patch.object(ClusterLink, "call_once", cancel_in_flight):
            await asyncio.wait([adoption])
        lock(self.path, wait=30).acquire().release()

    async def test_reads_do_not_starve_other_requests(self) -> None:
        resume = threading.Event()
        async with lock(self.path, hold=600) as grant:
            client._ensure_core().loop.call_soon(resume.wait)
            reads = [asyncio.create_task(client.get_value_async(self.path)) for _ in range(500)]
            with mock.patch.object(Connection, "request", autospec=True, side_effect=Connection.request) as request:
                lease = client.acquire_lease_async(self.path + "-lease", ttl=60)
                await asyncio.gather(*reads, grant.extend_async(600), lease, asyncio.to_thread(resume.set))
        methods = [next(iter(call.args[1])) for call in request.call_args_list]
        for method in "extend", "acquireLease":
            self.assertLess(methods.index(method), 250)

    def test_stale_read_tries_other_nodes(self) -> None:
        call, tried = Connection.call, []

        async def fail_at_first_node(connection: Connection, request: Any, *args: Any) -> Any:
            if "getRoutes" in request:
                tried.append(next(node for node in home._nodes if connection in node.sockets))
                if tried[-1] is tried[0]:
                    return {"problem": {"code": "CODE_TOO_STALE"}}
            response: Any = await call(connection, request, *args)
            (response or {}).get("status", {}).update(quorum=False, serving=False)  # no node is better than another
            return response

        host, _, port = client.config.endpoints[0].rpartition(":")
        with lockstep.Client(endpoints=[f"{host}:{port}", f"[{host}]:{port}"], only_endpoints=True) as own:
            home = own._ensure_core().router.home_link
            stale: Any = {"getRoutes": {"consistency": {"maxStalenessNs": -1}}}
            with mock.patch.object(Connection, "call", fail_at_first_node):
                asyncio.run(own._routed_read(self.path, lambda link, _, is_wanted: link.call(stale, is_wanted)))

    def test_certificates_as_text(self) -> None:
        ca, cert, key = (Path(file).read_text() for file in (client.config.ca, client.config.cert, client.config.key))
        with lockstep.Client(ca=ca.encode(), cert=cert, key=key.replace("\n", "\\n")) as own, own.lock(self.path):
            self.assertNotIn(key.split()[3], repr(own.config))
        for invalid in key[:-40], key.replace("\n", " "), key.partition("\n")[2], base64.b64encode(key.encode()).decode():
            try:
                lockstep.Client(ca=ca, cert=invalid, key=invalid).lock(self.path).acquire()
                self.fail()
            except lockstep.ConfigError:
                self.assertNotIn(invalid[35:55], traceback.format_exc())

    def test_cluster_fixture_is_isolated(self) -> None:
        with lock(self.path):
            self.run_script("""
import lockstep.testing, logging
logging.disable()
with lockstep.testing.Cluster() as cluster:
    grant = lockstep.lock(path, wait=0).acquire()
    cluster.force_release(path)
    assert grant.lost.is_set()
assert not lockstep.lock(path).try_acquire() and not os.path.exists(cluster.data)
""")

    def test_child_processes_use_the_current_fixture(self) -> None:
        self.run_script("""
import lockstep.testing, multiprocessing
def data_directory_in_child():
    with multiprocessing.Pool(1) as pool:
        return pool.apply(os.getenv, ["LOCKSTEP_DATA"])
assert data_directory_in_child() == os.getenv("LOCKSTEP_DATA")
with lockstep.testing.Cluster() as cluster:
    assert data_directory_in_child() == cluster.data
assert data_directory_in_child() == os.getenv("LOCKSTEP_DATA")
""")

    def test_fixture_restarts_after_a_port_conflict(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            fake = Path(directory, "lockstepd")
            fake.write_text('#!/bin/sh\nrm "$0"; echo "in use by another process"; exec sleep 60')
            fake.chmod(0o755)
            with mock.patch.dict(os.environ, PATH=f"{directory}:{os.environ['PATH']}"):
                self.run_script("import lockstep.testing\nwith lockstep.testing.Cluster(), lockstep.lock(path): pass")

    def test_calls_time_out_if_background_thread_hangs(self) -> None:
        with lockstep.Client(ttl=3) as own:
            grant, resume = own.lock(self.path).acquire(), threading.Event()
            own._ensure_core().loop.call_soon(resume.wait)
            self.assertRaises(lockstep.Unavailable, own.lock(self.path + "-2", wait=0.1).acquire)
            self.assertRaises(LockLost, grant.release)
            resume.set()

    def test_client_recovers_from_background_thread_crash(self) -> None:
        with lockstep.Client() as own, self.assertLogs("lockstep", "ERROR") as logs:
            grant = own.lock(self.path).acquire()
            own._ensure_core().loop.call_soon(lambda: 1 / 0)
            self.assertTrue(grant.lost.wait(10))
            eventually(lambda: logs.output)
            own.lock(self.path + "-2").acquire().release()

    def test_suspended_machine(self) -> None:
        with self.assertRaises(LockLost), lockstep.Client().lock(self.path) as grant:
            with simulate_suspend(60):
                self.assertRaises(LockLost, grant.check)
                eventually(grant._call.record.time_left)  # the session recovers
                self.assertEqual(grant.remaining(), 0)
            self.assertRaises(LockLost, grant.check)
            self.assertTrue(grant.lost.wait(30))
        self.assertTrue(is_free(self.path))

    def test_long_wait_is_followed_by_an_extension(self) -> None:
        first = lockstep.Client(ttl=600).lock(self.path).acquire()
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(lock(self.path).acquire)
            eventually(lambda: client.explain(self.path).waiters)
            with simulate_suspend(60):
                first.release()
                waiting.result().release()

    def test_release_notices_a_loss(self) -> None:
        with self.assertRaises(LockLost), lock(self.path):
            run_cli("release", self.path, "--force", "--now")

    async def test_loss_cancels_the_block_and_keeps_the_margin(self) -> None:
        with self.assertRaises(LockLost) as lost:
            async with lockstep.Client(ttl=600).lock(self.path, self.path + "-2") as grant:
                run_cli("release", self.path, "--force", "--now")
                await asyncio.Event().wait()
        self.assertEqual(lost.exception.reason, "broken")
        await asyncio.sleep(0)  # the task continues
        self.assertFalse(is_free(self.path + "-2"))
        self.assertRaises(LockLost, grant.release)
        eventually(lambda: is_free(self.path + "-2"))

    async def test_other_blocks_that_a_loss_cancels_keep_their_margins(self) -> None:
        own = lockstep.Client(ttl=600)
        with self.assertRaises(LockLost):
            async with own.lock(self.path + "-outer") as outer, own.lock(self.path), own.lock(self.path + "-inner") as inner:
                run_cli("release", self.path, "--force", "--now")
                await asyncio.Event().wait()
        self.assertEqual((is_free(outer.path), is_free(inner.path)), (False, False))
        for grant in outer, inner:
            self.assertRaises(LockLost, grant.release)

    async def test_child_task_that_a_loss_cancels_keeps_its_margin(self) -> None:
        async def child() -> None:
            async with lockstep.Client(ttl=600).lock(self.path + "-child"):
                run_cli("release", self.path, "--force", "--now")
                await asyncio.Event().wait()

        with self.assertRaises(LockLost):
            async with lock(self.path):
                await asyncio.gather(child())
        self.assertFalse(is_free(self.path + "-child"))

    async def test_nested_losses_cancel_the_task_once(self) -> None:
        async def roll_back(name: str, lose: list[lockstep.Grant]) -> None:
            for grant in lose:
                revoke(grant.path)
            await asyncio.sleep(0.1)
            finished.append(name)

        for order in "outer first", "inner first":
            finished: list[str] = []
            with self.subTest(order), self.assertRaises(LockLost):
                async with lock(f"{self.path}/{order}", margin=0) as outer:
                    try:
                        async with lock(f"{self.path}/{order}-inner", margin=0) as inner:
                            first, second = (outer, inner) if order == "outer first" else (inner, outer)
                            try:
                                revoke(first.path)
                                await asyncio.Event().wait()
                            finally:
                                await roll_back("inner", [second])
                    finally:
                        await roll_back("outer", [])
            self.assertEqual(finished, ["inner", "outer"])
            self.assertEqual(cast(asyncio.Task[None], asyncio.current_task()).cancelling(), 0)

    async def test_deferred_cancellation_arrives_after_the_first_block(self) -> None:
        with self.assertRaisesRegex(LockLost, "-outer"):
            async with asyncio.timeout(30), lock(self.path + "-outer") as outer:
                with suppress(LockLost):
                    async with lock(self.path):
                        revoke(self.path)
                        with suppress(asyncio.CancelledError):
                            await asyncio.Event().wait()
                        revoke(outer.path)
                        await asyncio.sleep(0.1)
                        finished = True
                await asyncio.Event().wait()
        self.assertTrue(finished)

    async def test_block_in_a_rollback_has_its_own_cancellation(self) -> None:
        with self.assertRaisesRegex(LockLost, "-outer"):
            async with asyncio.timeout(30), lock(self.path + "-outer") as outer:
                try:
                    revoke(outer.path)
                    await asyncio.Event().wait()
                finally:
                    with self.assertRaises(LockLost):
                        async with lock(self.path, detached=True):
                            revoke(self.path)
                            await asyncio.Event().wait()
                    finished = True
        self.assertTrue(finished)

    async def test_losses_in_parent_and_child_cancel_the_child_once(self) -> None:
        finished: list[bool] = []

        async def child() -> None:
            async with own.lock(self.path + "-child") as inner:
                try:
                    for grant in inner, outer:
                        revoke(grant.path)
                    await asyncio.Event().wait()
                finally:
                    await asyncio.sleep(0.2)
                    finished.append(True)

        own = lockstep.Client(ttl=600)
        with self.assertRaises(LockLost):
            async with own.lock(self.path) as outer, asyncio.TaskGroup() as group:
                group.create_task(child())
        self.assertTrue(finished)

    async def test_later_loss_does_not_interrupt_the_cleanup_of_a_child_task(self) -> None:
        async def child(outer: lockstep.Grant, is_outer_first: bool) -> None:
            async with own.lock(outer.path + "-child", margin=0) as inner:
                first, second = (outer, inner) if is_outer_first else (inner, outer)
                try:
                    revoke(first.path)
                    await asyncio.Event().wait()
                finally:
                    revoke(second.path)
                    await asyncio.sleep(0.5)
                    finished.append(is_outer_first)

        own, finished = lockstep.Client(ttl=600), list[bool]()
        for is_outer_first in True, False:
            with self.assertRaises(LockLost):
                async with own.lock(f"{self.path}/{is_outer_first}", margin=0) as outer:
                    await asyncio.gather(child(outer, is_outer_first))
        self.assertEqual(finished, [True, False])

    async def test_lock_is_kept_for_queued_jobs_and_after_a_failed_check(self) -> None:
        async def queued(grant: lockstep.Grant) -> None:
            async def job() -> None:
                await asyncio.get_running_loop().run_in_executor(pool, resume.wait)

            pool.submit(resume.wait)  # occupies the only worker
            asyncio.get_running_loop().call_later(0.05, revoke, grant.path)
            await asyncio.wait([asyncio.create_task(job())])

        async def checking(grant: lockstep.Grant) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.to_thread(resume.wait))
                await asyncio.to_thread(int)  # the pool starts its jobs in order
                revoke(grant.path)
                grant.check()

        for work in queued, checking:
            resume, path = threading.Event(), f"{self.path}/{work.__name__}"
            with self.subTest(work.__name__), ThreadPoolExecutor(1) as pool, ExitStack() as cleanup:
                cleanup.callback(resume.set)
                with suppress(LockLost):
                    async with lock(path, margin=0) as grant:
                        await work(grant)
                await asyncio.sleep(0.5)
                self.assertFalse(is_free(path))
                resume.set()
                await asyncio.to_thread(eventually, lambda: is_free(path))

    async def test_canceled_block_keeps_its_lock_while_its_thread_runs(self) -> None:
        loop, steps = asyncio.get_running_loop(), list[str]()

        async def in_a_loop(step: Callable[[], None]) -> None:
            while True:
                await asyncio.to_thread(step)

        async def in_a_group(step: Callable[[], None]) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.to_thread(step))

        async def in_a_generator(step: Callable[[], None]) -> None:
            async def rows() -> AsyncIterator[None]:
                await asyncio.to_thread(step)
                yield

            await anext(rows())

        async def ignoring_the_cancellation(step: Callable[[], None]) -> None:
            with suppress(asyncio.CancelledError):
                await asyncio.to_thread(step)

        async def started_during_cleanup(step: Callable[[], None]) -> None:
            async def child() -> None:
                await canceled.wait()
                await asyncio.to_thread(step)

            canceled = asyncio.Event()
            async with asyncio.TaskGroup() as group:
                group.create_task(child())
                try:
                    await asyncio.to_thread(revoke, f"{self.path}/late")
                    await asyncio.Event().wait()
                finally:
                    canceled.set()
                    await asyncio.to_thread(eventually, lambda: "late" in steps)

        async def check(name: str, run: Callable[[Callable[[], None]], Awaitable[object]]) -> None:
            path, finish = f"{self.path}/{name}", threading.Event()
            self.addCleanup(finish.set)

            def step() -> None:
                steps.append(name)
                if name != "late":
                    revoke(path)
                finish.wait(30)

            async with lock(path + "-outer", margin=0):
                with self.assertRaises(LockLost):
                    async with lock(path, margin=0):
                        await run(step)
            await asyncio.sleep(0.1)
            self.assertEqual((is_free(path), is_free(path + "-outer")), (False, False))
            threading.Timer(0.4 if name == "loop" else 0, finish.set).start()
            async with lock(path, path + "-outer", wait=30):  # it is no deadlock to wait for the thread
                self.assertEqual(steps.count(name), 1)

        ways: dict[str, Callable[[Callable[[], None]], Awaitable[object]]] = {
            "loop": in_a_loop, "group": in_a_group, "generator": in_a_generator, "ignored": ignoring_the_cancellation,
            "late": started_during_cleanup,
            "executor": lambda step: loop.run_in_executor(None, step),
            "gather": lambda step: asyncio.gather(asyncio.sleep(60), asyncio.to_thread(step)),
            "gather-futures": lambda step: asyncio.gather(loop.run_in_executor(None, step)),
            "wait": lambda step: asyncio.wait([asyncio.create_task(asyncio.to_thread(step))]),
        }
        for name, run in ways.items():
            with self.subTest(name):
                await asyncio.create_task(check(name, run))

    async def test_block_that_a_loss_unwinds_keeps_its_lock_while_its_thread_runs(self) -> None:
        started, finish = threading.Barrier(2), threading.Event()
        self.addCleanup(finish.set)
        with self.assertRaises(ExceptionGroup):
            async with lock(self.path, margin=0), asyncio.TaskGroup() as group:
                group.create_task(asyncio.to_thread(lambda: started.wait(30) + finish.wait(30)))
                async with lock(self.path + "-inner"):
                    await asyncio.to_thread(started.wait)
                    revoke(self.path + "-inner")
                    await asyncio.Event().wait()
        await asyncio.sleep(0.1)
        self.assertFalse(is_free(self.path))
        finish.set()
        await (await lock(self.path, wait=30).acquire_async()).release_async()

    async def test_other_threads_do_not_keep_a_canceled_block_locked(self) -> None:
        finish = threading.Event()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.to_thread(finish.wait))
                with self.assertRaises(LockLost):
                    async with lock(self.path, margin=0):
                        background = asyncio.create_task(asyncio.to_thread(finish.wait))
                        await asyncio.sleep(0)
                        revoke(self.path)
                        await asyncio.wrap_future(Future[None]())
                await (await lock(self.path, wait=30).acquire_async()).release_async()
                finish.set()
        finally:
            finish.set()
        await background

    def test_block_that_a_loss_unwinds_keeps_its_margin(self) -> None:
        own = lockstep.Client(ttl=600)
        with self.assertRaises(KeyError), own.lock(self.path + "-unrelated"):
            with self.assertRaises(OSError), own.lock(self.path + "-outer"):
                try:
                    with own.lock(self.path):
                        run_cli("release", self.path, "--force", "--now")
                except LockLost as loss:
                    raise OSError from loss
            raise KeyError
        self.assertEqual((is_free(self.path + "-outer"), is_free(self.path + "-unrelated")), (False, True))

    async def test_loss_does_not_delay_unrelated_blocks(self) -> None:
        own, entered = lockstep.Client(ttl=600), asyncio.Event()

        async def work() -> None:
            async with own.lock(self.path):
                entered.set()
                await asyncio.Event().wait()

        task = asyncio.create_task(work())
        await entered.wait()
        unrelated = await own.lock(self.path + "-lost").acquire_async()
        run_cli("release", unrelated.path, "--force", "--now")
        await unrelated.lost.wait_async()
        task.cancel()
        await asyncio.wait([task])
        with self.assertRaises(LockLost), own.lock(self.path + "-2"):
            unrelated.check()
        self.assertTrue(is_free(self.path) and is_free(self.path + "-2"))

    def test_reentrant_block_that_a_loss_unwinds_keeps_its_margin(self) -> None:
        shared = lockstep.Client(ttl=600).lock(self.path, reentrant=True)
        with shared:
            with self.assertRaises(LockLost), shared, lock(self.path + "-lost") as lost:
                run_cli("release", lost.path, "--force", "--now")
            self.assertRaises(Deadlock, enter_and_exit, shared)
            enter_and_exit(lock(self.path + "-next"))
        self.assertFalse(is_free(self.path))

    def test_annotations_may_name_undefined_types(self) -> None:
        if TYPE_CHECKING:
            from decimal import Decimal

        @lock(self.path + "/{amount}")
        def pay(amount: Decimal | int) -> bool:
            return is_free(self.path + "/1")

        def job(grant: lockstep.Grant, amount: Decimal | None = None) -> None:
            pass

        self.assertFalse(pay(1))
        self.assertTrue(client.once(self.path, "today", job))

    def test_unwrapped_exception_group_releases(self) -> None:
        with self.assertRaises(KeyError), lock(self.path):
            with self.assertRaises(LockLost), lock(self.path + "-lost") as lost:
                run_cli("release", lost.path, "--force", "--now")
            try:
                raise ExceptionGroup("", [KeyError()])
            except ExceptionGroup as group:
                raise group.exceptions[0] from None  # its context is the group that contains it
        self.assertTrue(is_free(self.path))

    def test_reentry_below_a_lost_grant(self) -> None:
        own = lockstep.Client(ttl=600)
        with self.assertRaises(LockLost), own.lock(self.path) as outer, own.lock(self.path + "-inner") as inner:
            run_cli("release", self.path, "--force", "--now")
            outer.lost.wait()
            self.assertRaises(LockLost, enter_and_exit, own.lock(inner.path, reentrant=True))

    def test_loss_ends_a_deeply_nested_wait(self) -> None:
        busy = self.path + "-busy"
        with lock(busy), ThreadPoolExecutor() as pool:
            with self.assertRaises(LockLost), lock(self.path, detached=True), lock(self.path + "-inner") as inner:
                waiting = pool.submit(lock(busy, within=inner, wait=20).acquire)
                eventually(lambda: client.explain(busy).waiters)
                run_cli("release", self.path, "--force", "--now")
                self.assertIsInstance(waiting.exception(), LockLost)

    def test_release_after_an_unreleased_loss(self) -> None:
        shared = lock(self.path, detached=True)
        shared.acquire()
        run_cli("release", self.path, "--force", "--now")
        shared.acquire()
        shared.release()
        self.assertTrue(is_free(self.path))

    def test_late_manual_exit_does_not_release_next_holder(self) -> None:
        shared = lock(self.path)
        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(shared.__enter__).result()
            run_cli("release", self.path, "--force", "--now")
            first.lost.wait()
            pool.submit(shared.__enter__).result()
            pool.submit(shared.__exit__, None, None, None).exception()
            self.assertFalse(is_free(self.path))
            pool.submit(shared.__exit__, None, None, None).result()

    def test_manually_entered_block_does_not_nest_later_jobs(self) -> None:
        outer = lock(self.path)
        jobs: list[Callable[[], object]] = [outer.__enter__, self.is_nested]
        self.assertFalse((lambda: [job() for job in jobs])()[1])
        outer.__exit__(None, None, None)

    async def test_try_acquires_are_sent_concurrently(self) -> None:
        send, withheld = Connection.send, []

        def need_both(connection: Connection, frame: Any) -> None:
            if "acquire" not in frame:
                send(connection, frame)
                return
            withheld.append(frame)
            for acquire in withheld if len(withheld) == 2 else ():
                send(connection, acquire)

        with lock(self.path), mock.patch.object(Connection, "send", need_both):
            self.assertFalse(any(await asyncio.gather(*(lock(self.path).try_acquire_async() for _ in range(2)))))

    def test_exit_keeps_locks_while_child_process_runs(self) -> None:
        self.run_script("""
import multiprocessing
grant = lockstep.Client(ttl=600).lock(path).acquire()
def work():
    try:
        lockstep.lock(path, wait=2).acquire()
        sys.exit("the parent has released its lock")
    except lockstep.NotAcquired:
        pass
multiprocessing.get_context("fork").Process(target=work).start()
""")
        self.assertFalse(is_free(self.path))

    def test_exit_keeps_locks_if_a_handler_starts_a_child_process(self) -> None:
        self.run_script("grant = lockstep.Client(ttl=600).lock(path).acquire()", before_import="""
import atexit, time
atexit.register(lambda: __import__("multiprocessing").get_context("fork").Process(target=time.sleep, args=[1]).start())
""")
        self.assertFalse(is_free(self.path))

    async def test_cancellation_releases(self) -> None:
        async def work() -> None:
            async with lock(self.path):
                await asyncio.Event().wait()

        tasks = [asyncio.create_task(work()) for _ in range(2)]
        while self.path not in run_cli("waiters", "/python"):
            await asyncio.sleep(0.05)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self.assertTrue(all(task.cancelled() for task in tasks))
        self.assertTrue(is_free(self.path))

    def test_exit_releases(self) -> None:
        self.run_script("grant = lockstep.lock(path).acquire()")
        self.assertTrue(is_free(self.path))

    def test_exit_releases_after_handlers_that_predate_the_import(self) -> None:
        handler = "import atexit; atexit.register(lambda: grant.check())"
        self.run_script("grant = lockstep.lock(path).acquire()", before_import=handler)
        self.assertTrue(is_free(self.path))

    def test_exit_handler_can_join_a_waiting_thread(self) -> None:
        with lock(self.path):
            self.run_script("""
import contextlib
def wait():
    with contextlib.suppress(lockstep.Closed):
        lockstep.lock(path).acquire()
waiter = threading.Thread(target=wait, daemon=True)
waiter.start()
while not lockstep.client.explain(path).waiters:
    pass
""", before_import="import atexit; atexit.register(lambda: waiter.join())")

    def test_callbacks_do_not_delay_heartbeats_without_daemon_threads(self) -> None:
        # Subinterpreters do not allow daemon threads.
        self.run_script("""
import logging, queue
from unittest import mock
logging.disable()
callback_threads, background_threads = queue.SimpleQueue(), queue.SimpleQueue()
with mock.patch("threading.Thread", side_effect=RuntimeError):
    grant = lockstep.lock(path, hold=2, margin=1, on_lost=lambda _: callback_threads.put(threading.get_ident())).acquire()
    lockstep.client._ensure_core().loop.call_soon(lambda: background_threads.put(threading.get_ident()))
    assert callback_threads.get() != background_threads.get()
""")

    def test_exit_keeps_locks_while_thread_runs(self) -> None:
        self.run_script("""
holds = threading.Event()
threading.Thread(target=lambda: (lockstep.lock(path).acquire(), holds.set(), threading.Event().wait()), daemon=True).start()
holds.wait()
""")
        self.assertFalse(is_free(self.path))

    def test_exit_keeps_locks_of_open_block(self) -> None:
        self.run_script("""
import contextlib
stack = contextlib.ExitStack()
stack.enter_context(lockstep.lock(path))
""")
        self.assertFalse(is_free(self.path))

    def test_exit_keeps_locks_of_block_in_callback(self) -> None:
        self.run_script("""
import logging
logging.disable()
holds = threading.Event()
def on_lost(_):
    with lockstep.lock(path):
        holds.set()
        threading.Event().wait()
grant = lockstep.lock(path + "-lost", hold=2, margin=1, on_lost=on_lost).acquire()
holds.wait()
""")
        self.assertFalse(is_free(self.path))

    def test_gc_can_exit_block_in_background_thread(self) -> None:
        self.run_script("""
import faulthandler, gc
faulthandler.dump_traceback_later(20, exit=True)
gc.disable()
def rows():
    with lockstep.lock(path):
        yield
cycle = [rows()]
cycle += next(cycle[0]), cycle
del cycle
lockstep.client._ensure_core().loop.call_soon(gc.collect)
lockstep.lock(path, wait=1).acquire().release()
""")

    def test_cached_addresses_are_used_when_dns_fails(self) -> None:
        self.run_script("""
import _socket, time
real, port = _socket.getaddrinfo, lockstep.client.config.endpoints[0].rpartition(":")[2]
def fail():
    raise _socket.gaierror()
own = lockstep.Client(endpoints=["n1.test:" + port], only_endpoints=True, timeout=5)
for resolve in [lambda: lockstep.client.config.endpoints[0].rpartition(":")[0], fail, lambda: time.sleep(30)]:
    _socket.getaddrinfo = lambda host, *args: real(host if args[-1] else resolve(), *args)
    own.lock(path).acquire().release()
    own._ensure_core().loop.call_soon(lambda: own._ensure_core().router.home_link._node.close_sockets("a test"))
""")

    def test_each_address_of_a_name_is_an_endpoint(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as frozen:  # the kernel accepts connections for it
            self.run_script(f"""
import _socket
real, (host, _, port) = _socket.getaddrinfo, lockstep.client.config.endpoints[0].rpartition(":")
def resolve(name, unused_port, *args):
    return real(name, port, *args) if args[-1] else real(*{frozen.getsockname()}, *args) + real(host, port, *args)
_socket.getaddrinfo = resolve
lockstep.Client(endpoints=["nodes.test:" + port], only_endpoints=True, timeout=20).lock(path).acquire().release()
""")

    def test_node_without_the_endpoint_needs_an_upgrade(self) -> None:
        with lockstep.Client() as own, mock.patch.object(Connection, "path", "/lockstep.v1.Stream/Absent"):
            self.assertRaisesRegex(lockstep.ConfigError, "upgrade the nodes", own.lock(self.path).acquire)

    def test_old_node_behind_a_load_balancer_is_skipped(self) -> None:
        send_request, upgrades = ClientProtocol.send_request, itertools.count()

        def balance(protocol: ClientProtocol, request: Any) -> None:
            send_request(protocol, request if next(upgrades) % 3 == 2 else dataclasses.replace(request, path="/lockstep.v1.Stream/Absent"))

        with lockstep.Client() as own, mock.patch.object(ClientProtocol, "send_request", balance):
            own.lock(self.path).acquire().release()
            link = own._ensure_core().router.home_link
            link.loop.call_soon(lambda: link._nodes[0].close_sockets("a test"))
            own.lock(self.path).acquire().release()

    def test_missing_upgrade_header_names_the_fix(self) -> None:
        send_request = ClientProtocol.send_request

        def drop_header(protocol: ClientProtocol, request: Any) -> None:
            del request.headers["Upgrade"]
            send_request(protocol, request)

        with lockstep.Client() as own, mock.patch.object(ClientProtocol, "send_request", drop_header):
            self.assertRaisesRegex(lockstep.ConfigError, "forward the Upgrade header", own.lock(self.path).acquire)

    def test_proxy_that_rejects_the_upgrade_names_the_fix(self) -> None:
        def reject(protocol: ClientProtocol, _: bytes) -> None:
            receive_data(protocol, b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")

        receive_data = ClientProtocol.receive_data
        with lockstep.Client(timeout=20) as own, mock.patch.object(ClientProtocol, "receive_data", reject):
            self.assertRaisesRegex(lockstep.ConfigError, "403.*forward the Upgrade header", own.lock(self.path).acquire)

    def test_holder_outlasts_a_node_without_the_endpoint(self) -> None:
        with lockstep.Client(ttl=600) as own, own.lock(self.path):
            link = own._ensure_core().router.home_link
            with mock.patch.object(Connection, "path", "/lockstep.v1.Stream/Absent"):
                link.loop.call_soon(lambda: link._nodes[0].close_sockets("a test"))
                eventually(lambda: "upgrade the nodes" in link.describe_outage())
        self.assertTrue(is_free(self.path))

    def test_holder_refreshes_the_cluster_status(self) -> None:
        with lockstep.Client(ttl=6) as own, own.lock(self.path), mock.patch("lockstep._link._STATUS_TTL", 0):
            node, held_at = own._ensure_core().router.home_link._nodes[0], time.monotonic()
            eventually(lambda: node.probed_at > held_at + 1)

    async def test_finished_calls_leave_no_timers(self) -> None:
        async def cycle(number: int) -> None:
            for _ in range(50):
                async with own.lock(f"{self.path}/{number}"):
                    pass

        with lockstep.Client() as own:
            await asyncio.gather(*map(cycle, range(20)))
            self.assertLess(len(own._ensure_core().loop._timers), 500)

    def test_unsendable_request_fails_by_itself(self) -> None:
        huge = self.path + "/" + "x" * (1 << 20)
        with lock(self.path) as grant:
            self.assertRaisesRegex(lockstep.Rejected, "too large", lock(huge + "-", detached=True).acquire)
            self.assertRaisesRegex(lockstep.Rejected, "too large", client.get_value, huge)
            self.assertRaisesRegex(lockstep.Rejected, "too large", next, client.watch(huge))
            self.assertRaises(lockstep.Rejected, client.set_value, self.path + "-value", "", if_version=10**5000)
            grant.set_value("still held")

    async def test_releases_overtake_a_backlog_of_acquires(self) -> None:
        grant, resume = await lock(self.path).acquire_async(), threading.Event()
        client._ensure_core().loop.call_soon(resume.wait)
        acquires = [asyncio.create_task(lock(f"{self.path}-{number}").acquire_async()) for number in range(500)]
        await asyncio.sleep(0)
        with mock.patch.object(Connection, "request", autospec=True, side_effect=Connection.request) as request:
            release = grant.release_async()
            resume.set()
            _, *grants = await asyncio.gather(release, *acquires)
        await asyncio.gather(*(cast(lockstep.Grant, other).release_async() for other in grants))
        self.assertLess([next(iter(call.args[1])) for call in request.call_args_list].index("release"), 400)

    async def test_client_over_its_quota_keeps_few_requests_in_flight(self) -> None:
        run_cli("acl", "quota", "busy", "--requests", "20")
        (password,) = set(re.findall(r"lockstep_\w+_\w+", run_cli("passwords", "issue", "busy")))
        handle_frames, backlogs = Connection.handle_frames, []

        def record_backlog(connection: Connection, frames: Any) -> None:
            if connection._password and any("problem" in frame for frame in frames):
                backlogs.append(len(connection._handlers))
            handle_frames(connection, frames)

        with lockstep.Client(password=password, ttl=600) as own, mock.patch.object(Connection, "handle_frames", record_backlog):
            tasks = [asyncio.create_task(own.get_value_async(self.path)) for _ in range(500)]
            acquires = [asyncio.create_task(own.lock(f"{self.path}/{number}", margin=0).acquire_async()) for number in range(500)]
            await asyncio.to_thread(eventually, lambda: len(backlogs) >= 200)
            self.assertLess(max(backlogs[150:200]), 16)
        await asyncio.gather(*tasks, *acquires, return_exceptions=True)

    async def test_rejected_calls_lengthen_the_pipeline(self) -> None:
        with lockstep.Client() as own:
            await asyncio.gather(*(own.get_value_async("no-slash") for _ in range(200)), return_exceptions=True)
            self.assertGreater(own._ensure_core().router.home_link.in_flight_limit.value, 32)

    async def test_large_writes_do_not_fill_the_socket(self) -> None:
        send, backlogs = Connection.send, []

        def record_backlog(connection: Connection, frame: Any) -> None:
            backlogs.append(len(connection._handlers))
            send(connection, frame)

        with lockstep.Client() as own, mock.patch.object(Connection, "send", record_backlog):
            await asyncio.gather(*(own.set_value_async(f"{self.path}/{number}", bytes(4096)) for number in range(100)))
        self.assertLess(max(backlogs), 12)

    def test_lease_renewals_have_their_own_socket(self) -> None:
        with lockstep.Client() as own, mock.patch.object(Connection, "send", autospec=True, side_effect=Connection.send) as send:
            own.adopt(own.acquire_lease(self.path, ttl=60).secret).acquire().release()
        sockets = {next(iter(call.args[1])): call.args[0] for call in send.call_args_list}
        self.assertIsNot(sockets["acquireLease"], sockets["extendLease"])

    def test_identical_watches_share_a_server_watch(self) -> None:
        with lockstep.Client() as own, ExitStack() as stack:
            watches = []
            for number in range(20):
                watches.append(stack.enter_context(own.observe(self.path)))
                self.assertIsNone(next(watches[-1]))
                own.set_value(self.path + "-other", str(number))
            (stream,) = own._ensure_core()._watch_streams.values()
            eventually(lambda: len(stream._topics) == 1)
            for name in "ab":
                with own.elect(self.path, name) as term:
                    self.assertEqual([next(watch) for watch in watches], [(name, term.token)] * 20)
                self.assertEqual([next(watch) for watch in watches], [None] * 20)

    async def test_exit_stack_takes_linear_time(self) -> None:
        async def count_calls(size: int) -> int:
            """Counts the function calls of this thread, which unlike its time do not depend on the machine."""
            calls = 0

            def profile(frame: Any, *_: object) -> None:
                nonlocal calls
                calls += "lockstep" in frame.f_globals["__name__"]

            sys.setprofile(profile)
            try:
                with suppress(ZeroDivisionError):
                    async with AsyncExitStack() as stack:
                        for number in range(size):
                            grant = await stack.enter_async_context(lock(f"{self.path}/{number}", reentrant=True))
                            await (await lock(grant.path + "/child", within=grant).acquire_async()).release_async()
                        raise ZeroDivisionError
            finally:
                sys.setprofile(None)
            return calls

        self.assertLess(await count_calls(400), 5 * await count_calls(100))

    def test_exit_stack_detects_waits_for_its_own_locks(self) -> None:
        with ExitStack() as stack:
            grant = stack.enter_context(lock(self.path + "/a/b"))
            for path in "", "/a", "/a/b", "/a/b/c":
                self.assertRaisesRegex(Deadlock, "within=", lock(self.path + path, wait=5).acquire)
            stack.enter_context(lock(self.path + "/a/bc", wait=5))
            stack.callback(lock(self.path + "/child", within=grant).acquire().release)
            self.assertRaisesRegex(Deadlock, "within=", lock(self.path + "/child", wait=5).acquire)

    def test_configuration_scalars_stay_strings(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory, "client.yaml")
            for name in "no", "010", "1e3":
                file.write_text(f"default: {name}\nclusters:\n  {name}: {{endpoints: ['h:1'], ca: a, cert: b, key: c}}\n")
                self.assertEqual(lockstep.Client(config=file).config.cluster, name)
            for text in "default:\n\ta", "\ndefault: \x00", '\na: "\\U00110000"', "default: a\n---\ndefault: b", "\ndefault: " + "[" * 5000:
                file.write_text(text)
                self.assertRaisesRegex(lockstep.ConfigError, "client.yaml:2: ", getattr, lockstep.Client(config=file), "config")

    def test_yaml_is_only_imported_for_a_file(self) -> None:
        self.run_script("""
os.environ["LOCKSTEP_CONFIG"] = os.devnull
lockstep.lock(path).acquire().release()
assert "yaml" not in sys.modules and "asyncio" not in sys.modules
""")

    def test_websocket_library_does_not_log_passwords(self) -> None:
        with self.assertNoLogs("websockets", "DEBUG"), lockstep.Client() as own:
            own.get_value(self.path)

    def test_fork(self) -> None:
        # Without Python's hooks, the background thread must not be waiting for the GIL at the fork.
        for fork in "os.fork", "ctypes.PyDLL(None).fork":
            self.run_script(f"""
import ctypes, time
notified = threading.Event()
with lockstep.lock(path, on_lost=lambda _: notified.set()) as grant:
    parked = threading.Event()
    lockstep.client._ensure_core().loop.call_soon(parked.wait)
    time.sleep(0.2)
    if {fork}() == 0:
        assert grant.lost.is_set() and not notified.wait(0.2) and not grant.remaining()
        with lockstep.lock(path + "-child", wait=10):
            sys.exit()
    parked.set()
    assert os.wait()[1] == 0 and not notified.is_set()
    assert not lockstep.lock(path, detached=True).try_acquire(), "the child has released the lock of its parent"
""")


unittest.main(warnings="ignore")
