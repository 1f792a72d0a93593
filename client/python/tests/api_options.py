"""Tests for priorities, lock delays, error messages and the fencing SQL."""

import gc
import time
from collections.abc import Callable

from support import ClusterTest, eventually, is_held

import lockstep
from lockstep import client, lock


class OptionsTest(ClusterTest):
    def test_validates_priority_and_lock_delay(self) -> None:
        for error, name, value in (
            (ValueError, "priority", -1), (ValueError, "priority", 1001), (TypeError, "priority", 1.0), (TypeError, "priority", True),
            (ValueError, "lock_delay", -1), (ValueError, "lock_delay", 3601), (TypeError, "lock_delay", "5s"),
        ):
            self.assertRaisesRegex(error, name, lock, self.path, **{name: value})
            self.assertRaisesRegex(error, name, client.elect, self.path, "a", **{name: value})
            self.assertRaisesRegex(error, name, client.once, self.path, "a", print, **{name: value})
            self.assertRaisesRegex(error, name, client.acquire_lease, self.path, ttl=5, **{name: value})

    def test_lock_delay_outlasts_close(self) -> None:
        with lockstep.Client() as own:
            grant, started_at = own.lock(self.path, margin=0.1, lock_delay=1.5).acquire(), time.monotonic()
        self.assertTrue(grant.lost and is_held(self.path))
        del grant
        gc.collect()
        eventually(lambda: not is_held(self.path))
        self.assertGreater(time.monotonic() - started_at, 1.6)

    def test_exit_does_not_skip_lock_delay(self) -> None:
        self.run_script("import logging; logging.disable(); grant = lockstep.lock(path, lock_delay=5).acquire()")
        self.assertTrue(is_held(self.path))

    def test_lease_has_lock_delay(self) -> None:
        client.acquire_lease(self.path, ttl=1, lock_delay=60)
        eventually(lambda: not is_held(self.path))
        self.assertIsNone(lock(self.path).try_acquire())

    def test_timeout_names_the_blocking_relative(self) -> None:
        def is_named(blocker: str, request: Callable[[], object]) -> bool:
            """The message only names it if the server responds quickly."""
            with self.assertRaises(lockstep.NotAcquired) as caught:
                request()
            return f"; {blocker} has been held" in str(caught.exception)

        held = self.path + "/a/b"
        with lockstep.Client() as own, lock(held), lock(self.path + "/0", shared=True):
            eventually(lambda: is_named(held, own.lock(self.path, shared=True, wait=0.01).acquire))
            eventually(lambda: is_named(held, own.lock(held + "/c/d", wait=0.01).acquire))
            eventually(lambda: is_named(held, lambda: own.acquire_lease(self.path + "/a", ttl=5, wait=0.01)))

    def test_fencing_sql(self) -> None:
        self.assertIn("plpgsql", lockstep.fencing_sql("postgresql"))
        self.assertIn("SIGNAL SQLSTATE", lockstep.fencing_sql("mysql"))
        self.assertRaisesRegex(ValueError, "postgresql", lockstep.fencing_sql, "sqlite")
