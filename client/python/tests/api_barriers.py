"""Tests for gates and double barriers."""

import asyncio
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

from support import ClusterTest, eventually, is_held, run_cli

from lockstep import LockLost, NotAcquired, client, lock


class BarrierTest(ClusterTest):
    def test_validates_arguments(self) -> None:
        self.assertRaisesRegex(ValueError, "count", client.double_barrier, self.path, 0)
        self.assertRaisesRegex(TypeError, "count", client.double_barrier, self.path, 2.0)
        self.assertRaises(ValueError, client.double_barrier, self.path, 2, leave_wait=-1)
        self.assertRaises(TypeError, client.gate, 7)

    def test_gate_with_zero_wait(self) -> None:
        gate = client.gate(self.path)
        gate.wait(0)
        gate.close()
        gate.close()
        self.assertRaisesRegex(NotAcquired, "gate to open", gate.wait, 0)
        threading.Timer(0.1, gate.open).start()
        gate.wait(30)

    def test_threads_share_a_barrier_for_several_rounds(self) -> None:
        barrier, rounds = client.double_barrier(self.path, 3, wait=30, leave_wait=30), []

        def participate(_: int) -> None:
            for number in range(3):
                with barrier as grant, lock(f"{self.path}-inner/{grant.token}"):
                    rounds.append(number)

        with ThreadPoolExecutor(3) as pool:
            list(pool.map(participate, range(3)))
        self.assertEqual(rounds, [0, 0, 0, 1, 1, 1, 2, 2, 2])

    def test_exit_stacks_that_share_a_barrier_exit_their_own_blocks(self) -> None:
        barrier, healthy, revoked = client.double_barrier(self.path, 2, leave_wait=5), ExitStack(), ExitStack()
        with ThreadPoolExecutor(2) as pool:
            _, grant = pool.map(lambda stack: stack.enter_context(barrier), (healthy, revoked))
        run_cli("release", self.path, "--force", "--now", f"--token={grant.token}")
        self.assertTrue(grant.lost.wait(30))
        healthy.close()
        self.assertRaises(LockLost, revoked.close)

    def test_counts_all_earlier_holders(self) -> None:
        grants = [lock(self.path, shared=True).acquire() for _ in range(3)]
        with self.assertRaisesRegex(NotAcquired, "participants to leave"), client.double_barrier(self.path, 4, wait=0, leave_wait=0):
            grants.pop().release()
        for grant in grants:
            grant.release()

    def test_exception_does_not_wait_for_others(self) -> None:
        other = lock(self.path, shared=True).acquire()
        with self.assertRaises(KeyError), client.double_barrier(self.path, 2, leave_wait=5):
            raise KeyError
        self.assertEqual([holder.token for holder in client.explain(self.path).holders], [other.token])
        other.release()

    def test_timeout_and_ctrl_c_release_the_lock(self) -> None:
        with self.assertRaisesRegex(NotAcquired, "participants to enter"), client.double_barrier(self.path, 2, wait=0.1):
            self.fail()
        self.assertFalse(is_held(self.path))
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, signal.default_int_handler))
        signal.setitimer(signal.ITIMER_REAL, 0.3)
        with self.assertRaises(KeyboardInterrupt), client.double_barrier(self.path, 2):
            self.fail()
        self.assertFalse(is_held(self.path))

    def test_ctrl_c_at_the_opening_releases_the_lock(self) -> None:
        def interrupt(frame: Any, *_: object) -> None:
            if frame.f_code.co_qualname == "Arrival.close":
                raise KeyboardInterrupt  # this also ends the tracing

        sys.settrace(interrupt)
        with self.assertRaises(KeyboardInterrupt), client.double_barrier(self.path, 1):
            self.fail()
        self.assertFalse(is_held(self.path))

    async def test_cancellation_and_loss_end_the_wait(self) -> None:
        async def enter() -> None:
            async with client.double_barrier(self.path, 2):
                self.fail()

        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(enter(), 0.3)
        self.assertFalse(is_held(self.path))
        with self.assertRaises(LockLost):
            task = asyncio.create_task(enter())
            await asyncio.to_thread(eventually, lambda: is_held(self.path))
            await asyncio.to_thread(run_cli, "release", self.path, "--force")
            await task
