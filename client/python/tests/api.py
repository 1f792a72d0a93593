"""Tests against the cluster in LOCKSTEP_DATA, which e2e/clients_test.go starts."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockstep
from lockstep import LockLost, NotAcquired, lock


def command(*args: str) -> str:
    return subprocess.check_output(["lockstep", *args], text=True, stderr=subprocess.STDOUT)


def free(path: str) -> bool:
    try:
        with lock(path, wait=0):
            return True
    except NotAcquired:
        return False


class Locks(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.path = "/python/" + self._testMethodName

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    def program(self, code: str) -> None:
        ran = subprocess.run(
            [sys.executable, "-Wignore::DeprecationWarning", "-c", f"import lockstep, os, sys, threading\npath = {self.path!r}\n{code}"],
            capture_output=True,
        )
        self.assertEqual((ran.returncode, ran.stderr.decode()), (0, ""))

    def test_exclusive(self) -> None:
        with lock(self.path) as first:
            for wait, reason in (0, "held"), (0.05, "timed_out"):
                with self.assertRaises(NotAcquired) as refused:
                    lock(self.path, wait=wait).acquire()
                self.assertEqual(refused.exception.reason, reason)
        self.assertRaises(LockLost, first.check)
        self.assertEqual(first.remaining(), 0)
        with self.assertRaises(KeyError), lock(self.path, wait=0) as second:
            self.assertTrue(first.token <= second.floor < second.token)
            raise KeyError
        self.assertTrue(free(self.path))

    def test_shared_and_counting(self) -> None:
        with lock(self.path, shared=True), lock(self.path, shared=True, wait=0):
            self.assertFalse(free(self.path))
        with lock(self.path, permits=2, of=3), lock(self.path, of=3, wait=0):
            self.assertRaises(NotAcquired, lock(self.path, of=3, wait=0).acquire)

    def test_several(self) -> None:
        paths = [f"{self.path}/{'x' * 60}{i}" for i in range(64, 0, -1)]
        with lock(*paths) as grant:
            self.assertEqual((grant.path, set(grant.fences)), (paths[0], set(paths)))
            self.assertFalse(free(paths[-1]))

    def test_bad_requests(self) -> None:
        self.assertRaises(ValueError, lock, self.path, ttl=0)
        self.assertRaises(ValueError, lock, self.path, permits=2)
        self.assertRaises(lockstep.Refused, lock("no/path").acquire)
        self.assertRaises(lockstep.Unavailable, lockstep.Client(endpoints=["127.0.0.1:1"], timeout=0.1).lock(self.path).acquire)

    def test_other_yaml(self) -> None:
        for line in "clusters: {a: b}", "clusters: &a", "clusters: |", "clusters: [a,", "\tclusters:", "  more: b", "---":
            with tempfile.NamedTemporaryFile("w") as file, self.assertRaisesRegex(lockstep.ConfigError, ":2: "):
                print("default: a", line, sep="\n", file=file, flush=True)
                lockstep.Client(config=file.name).config

    def test_threads(self) -> None:
        inside = threading.Lock()

        def work(_: int) -> None:
            with lock(self.path):
                self.assertTrue(inside.acquire(blocking=False))
                time.sleep(0.002)
                inside.release()

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(work, range(24)))

    async def test_more_tasks_than_connect_at_once(self) -> None:
        async def work() -> int:
            async with lock(self.path) as grant:
                return grant.token

        self.assertEqual(len(set(await asyncio.gather(*(work() for _ in range(40))))), 40)

    def test_suspended_machine(self) -> None:
        with self.assertRaises(LockLost), lock(self.path) as grant:
            with mock.patch("time.time", return_value=time.time() + 60):
                self.assertRaises(LockLost, grant.check)
            self.assertRaises(LockLost, grant.check)
            self.assertTrue(grant.lost.wait(30))
        self.assertTrue(free(self.path))

    def test_long_wait_is_followed_by_an_extension(self) -> None:
        first = lock(self.path, ttl=600).acquire()
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(lock(self.path).acquire)
            while self.path not in command("waiters", "/python"):
                time.sleep(0.05)
            with mock.patch("time.time", return_value=time.time() + 60):
                first.release()
                waiting.result().release()

    def test_release_notices_a_loss(self) -> None:
        with self.assertRaises(LockLost), lock(self.path):
            command("release", self.path, "--force", "--now")

    async def test_loss_cancels_the_block(self) -> None:
        with self.assertRaises(LockLost) as lost:
            async with lock(self.path, ttl=4):
                command("release", self.path, "--force", "--now")
                await asyncio.Event().wait()
        self.assertEqual(lost.exception.reason, "lease_ended")
        await asyncio.sleep(0)  # the task goes on

    async def test_cancellation_releases(self) -> None:
        async def work() -> None:
            async with lock(self.path):
                await asyncio.Event().wait()

        tasks = [asyncio.create_task(work()) for _ in range(2)]
        while self.path not in command("waiters", "/python"):
            await asyncio.sleep(0.05)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self.assertTrue(all(task.cancelled() for task in tasks))
        self.assertTrue(free(self.path))

    def test_exit_releases(self) -> None:
        self.program("lockstep.lock(path).acquire()")
        self.assertTrue(free(self.path))

    def test_exit_spares_a_working_thread(self) -> None:
        self.program("""
holds = threading.Event()
threading.Thread(target=lambda: (lockstep.lock(path).acquire(), holds.set(), threading.Event().wait()), daemon=True).start()
holds.wait()
""")
        self.assertFalse(free(self.path))

    def test_collector_leaves_a_block_in_the_background_thread(self) -> None:
        self.program("""
import faulthandler, gc
faulthandler.dump_traceback_later(20, exit=True)
gc.disable()
def rows():
    with lockstep.lock(path):
        yield
cycle = [rows()]
cycle += next(cycle[0]), cycle
del cycle
lockstep._background.loop().call_soon_threadsafe(gc.collect)
lockstep.lock(path).acquire()
""")

    def test_last_good_addresses_outlive_the_dns(self) -> None:
        self.program("""
import socket, time
from lockstep._names import Name
server, real = socket.create_server(("127.0.0.1", 0)), socket.getaddrinfo
def dns(answer):
    socket.getaddrinfo = lambda host, *args, **options: real(answer() if host == "n1.test" else host, *args, **options)
def fail():
    raise socket.gaierror()
dns(lambda: "127.0.0.1")
name = Name(f"n1.test:{server.getsockname()[1]}")
name.prefetch()
name._lookup.result()
for answer in fail, lambda: time.sleep(30) or os._exit(1):
    dns(answer)
    name.dial(10).close()
""")

    def test_fork(self) -> None:
        self.program("""
with lockstep.lock(path) as grant:
    if os.fork() == 0:
        with lockstep.lock(path + "-child"):
            sys.exit(grant.remaining() > 0)
    assert os.wait()[1] == 0
    try:
        lockstep.lock(path, wait=0).acquire()
        sys.exit("the child has released the lock of its parent")
    except lockstep.NotAcquired:
        pass
""")


unittest.main(warnings="ignore")
