"""A single-node cluster for application tests. Requires `lockstepd` and `lockstep` in PATH."""

import multiprocessing
import os
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from . import Client, ConfigError, Rejected, Unavailable, client
from ._core import live_cores
from ._lock_call import LockCall

_START_TIMEOUT = 60.0


class Cluster:
    """A context manager. Within it, `lockstep.lock`, new clients without options and child processes use this cluster."""

    data: str
    """The data directory, for use with `Client(data=…)`."""

    def __enter__(self) -> Cluster:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lockstep-")))
            self.data = str(directory / "data")
            stack.callback(_swap_environment, _swap_environment({"LOCKSTEP_DATA": self.data}))
            start_method = multiprocessing.get_start_method(allow_none=True)
            if (start_method or multiprocessing.get_all_start_methods()[0]) == "forkserver":
                # The fork server keeps its first environment, so its children would use another cluster.
                multiprocessing.set_start_method("spawn", force=True)
                stack.callback(multiprocessing.set_start_method, start_method, force=True)
            try:
                with open(directory / "log", "wb") as log:
                    node = subprocess.Popen(["lockstepd", "dev", "--nodes=1", "--http-port=0"], stdout=log, stderr=log)
            except FileNotFoundError:
                raise ConfigError("lockstepd is not in PATH: install Lockstep, or add the repository's bin directory") from None
            stack.callback(node.wait)
            stack.callback(node.terminate)
            stack.callback(client.close)
            end = time.monotonic() + _START_TIMEOUT
            while self._run_cli("locks", "--timeout=1s").returncode:
                if b"in use by another process" in (directory / "log").read_bytes():  # a concurrent test chose the same free port
                    stack.close()
                    return self.__enter__()
                if node.poll() is not None or time.monotonic() > end:
                    error = Unavailable("lockstepd failed to start")
                    error.add_note((directory / "log").read_text())
                    raise error
                time.sleep(0.05)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def force_release(self, path: str) -> None:
        """Force-releases a lock and waits until holders in this process have detected the loss."""
        calls = [call for core in live_cores.copy() for call in core.calls.copy()]
        holding_calls = [call for call in calls if isinstance(call, LockCall) and call.granted and path in call.spec.paths]
        holders = Client(data=self.data).explain(path).holders
        if not holders:
            raise Rejected(f"{path} is not held", "no_grant")
        for holder in holders:
            self._run_cli("release", path, "--force", "--now", f"--token={holder.token}", "--reason=a test").check_returncode()
        for call in holding_calls:
            call.lost.wait(0 if call.stopped else 10)

    def _run_cli(self, *args: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(["lockstep", *args, "--data", self.data], capture_output=True, check=False)


def _swap_environment(variables: dict[str, str]) -> dict[str, str]:
    """Replaces the Lockstep environment variables, resets the default client, and returns the previous values."""
    old = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith("LOCKSTEP_")}
    os.environ.update(variables)
    client.close()
    Client.__init__(client)
    return old
