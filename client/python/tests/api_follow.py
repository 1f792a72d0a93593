"""Tests for following a value."""

from unittest.mock import Mock

from support import ClusterTest

from lockstep import Event, Value, client
from lockstep._follow import Follower, ValueState
from lockstep._watch_stream import ClusterWatch, WatchStream


class FollowTest(ClusterTest):
    def test_yields_absent_value_and_each_change(self) -> None:
        with client.follow_value(self.path) as values:
            self.assertEqual(next(values), Value(b"", 0, 0))
            versions = [client.set_value(self.path, data) for data in ("a", "b", "")]
            self.assertEqual([next(values)[:2] for _ in versions], [(b"a", versions[0]), (b"b", versions[1]), (b"", 0)])
        self.assertEqual(list(values), [])

    async def test_async_with_closes_the_watch(self) -> None:
        await client.set_value_async(self.path, "a")
        async with client.follow_value(self.path) as values:
            self.assertEqual((await anext(values)).data, b"a")
        self.assertEqual([value async for value in values], [])

    def test_stale_listing_is_not_reported(self) -> None:
        follower, old, new = Follower(ValueState()), Value(b"old", 1, 0), Value(b"new", 2, 0)
        events = [
            Event("reset", ""), Event("listed", "", value=old), Event("current", ""), Event("value_set", "", value=new),
            Event("confirmed", ""),
        ]
        self.assertEqual([value for event in events * 2 for value in follower(event)], [new])

    def test_restarted_watch_ignores_an_earlier_confirmation(self) -> None:
        stream, socket = WatchStream(Mock()), Mock(is_confirming=False)
        stream._socket, stream._is_running = socket, True
        watch = ClusterWatch(stream, (self.path, False), Mock())
        stream.add(watch)
        stream._start_watches(socket)
        stream._confirm_if_due(socket)
        stream._apply_frame({"watch": 1, "listing": {"readInfo": {}}})
        stream._apply_frame({"watch": 1, "ended": {"reason": "REASON_TOO_SLOW"}})
        stream._start_watches(socket)
        stream._apply_frame({"confirmed": {}})
        self.assertFalse(watch.events, "the watch has not received the events since its listing")
        stream._confirm_if_due(socket)
        stream._apply_frame({"confirmed": {}})
        self.assertEqual([event.kind for event in watch.events], ["confirmed"])
