"""Tests for the connection state."""

import gc
import pickle
import threading
from queue import SimpleQueue

from support import ClusterTest, eventually

import lockstep


class ConnectionStateTest(ClusterTest):
    def test_working_client_is_connected_at_once(self) -> None:
        with lockstep.Client() as own:
            own.get_value(self.path)
            self.assertEqual(own.connection_state, "connected")
        self.assertEqual(own.connection_state, "closed")

    def test_listeners(self) -> None:
        states: SimpleQueue[str] = SimpleQueue()
        removed: SimpleQueue[str] = SimpleQueue()

        def listen(state: str) -> None:
            states.put(f"{state} in {threading.current_thread().name}")
            if state == "connecting":
                raise KeyError

        with self.assertLogs("lockstep", "ERROR"), lockstep.Client() as own:
            self.assertRaisesRegex(TypeError, "listener", own.on_connection_state, own.close_async)
            own.on_connection_state(listen)
            self.assertEqual([states.get(timeout=30), states.get(timeout=30)], ["connecting in lockstep", "connected in lockstep"])
            remove = own.on_connection_state(removed.put)
            self.assertEqual(removed.get(timeout=30), "connected")
            remove()
            pickle.dumps(own)
        self.assertEqual(states.get(timeout=30), "closed in lockstep")
        self.assertTrue(removed.empty())
        own.on_connection_state(states.put)
        self.assertEqual(states.get(timeout=30), "closed")

    def test_listener_does_not_keep_its_client_open(self) -> None:
        def start() -> lockstep._core.ClientCore:
            own = lockstep.Client()
            own.on_connection_state(lambda _: own)
            eventually(lambda: own.connection_state == "connected")
            return own._ensure_core()

        core = start()
        eventually(lambda: gc.collect() >= 0 and core.closed.is_set)
