"""Helpers for the api_*.py tests, which use the cluster in LOCKSTEP_DATA."""

import asyncio
import logging
import os
import subprocess
import sys
import time
import unittest
from collections.abc import Callable

import lockstep

logging.getLogger("lockstep").addHandler(logging.NullHandler())


def run_cli(*args: str) -> str:
    return subprocess.check_output(["lockstep", *args], text=True, stderr=subprocess.STDOUT)


def eventually(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


def is_held(path: str) -> bool:
    return bool(lockstep.client.explain(path).holders)


class ClusterTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.path = f"/python/{os.getpid()}-{self._testMethodName}"

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    def run_script(self, code: str) -> None:
        script = f"import lockstep, os, sys, threading\npath = {self.path!r}\n{code}"
        ran = subprocess.run([sys.executable, "-Wignore::DeprecationWarning", "-c", script], capture_output=True, timeout=60, check=False)
        self.assertEqual((ran.returncode, ran.stderr.decode()), (0, ""))
