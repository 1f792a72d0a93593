"""The public client API."""

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any

from . import _native, _rate, _reads, _runs
from ._barriers import DoubleBarrier, Gate
from ._blocks import avoid_blocking_event_loop, current_caller, wait_for_close
from ._callback_queue import CallbackQueue
from ._config import Config, ConfigResolver
from ._connection_state import ConnectionState
from ._core import BackgroundCall, ClientCore
from ._errors import Closed, LockLost, Unavailable
from ._follow import Follower, ValueState
from ._grant import Grant
from ._group import Group
from ._lease import Lease, LeaseAcquireCall
from ._link import ClusterLink, WantedCheck
from ._lock import Lock
from ._lock_spec import (
    DAY,
    LockSpec,
    Seconds,
    check_callback,
    check_flags,
    check_link,
    check_lock_delay,
    check_mode,
    check_paths,
    check_plain_function,
    check_priority,
    check_seconds,
    check_value,
    check_wait,
)
from ._once import OnceCall
from ._process_hooks import register_exit_hook_in_child
from ._rate import Charge, RateLimiter, RateResult
from ._reads import Leader, LockState, Value
from ._request import RoutedRequest
from ._router import RouteTarget
from ._runs import Run, RunID
from ._runtime import current_runtime, make_blocking
from ._trace import AcquireSpan
from ._watch import Watch
from ._watch_stream import Event

if TYPE_CHECKING:
    from ._messages import SetValue

FileArg = str | bytes | os.PathLike[str]
OnLost = Callable[[LockLost], object]

_MIN_TTL = 3
_MIN_HOLD = 0.1


class Client:
    """A Lockstep client. It can be shared by threads, event loops and forked processes.

    Each process gets a separate session and connections. On first use, unset options are read from the same
    environment variables and configuration files as the `lockstep` CLI.

    Args:
        ca, cert, key: PEM file paths or PEM text.
        server_name: The TLS and HTTP host name. It must match the server certificate.
        only_endpoints: Ignore advertised node addresses. Use this behind a load balancer or ingress.
        label: The client name shown in listings. Defaults to the program name, process ID and host.
        ttl: How long locks remain held if this process crashes, from 3 seconds to 1 day.
        hold: The default hold limit for `lock`.
        timeout: How long to retry a request before raising Unavailable.
        circuit_breaker: After about 3 seconds of outage, fail immediately with Unavailable if `wait` is less than `timeout`.
    """

    def __init__(
        self,
        *,
        endpoints: Sequence[str] = (),
        cluster: str = "",
        ca: FileArg = "",
        cert: FileArg = "",
        key: FileArg = "",
        password: str = "",
        server_name: str = "",
        only_endpoints: bool = False,
        data: FileArg = "",
        config: FileArg = "",
        label: str = "",
        ttl: Seconds = 30,
        hold: Seconds | None = None,
        timeout: Seconds = 30,
        circuit_breaker: bool = True,
    ) -> None:
        # Maps each core to its successor. setdefault lets one thread win, without a mutex that a fork could leave locked.
        self._successors: dict[ClientCore | None, ClientCore] = {}
        self._core: ClientCore | None = None
        self._closed_in_pid = 0
        self._state_listeners: set[CallbackQueue[ConnectionState]] = set()
        check_flags(only_endpoints=only_endpoints, circuit_breaker=circuit_breaker)
        self._circuit_breaker = circuit_breaker
        if not all(isinstance(text, str) for text in (cluster, password, server_name, label, *endpoints)):
            raise TypeError("cluster, password, server_name, label and each endpoint must be a str")
        ca, cert, key = map(os.fsdecode, (ca, cert, key))
        self._explicit_config = Config(endpoints, cluster, ca, cert, key, password, server_name, only_endpoints)
        self._data_dir, self._config_file, self._label = os.fsdecode(data), os.fsdecode(config), label
        self._ttl, self._timeout = check_seconds("ttl", ttl, _MIN_TTL, DAY), check_seconds("timeout", timeout, 0.001, float("inf"))
        self._hold = None if hold is None else check_seconds("hold", hold, _MIN_HOLD, 30 * DAY)
        self._config: Config | None = None

    @property
    def config(self) -> Config:
        """The resolved configuration. Raises ConfigError if it is invalid."""
        self._config = self._config or ConfigResolver(self._explicit_config, self._data_dir, self._config_file).resolve()
        return self._config

    @property
    def connection_state(self) -> ConnectionState:
        """One of "connecting", "connected", "disconnected" and "closed". It never waits for the network.

        The first read starts a background check of the cluster. Use it for readiness checks, never instead of `Grant.check`.
        """
        try:
            return self._ensure_core().state_monitor.read()
        except Closed:
            return "closed"

    def on_connection_state(self, listener: Callable[[ConnectionState], object]) -> Callable[[], None]:
        """Calls the listener with the current state and then each change. Returns a function that removes it.

        The calls are made in order, in a separate thread or greenlet. A forked child does not inherit listeners.
        """
        check_plain_function("listener", listener)
        listeners, queue = self._state_listeners, CallbackQueue(current_runtime(), listener, "connection state listener")

        def remove() -> None:
            queue.close()
            listeners.discard(queue)

        try:
            self._ensure_core().state_monitor.add_listener(queue)
            listeners.add(queue)
        except Closed:
            queue.put("closed")
        return remove

    def lock(
        self,
        path: str,
        *more: str,
        wait: Seconds | None = None,
        hold: Seconds | None = None,
        margin: Seconds | None = None,
        shared: bool = False,
        permits: int = 1,
        total_permits: int = 0,
        value: str | bytes = "",
        link: str = "",
        priority: int = 0,
        lock_delay: Seconds = 0,
        reentrant: bool = False,
        within: Grant | None = None,
        detached: bool = False,
        on_lost: OnLost | None = None,
    ) -> Lock:
        """Returns a Lock that acquires all of the paths atomically.

        No request is sent until the Lock is used. Durations are seconds or timedeltas.

        Args:
            wait: How long to wait before raising NotAcquired. None waits indefinitely, and 0 does not wait.
            hold: The maximum hold time. The locks expire after this even if the process is still running.
            margin: How long your code needs to stop. Defaults to one sixth of the TTL or hold, and can be at most half.
            shared: Acquire the locks in shared mode.
            permits: The number of semaphore permits to acquire.
            total_permits: The number of permits in the semaphore.
            value: A value to store in the first lock while it is held.
            link: An HTTP(S) URL for your job or trace, shown to other users while you hold the locks.
            priority: From 0 to 1,000. Higher priorities are served first if the namespace's policy uses them.
            lock_delay: How long the locks stay unavailable if they expire or are broken, up to 1 hour. It also extends
                the margin of a grant from `acquire` that is closed, or lost and garbage collected.
            reentrant: If an outer grant already holds the locks, reuse that grant and its options.
            within: The outer grant. For a `with` statement, it defaults to the enclosing `with` in this thread or task.
            detached: Ignore the caller's enclosing blocks and lost grants, and wait for their locks if necessary.
            on_lost: Called once, in a separate thread or greenlet, if the locks are lost.
        """
        check_flags(reentrant=reentrant, detached=detached)
        check_link(link)
        check_callback(on_lost)
        if within is not None and not isinstance(within, Grant):
            raise TypeError("within must be a grant")
        if value and (shared or total_permits):
            raise ValueError("only an exclusive lock can have a value")
        hold = self._hold if hold is None else check_seconds("hold", hold, _MIN_HOLD, 30 * DAY)
        margin = None if margin is None else check_seconds("margin", margin, 0, min(self._ttl, hold or DAY) / 2)
        paths, mode = check_paths(path, *more), check_mode(shared, permits, total_permits)
        spec = LockSpec(
            paths, mode, check_wait(wait), hold, margin, check_value(value), reentrant, detached,
            on_lost=on_lost, link=link, priority=check_priority(priority), lock_delay=check_lock_delay(lock_delay),
        )
        return Lock(self._ensure_core, spec, within)

    def elect(
        self, path: str, name: str, *,
        margin: Seconds | None = None, priority: int = 0, lock_delay: Seconds = 0, on_lost: OnLost | None = None,
    ) -> Lock:
        """Returns a leader election lock that publishes `name` to `leader` and `observe`. Candidates keep waiting during outages."""
        if not name:
            raise ValueError("a candidate name is required, such as the process's address")
        lock = self.lock(path, value=name, margin=margin, priority=priority, lock_delay=lock_delay, on_lost=on_lost)
        lock._spec = lock._spec._replace(waits_out_outages=True, hold=None)
        return lock

    def once(
        self, path: str, run_id: RunID, job: Callable[[Grant], object], *,
        retry: bool = False, rerun: bool = False, retention: Seconds | None = None,
        wait: Seconds | None = None, hold: Seconds | None = None, priority: int = 0, lock_delay: Seconds = 0,
    ) -> bool:
        """Calls `job(grant)` under the lock and returns True, or returns False if the run has already succeeded.

        Args:
            run_id: A name, a datetime with a time zone, or a Schedule.
            retry: Run again if the last attempt failed or never finished, instead of raising RunRejected.
            rerun: Run again even after a success. Every call with this option runs the job.
            retention: Delete the record this long after the run ends. A named ID can then run again.
            wait, hold: As for `lock`. With a Schedule, `wait` also applies to outages. It defaults to the next scheduled
                time, or one hour if the cluster is unavailable from the start. A run delayed past that time raises NotAcquired.
            priority, lock_delay: As for `lock`.
        """
        lock = self.lock(path, hold=hold, priority=priority, lock_delay=lock_delay)
        return OnceCall(lock, run_id, wait, retry=retry, rerun=rerun, retention=retention).run(job)

    async def once_async(
        self, path: str, run_id: RunID, job: Callable[[Grant], Awaitable[object]], *,
        retry: bool = False, rerun: bool = False, retention: Seconds | None = None,
        wait: Seconds | None = None, hold: Seconds | None = None, priority: int = 0, lock_delay: Seconds = 0,
    ) -> bool:
        """The asyncio version of `once`. The job is canceled if the lock is lost."""
        lock = self.lock(path, hold=hold, priority=priority, lock_delay=lock_delay)
        return await OnceCall(lock, run_id, wait, retry=retry, rerun=rerun, retention=retention).run_async(job)

    async def get_run_async(self, path: str, run_id: RunID) -> Run | None:
        """Returns the record for a run ID, if it exists."""
        status = (await RoutedRequest(self._ensure_core(), path, {"getRun": _runs.build_run_query(path, run_id)}).wait())["runInfo"]
        return _runs.parse_run(status["run"]) if "run" in status else None

    get_run = make_blocking(get_run_async)

    async def list_runs_async(self, prefix: str) -> list[Run]:
        """Returns the runs at and below a path. A job's named runs come first, then its scheduled runs, oldest first."""
        core, (prefix,) = self._ensure_core(), check_paths(prefix)
        call = BackgroundCall[list[Run]](core, RouteTarget(core.router, prefix))
        return await call.start(lambda is_wanted: _runs.list_runs(core.router, prefix, is_wanted)).wait()

    list_runs = make_blocking(list_runs_async)

    async def delete_run_async(self, path: str, run_id: RunID) -> bool:
        """Deletes a run record so that the ID can run again, and returns whether it existed. Requires the force permission."""
        run = await self.get_run_async(path, run_id)
        if run:  # the token keeps a delayed retry from deleting a later attempt
            await RoutedRequest(self._ensure_core(), path, {"deleteRun": {"path": path, "id": run.id, "token": run.token}}).wait()
        return run is not None

    delete_run = make_blocking(delete_run_async)

    def group(self, path: str) -> Group:
        """Returns the group of processes that have joined under a path."""
        return Group(self._ensure_core, self.lock, check_paths(path)[0])

    def gate(self, path: str) -> Gate:
        """Returns the gate whose state is stored as the value of a path."""
        return Gate(self, check_paths(path)[0])

    def double_barrier(
        self, path: str, count: int, *,
        wait: Seconds | None = None, leave_wait: Seconds | None = None, margin: Seconds | None = None, on_lost: OnLost | None = None,
    ) -> DoubleBarrier:
        """Returns a context manager that waits for `count` participants to enter, and on exit for all of them to leave or die.

        Args:
            wait, leave_wait: How long to wait on entry and on exit before raising NotAcquired. None waits indefinitely.
            margin, on_lost: As for `lock`.
        """
        return DoubleBarrier(self.lock(path, shared=True, wait=wait, margin=margin, on_lost=on_lost), count, leave_wait)

    def rate_limiter(self, path: str, rate: int, period: Seconds, *, burst: int | None = None) -> RateLimiter:
        """Returns a distributed token bucket that refills at `rate` permits per `period`.

        Its capacity is `burst`, which defaults to `rate`. To change a limit, use new settings with the same path.
        """
        return RateLimiter(self._ensure_core, _rate.check_limit(path, rate, period, burst))

    async def take_all_async(self, *charges: Charge, wait: Seconds | None = 0) -> RateResult:
        """Like `RateLimiter.take`, for up to 8 limiters in one cluster. It applies all charges or none."""
        return await _rate.take_all(self._ensure_core, charges, wait)

    take_all = make_blocking(take_all_async)

    async def leader_async(self, path: str) -> Leader | None:
        """Returns the current leader of an election."""
        return _reads.leader_from_value(await self.get_value_async(path))

    leader = make_blocking(leader_async)

    def observe(self, path: str) -> Watch[Leader | None]:
        """Yields the current leader, or None, and then yields again on every change."""
        leader: list[Leader | None] = [None]

        def select(event: Event) -> list[Leader | None]:
            if event.kind in ("reset", "listed", "value_set", "value_cleared"):
                leader[0] = _reads.leader_from_value(event.value)
            return leader if event.kind in ("current", "value_set", "value_cleared") else []

        return Watch(self, self._ensure_core(), check_paths(path)[0], False, select)

    def watch(self, path: str, *, recursive: bool = False, confirm: bool = False) -> Watch[Event]:
        """Yields the current state of a lock or subtree, followed by every change. All watches share one connection.

        With `confirm`, it also yields "confirmed" about every 3 seconds while up to date, and "unconfirmed" when it may be stale.
        """
        check_flags(recursive=recursive, confirm=confirm)

        def select(event: Event) -> list[Event]:
            return [event] if confirm or event.kind not in ("confirmed", "unconfirmed") else []

        return Watch(self, self._ensure_core(), check_paths(path)[0], recursive, select)

    async def explain_async(self, path: str) -> LockState:
        """Returns a lock's holders and waiters."""
        return await self._routed_read(path, _reads.explain)

    explain = make_blocking(explain_async)

    async def get_value_async(self, path: str) -> Value:
        """Returns the value of a lock."""
        return await self._routed_read(path, _reads.get_value)

    get_value = make_blocking(get_value_async)

    def follow_value(self, path: str) -> Watch[Value]:
        """Yields the current value, even if none is set, and then each change.

        The first value includes every write that was acknowledged before this call. Changes can be skipped after a long
        disconnection, but the values never go backward unless the cluster is restored from a backup.
        """
        return Watch(self, self._ensure_core(), check_paths(path)[0], False, Follower(ValueState()))

    async def set_value_async(self, path: str, value: str | bytes, *, if_version: int | None = None) -> int:
        """Sets the value of a free lock (up to 4,096 bytes) and returns the new version. An empty value clears it.

        Raises NotAcquired if the lock is held, or ValueChanged if the version does not match `if_version` (0 means no
        value). If it raises Unavailable, the write may still have been applied.
        """
        if if_version is not None and type(if_version) is not int:
            raise TypeError("if_version must be an int")
        core, (path,), data = self._ensure_core(), check_paths(path), check_value(value)
        target = RouteTarget(core.router, path)
        condition: SetValue = {} if if_version is None else {"ifVersion": if_version}

        def write(is_wanted: WantedCheck) -> Awaitable[int]:
            return target.call(lambda link, here: _reads.set_value(core.session(link), path, data, condition, is_wanted, here), is_wanted)

        return await BackgroundCall[int](core, target).start(write).wait()

    set_value = make_blocking(set_value_async)

    async def acquire_lease_async(
        self, path: str, *more: str, ttl: Seconds, wait: Seconds | None = 0, link: str = "", priority: int = 0, lock_delay: Seconds = 0
    ) -> Lease:
        """Acquires exclusive locks on behalf of another process, which must call `adopt` with the secret within `ttl`."""
        untraced = LockSpec(
            check_paths(path, *more), {}, check_wait(wait),
            link=check_link(link), priority=check_priority(priority), lock_delay=check_lock_delay(lock_delay),
        )
        with AcquireSpan(untraced) as spec:
            seconds = check_seconds("ttl", ttl, 1, 30 * DAY)
            request = LeaseAcquireCall(self._ensure_core(), avoid_blocking_event_loop(spec), seconds, current_caller().locks)
            await request.wait()
            return request.detach_lease()

    acquire_lease = make_blocking(acquire_lease_async)

    def adopt(self, secret: str, *, margin: Seconds | None = None, on_lost: OnLost | None = None) -> Lock:
        """Returns a Lock that takes over a lease, sets its TTL to this client's, and renews it until released.

        Acquiring it raises LockLost if the lease is no longer held. A lease can only be adopted once, and later
        attempts raise NotAcquired with the reason "adopted".
        """
        if not isinstance(secret, str):
            raise TypeError("the lease secret must be a str")
        check_callback(on_lost)
        margin = None if margin is None else check_seconds("margin", margin, 0, self._ttl / 2)
        return Lock(self._ensure_core, LockSpec(("the lease",), {}, margin=margin, on_lost=on_lost, lease_secret=secret))

    async def close_async(self) -> None:
        """Reports all locks as lost, and waits up to one margin for their holders, but not for the caller's own blocks.

        Grants from `acquire` are released after their margin and lock delay. Open blocks keep their locks, and the client
        finishes closing in the background when the last one exits. Other calls raise Closed.
        """
        self._closed_in_pid, core = os.getpid(), self._core
        if core and not core.is_inherited():
            core.close()
            await wait_for_close(core)

    close = make_blocking(close_async)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> str | tuple[Any, ...]:
        """Pickles the default client by name, and other clients by their options."""
        state: dict[str, object] = {**vars(self), "_successors": {}, "_core": None, "_config": None, "_state_listeners": set()}
        return "client" if self is client else (Client, (), state)

    def __del__(self) -> None:
        if core := getattr(self, "_core", None):
            core.close()

    async def _routed_read[T](self, path: str, request: Callable[[ClusterLink, str, WantedCheck], Awaitable[T]]) -> T:
        core, (path,) = self._ensure_core(), check_paths(path)
        target = RouteTarget(core.router, path)
        call = BackgroundCall[T](core, target)
        return await call.start(lambda is_wanted: target.call(lambda link, here: request(link, path, here), is_wanted)).wait()

    def _ensure_core(self) -> ClientCore:
        """Returns this process's core, starting one if necessary."""
        if self._closed_in_pid == os.getpid():
            raise Closed("the client is closed", "closed")
        old = self._core
        if old and not old.closing and not old.is_inherited():
            return old
        if old and old.is_inherited():
            old.abandon_after_fork(just_forked=False)
        try:
            new = ClientCore(self.config, self._label or _default_label(), self._ttl, self._timeout, circuit_breaker=self._circuit_breaker)
        except (OSError, RuntimeError) as error:  # there are no descriptors or threads left
            raise Unavailable(f"cannot start the background thread: {error}") from None
        register_exit_hook_in_child()
        self._core = self._successors.setdefault(old, new)
        if self._core is not new:
            new.close()
        return self._core


def _default_label() -> str:
    program = os.path.basename(sys.argv[0]) if getattr(sys, "argv", None) else ""
    return f"python {program[:32]}, pid {os.getpid()} on {_native.sockets.gethostname()}".encode(errors="replace").decode()


client = Client()
