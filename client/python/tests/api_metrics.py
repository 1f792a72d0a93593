"""Tests the metrics against the OpenTelemetry SDK."""

import asyncio
import os
import socket
from contextlib import suppress
from typing import Any

from opentelemetry import metrics
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from support import ClusterTest, eventually, run_cli

import lockstep

reader = InMemoryMetricReader()
metrics.set_meter_provider(MeterProvider(metric_readers=[reader]))


def collect(name: str, **attributes: str) -> list[Any]:
    data: Any = reader.get_metrics_data()
    scopes = [scope for resource in data.resource_metrics for scope in resource.scope_metrics if scope.scope.name == "lockstep-client"]
    found = [metric for scope in scopes for metric in scope.metrics if metric.name == "lockstep.client." + name]
    wanted = {"lockstep." + key: value for key, value in attributes.items()}
    return [point for metric in found for point in metric.data.data_points if wanted.items() <= point.attributes.items()]


def count(name: str, **attributes: str) -> int:
    return sum(point.count if hasattr(point, "count") else point.value for point in collect(name, **attributes))


class MetricsTest(ClusterTest):
    def setUp(self) -> None:
        self.namespace = f"/python-{os.getpid()}-{self._testMethodName}"
        self.path, self.client = self.namespace + "/a", self.enterContext(lockstep.Client())

    def count(self, name: str, **attributes: str) -> int:
        return count(name, namespace=self.namespace, **attributes)

    async def test_wait_and_hold(self) -> None:
        async with self.client.lock(self.path, "/another"), self.client.lock(self.path, reentrant=True):
            await asyncio.sleep(0.1)
        grant = self.client.lock(self.path).acquire()
        grant.release()
        grant.release()
        with self.client.adopt(self.client.acquire_lease(self.path, ttl=30).secret), self.client.group(self.path + "-g").join("a", "1"):
            pass
        self.assertEqual(self.count("wait.duration", outcome="acquired"), 2)
        (hold,) = collect("hold.duration", namespace=self.namespace)
        self.assertEqual((hold.count, hold.explicit_bounds[0], hold.explicit_bounds[-1], len(hold.explicit_bounds)), (2, 0.001, 3600, 18))
        self.assertGreater(hold.max, 0.1)

    async def test_failures(self) -> None:
        with self.client.lock(self.path):
            self.assertIsNone(self.client.lock(self.path, detached=True).try_acquire())
            self.assertRaises(lockstep.Deadlock, self.client.lock(self.path).acquire)
            with self.assertRaises(lockstep.NotAcquired):
                await self.client.lock(self.path, detached=True, wait=0.01).acquire_async()
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(self.client.lock(self.path, detached=True).acquire_async(), 0.05)
        self.assertRaises(lockstep.Rejected, self.client.lock(self.path + "//").acquire)
        reasons = {point.attributes["lockstep.reason"]: point.value for point in collect("acquire.failures", namespace=self.namespace)}
        self.assertEqual(reasons, {"held": 1, "deadlock": 1, "timed_out": 1, "canceled": 1})
        self.assertEqual(self.count("wait.duration", outcome="failed"), 4)
        self.assertGreater(count("acquire.failures", namespace="other", reason="other"), 0)

    def test_unvalidated_path_is_not_a_namespace(self) -> None:
        invalid = "", "user-1", "/", "//a", "/a/", "/a/..", "/a\n", "/" + "é" * 256, "/a" * 33
        with socket.create_server(("127.0.0.1", 0)) as unresponsive:
            endpoint = f"127.0.0.1:{unresponsive.getsockname()[1]}"
            with lockstep.Client(endpoints=[endpoint], only_endpoints=True, timeout=0.01) as own:
                for path in *invalid, self.namespace + "/.é":
                    self.assertRaises(lockstep.Unavailable, own.lock(path).acquire)
        self.assertEqual(count("acquire.failures", namespace="other", reason="unavailable"), len(invalid))
        self.assertEqual(self.count("acquire.failures"), 1)

    def test_losses_exclude_close(self) -> None:
        closed = self.client.lock(self.path + "-closed", margin=0).acquire()
        with self.assertRaises(lockstep.LockLost), self.client.lock(self.path, margin=0) as grant:
            run_cli("release", self.path, "--force", "--now")
            grant.lost.wait(30)
            grant.check()
        self.client.close()
        with suppress(lockstep.LockLost):
            closed.release()
        eventually(lambda: self.count("losses"))
        self.assertEqual((self.count("losses"), self.count("hold.duration")), (1, 2))

    def test_namespaces_are_limited(self) -> None:
        before = count("hold.duration", namespace="other")
        for number in range(52):
            self.client.lock(f"{self.namespace}-{number}").acquire().release()
        self.assertEqual(count("hold.duration", namespace="other"), before + 2)

    def test_connection_state(self) -> None:
        with lockstep.Client() as own:
            own.get_value(self.path)
            connected = count("connection.state", state="connected")
        self.assertLess(count("connection.state", state="connected"), connected)
        self.assertEqual(len(collect("connection.state")), 3)

    def test_provider_that_is_set_later(self) -> None:
        self.run_script("""
from opentelemetry import metrics
with lockstep.lock(path) as grant:
    assert grant._call.meter is None
import api_metrics
with lockstep.lock(path):
    assert api_metrics.count("wait.duration") == api_metrics.count("connection.state", state="connected") == 1
""")

    def test_sdk_errors_do_not_affect_locks(self) -> None:
        # Before version 1.30, create_histogram fails because it does not accept bucket boundaries.
        for method in "metrics._internal._ProxyMeter.create_histogram", "sdk.metrics._internal.instrument.Histogram.record":
            with self.subTest(method):
                self.run_script(f"""
import logging, opentelemetry.metrics, unittest.mock
logging.getLogger("lockstep").addHandler(logging.NullHandler())
failing = unittest.mock.patch("opentelemetry.{method}", side_effect=TypeError).start()
lockstep.lock(path).acquire().release()
import api_metrics
with lockstep.lock(path):
    assert lockstep.lock(path, detached=True).try_acquire() is None
assert failing.called
""")
