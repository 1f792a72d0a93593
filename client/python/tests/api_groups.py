"""Tests for groups."""

import asyncio
import gc
import random
import sys
import threading
import time
import unittest
from queue import SimpleQueue
from typing import Any

from support import ClusterTest, eventually, is_held, run_cli

import lockstep
from lockstep import Event, LockLost, Member, NotAcquired, Value, View, client, lock
from lockstep._group_view import GroupState


def list_data(group: lockstep.Group) -> dict[str, bytes]:
    return {member.name: member.data for member in group.members()}


def end_session(member: lockstep.Membership) -> None:
    """Has the same effect as an expiry."""
    call = member._call
    call.core.post(lambda: call.core.loop.spawn(call.core.session(call.target.link).end()))


class GroupTest(ClusterTest):
    def setUp(self) -> None:
        super().setUp()
        self.group = client.group(self.path)

    def test_validates_arguments(self) -> None:
        for name in "", ".gate", "a/b":
            self.assertRaisesRegex(ValueError, "member name", self.group.join, name, "x")
        self.assertRaisesRegex(ValueError, "empty", self.group.join, "a", "")
        self.assertRaisesRegex(ValueError, "priority", self.group.join, "a", "x", priority=-1)
        self.assertRaisesRegex(TypeError, "on_status", self.group.join, "a", "x", on_status=asyncio.sleep)
        with self.assertWarnsRegex(RuntimeWarning, "never used"):
            self.group.join("a", "x")

    def test_watch_reports_each_change(self) -> None:
        with self.group.watch() as views:
            self.assertEqual(next(views).members, ())
            with self.group.join("a", "1") as me:
                self.assertEqual(next(views).joined, (Member("a", b"1", me.token),))
                me.set_data("1")
                me.set_data("2")
                self.assertEqual(next(views).updated, (Member("a", b"2", me.token),))
                me.withdraw()
                self.assertEqual([member.name for member in next(views).left], ["a"])
                self.assertRaisesRegex(lockstep.Rejected, "withdrawn", me.set_data, "3")
                with self.assertRaises(NotAcquired) as caught:
                    self.group.join("a", "1", wait=0.05).start()
                self.assertEqual(caught.exception.reason, "name_in_use")
                self.assertFalse(me.ended)
        self.assertTrue(me.ended and not is_held(self.path + "/a"))

    async def test_membership_is_not_an_enclosing_block(self) -> None:
        async with self.group.join("a", "1") as a, self.group.join("b", "2", strict=True) as b:
            self.assertIsNone(await lock(self.path).try_acquire_async())
            async with self.group.freeze() as frozen, client.group(self.path + "-other").freeze():
                self.assertEqual([member.token for member in frozen.members], [a.token, b.grant.token])
            with self.assertRaises(LockLost):
                async with lock(self.path + "-unrelated", hold=0.2):
                    await asyncio.Event().wait()
            self.assertFalse(a.ended or b.ended)

    async def test_membership_does_not_prevent_blocking_calls(self) -> None:
        me = await asyncio.create_task(self.group.join("a", "1").start_async())
        with lockstep.Client() as other:
            other.acquire_lease(self.path + "-held", ttl=1)
        with lock(self.path + "-held"):
            me.check()
        await me.leave_async()

    async def test_freeze_delays_join_and_leave(self) -> None:
        me = await self.group.join("a", "1").start_async()
        async with self.group.freeze():
            leaving = asyncio.create_task(me.leave_async())
            with self.assertRaisesRegex(NotAcquired, "frozen"):
                await self.group.join("b", "2", wait=0.2).start_async()
            self.assertEqual(list_data(self.group), {"a": b"1"})
        await leaving
        self.assertEqual(list_data(self.group), {})

    def test_leave_yields_to_a_request_for_the_whole_group(self) -> None:
        with self.group.join("a", "1"):
            waiter = threading.Thread(target=lambda: lock(self.path, wait=30).acquire().release())
            waiter.start()
            eventually(lambda: client.explain(self.path).waiters)
        waiter.join()

    async def test_rejoin_publishes_the_latest_data(self) -> None:
        statuses: SimpleQueue[lockstep.Error | None] = SimpleQueue()
        with lockstep.Client() as own, own.group(self.path).join("a", "0", on_status=statuses.put) as me:
            first_token = me.token
            async with self.group.freeze():
                end_session(me)
                self.assertIsInstance(statuses.get(timeout=30), LockLost)
                writes = asyncio.gather(*(me.set_data_async(str(number)) for number in range(1, 50)))
                await asyncio.sleep(0.05)
            await writes
            self.assertEqual(self.group.members(), [Member("a", b"49", me.token)])
            self.assertGreater(me.token, first_token)
            eventually(lambda: statuses.get(timeout=30) is None)

    def test_revocation_ends_membership(self) -> None:
        with self.group.join("a", "1") as me:
            run_cli("release", self.path + "/a", "--force")
            self.assertTrue(me.ended.wait(30))
            self.assertRaisesRegex(LockLost, "revoked", me.set_data, "2")

    def test_close_releases_name_unless_strict(self) -> None:
        own = lockstep.Client()
        group = own.group(self.path)
        with group.join("a", "1") as a, self.assertRaisesRegex(LockLost, "closed"), group.join("b", "2", strict=True) as b:
            own.close()
            self.assertTrue(a.ended and b.ended)
            eventually(lambda: not is_held(self.path + "/a") and not self.group.members())
            self.assertTrue(is_held(self.path + "/b"))
        self.assertFalse(is_held(self.path + "/b"))

    async def test_loss_cancels_a_strict_block(self) -> None:
        finish = threading.Event()
        self.addCleanup(finish.set)
        with lockstep.Client() as own:
            with self.assertRaisesRegex(LockLost, "closed"):
                async with own.group(self.path).join("a", "1", strict=True, margin=0):
                    threading.Timer(0.2, own.close).start()
                    await asyncio.to_thread(finish.wait, 10)
            await asyncio.sleep(0.3)
            self.assertTrue(is_held(self.path + "/a"), "the thread is still running")
            finish.set()
            eventually(lambda: not is_held(self.path + "/a"))

    async def test_strict_block_that_a_loss_interrupts_keeps_its_name_for_the_margin(self) -> None:
        with self.assertRaises(LockLost):
            async with lock(self.path + "-outer", hold=1), self.group.join("a", "1", strict=True, margin=3):
                await asyncio.Event().wait()
        self.assertTrue(is_held(self.path + "/a"))
        eventually(lambda: not is_held(self.path + "/a"))

    async def test_close_does_not_wait_for_its_own_strict_block(self) -> None:
        own = lockstep.Client(ttl=600)
        with self.assertRaises(LockLost), own.group(self.path).join("a", "1", strict=True):
            await asyncio.wait_for(own.close_async(), 10)

    async def test_strict_block_leaves_after_a_timeout_or_an_early_leave(self) -> None:
        with self.assertRaises(TimeoutError):
            async with self.group.join("a", "1", strict=True), asyncio.timeout(0):
                await asyncio.Event().wait()
        self.assertFalse(is_held(self.path + "/a"))
        async with self.group.join("a", "1", strict=True) as me:
            await me.leave_async()
            await asyncio.sleep(0.05)

    def test_signal_handler_raises_at_the_edge_of_a_block(self) -> None:
        for name in "_open_block", "_start_leaving", "post":
            def interrupt(frame: Any, *_: object, name: str = name) -> None:
                if frame.f_code.co_name == name:
                    raise TimeoutError  # this also ends the tracing

            with self.subTest(name), lockstep.Client(ttl=600) as own:
                with self.assertRaises(TimeoutError):
                    sys.settrace(interrupt if name == "_open_block" else None)
                    with own.group(self.path).join("a", "1"):
                        sys.settrace(interrupt)
                lock(self.path + "/a", wait=3).acquire().release()

    def test_dropped_membership_stays(self) -> None:
        with lockstep.Client() as own:
            own.group(self.path).join("a", "1").start()
            gc.collect()
            self.assertEqual(list_data(self.group), {"a": b"1"})

    def test_fork_and_exit(self) -> None:
        self.run_script("""
group = lockstep.client.group(path)
group.join("a", "1").start()
with group.join("b", "2") as me:
    if os.fork() == 0:
        assert me.ended
        sys.exit()
    assert os.wait()[1] == 0 and len(group.members()) == 2 and not me.ended
threading.Thread(target=threading.Event().wait, daemon=True).start()
""")
        self.assertFalse(is_held(self.path + "/a"))


class ViewTest(unittest.TestCase):
    def test_old_views_match_a_naive_model(self) -> None:
        generator, state = random.Random(1), GroupState("/g")
        members: dict[str, Member] = {}
        reported: list[tuple[View, dict[str, Member], dict[str, Member]]] = []
        for _ in range(2000):
            has_gap = generator.random() < 0.05
            for _ in range(5 if has_gap else 1):
                name, data = generator.choice("abcdefgh\uffff\U00010000"), generator.choice((b"", b"x", b"y"))
                members = {key: member for key, member in (members | {name: Member(name, data, 1)}).items() if member.data}
                if not has_gap:
                    state.apply_event(Event("value_set" if data else "value_cleared", "/g/" + name, value=Value(data, 1, 1)))
            if has_gap:
                state.apply_event(Event("reset", "/g"))
                for path, data in ("/g", b"x"), ("/g/a/b", b"x"), *(("/g/" + name, member.data) for name, member in members.items()):
                    state.apply_event(Event("listed", path, value=Value(data, 1, 1)))
            before, views = reported[-1][2] if reported else {}, state.take_report()
            self.assertEqual(len(views), int(members != before or not reported))
            reported += ((view, before, members) for view in views)
            if generator.random() < 0.1:
                self.assertEqual(len(reported[-1][0].members), len(members))
        for view, old, new in reported:
            self.assertEqual((len(view), list(view.members)), (len(new), sorted(new.values(), key=lambda member: member.name.encode())))
            self.assertEqual(list(view.joined), sorted(new[name] for name in new.keys() - old.keys()))
            self.assertEqual(list(view.updated), sorted(new[name] for name in new.keys() & old.keys() if new[name] != old[name]))
            self.assertEqual(list(view.left), sorted(old[name] for name in old.keys() - new.keys()))

    def test_update_cost_does_not_depend_on_group_size(self) -> None:
        def time_updates(size: int) -> float:
            state = GroupState("/g")
            events = [Event("value_set", f"/g/{number % size}", value=Value(b"x", 1, number + 1)) for number in range(size + 10_000)]
            for event in events[:size]:
                state.apply_event(event)
            state.take_report()
            started_at = time.thread_time()
            for event in events[size:]:
                state.apply_event(event)
                self.assertEqual(len(state.take_report()[0]), size)
            return time.thread_time() - started_at

        self.assertLess(time_updates(20_000), 10 * time_updates(20))
