"""Chooses a node for each request, and repeats the request at another one. It runs in the background thread."""

from __future__ import annotations

import asyncio
import math
import random
import ssl
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from . import _background
from ._background import within
from ._clock import Stopwatch
from ._config import Config
from ._errors import ConfigError, Unavailable
from ._http import Connection, Json, connect, load_tls
from ._names import Name

RPC_TIMEOUT = 3.0
# A frozen node is as silent as a long queue. So the client probes each node at which requests wait. It notices the silence within 4 s,
# and the service keeps their places for 6 s or more.
_PROBE_EVERY = 1.0
_REPEAT_WITHIN = 30.0  # a single connection can die silently, too
_MAX_CONNECTING = 8  # hundreds of handshakes at once would all be late
_STATUS_TIMEOUT = 2.0
_STATUS_LASTS = 5.0
_AVOID_SILENT = 60.0
_IDLE_LASTS = 20.0
_MAX_IDLE = 32


class _Node:
    def __init__(self, address: str) -> None:
        self.address, self.name = address, Name(address)
        self.idle: list[Connection] = []
        self._timer: asyncio.TimerHandle | None = None
        self.failed_at = self.silent_at = self.status_at = -math.inf
        self.probe: asyncio.Task[None] | None = None

    def take(self) -> Connection | None:
        while self.idle and not self.idle[-1].usable():
            self.idle.pop().close()
        return self.idle.pop() if self.idle else None

    def keep(self, connection: Connection) -> None:
        if not connection.usable() or len(self.idle) == _MAX_IDLE:
            connection.close()
            return
        self.idle.append(connection)
        if self._timer:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(_IDLE_LASTS, self.close)

    def close(self) -> None:
        while self.idle:
            self.idle.pop().close()


class Nodes:
    def __init__(self, config: Config, timeout: float) -> None:
        self._timeout = timeout
        self._config, self._tls = config, load_tls(config)
        self._all = {address: _Node(address) for address in config.endpoints}
        self._leader = ""
        self._term = self._connecting = 0
        self._turns: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        self.loop = _background.loop()

    async def call(
        self, method: str, request: Callable[[], Json], rpc_timeout: float, *, limit: float = math.inf, waits: bool = False
    ) -> tuple[Json, Stopwatch]:
        """Returns the answer, and the time since its request was sent. It gives up after `limit` seconds, or a long outage."""
        end, served, pause, repeats = monotonic() + limit, monotonic(), 0.05, False
        longest = _REPEAT_WITHIN * random.uniform(0.5, 1) if waits else rpc_timeout
        failures: dict[str, Exception] = {}
        tried: set[_Node] = set()
        while (left := min(end, served + self._timeout) - monotonic()) > 0:
            if method == "Acquire" and self._connecting >= _MAX_CONNECTING:
                await self._turn(min(left, RPC_TIMEOUT), first=repeats)
                continue
            repeats = True  # from now on, it may have a place to lose
            node = min((node for node in self._all.values() if node not in tried), key=self._rank, default=None)
            if node is None:
                if all(_is_mismatch(error) for error in failures.values()):
                    raise ConfigError(f"check the endpoints and the certificates: {_describe(failures)}")
                await asyncio.sleep(min(left, pause * random.uniform(0.5, 1)))
                tried, pause = set(), min(2 * pause, rpc_timeout / 3)
                continue
            began = monotonic()
            try:
                # A node without a leader is silent for 2 s. A shorter attempt would take that for a wait in the queue.
                if answered := await self._attempt(node, method, request, min(longest, end - began if waits else left), waits):
                    return answered
                tried, served = set(), monotonic()
            except (OSError, EOFError, ValueError, asyncio.LimitOverrunError, ConfigError, Unavailable) as error:
                if waits and monotonic() - began > _STATUS_TIMEOUT + RPC_TIMEOUT:
                    served = monotonic()  # the time in the queue was no outage
                tried.add(node)
                failures[node.address] = error
                self._failed(node, error)
        raise Unavailable(f"no node has served the request; see `lockstep status`: {_describe(failures) or 'no answer in time'}")

    async def _turn(self, seconds: float, first: bool) -> None:
        """Waits until another request has its connection."""
        turn = self.loop.create_future()
        self._turns[turn] = None
        self._turns.move_to_end(turn, last=not first)
        try:
            await asyncio.wait([turn], timeout=seconds)
        finally:
            self._turns.pop(turn, None)

    def _rank(self, node: _Node) -> tuple[bool, bool, float]:
        return monotonic() - node.silent_at < _AVOID_SILENT, node.address != self._leader, node.failed_at

    def _failed(self, node: _Node, error: Exception) -> None:
        node.failed_at = monotonic()
        if _is_busy(error):
            return  # another GetStatus would use up the quota again
        node.status_at = -math.inf
        if node.address == self._leader:
            self._leader = ""
        if isinstance(error, TimeoutError):
            node.silent_at = monotonic()
        if not isinstance(error, Unavailable):
            node.close()

    async def _attempt(
        self, node: _Node, method: str, request: Callable[[], Json], rpc_timeout: float, waits: bool
    ) -> tuple[Json, Stopwatch] | None:
        """Returns None if a waiting request should be repeated."""
        self._connecting += 1
        try:
            connection = await within(min(rpc_timeout, _STATUS_TIMEOUT), self._connection(node, _STATUS_LASTS, holds=method != "Acquire"))
        finally:
            self._connecting -= 1
            if self._turns and self._connecting < _MAX_CONNECTING:
                self._turns.popitem(last=False)[0].set_result(None)
        began, term = monotonic(), self._term

        def go_on() -> bool:
            if not node.probe and monotonic() - node.status_at > _PROBE_EVERY:
                node.probe = asyncio.create_task(self._probe(node))
            return monotonic() - began < rpc_timeout and node.silent_at < began and term == self._term

        try:
            sent, post = Stopwatch(), connection.post("LeaseService/" + method, request())
            answer = await (within(_PROBE_EVERY / 2, post, go_on) if waits else within(rpc_timeout, post))
            node.silent_at = -math.inf
            return answer, sent
        except TimeoutError:
            if not waits:
                raise
            node.status_at = -math.inf
            return None
        finally:
            node.keep(connection)

    async def _probe(self, node: _Node) -> None:
        try:
            node.keep(await within(_STATUS_TIMEOUT, self._connection(node, 0)))
        except Exception as error:
            self._failed(node, error)
        node.probe = None

    async def _connection(self, node: _Node, status_lasts: float, holds: bool = False) -> Connection:
        connection = node.take()
        if connection is None:
            with suppress(ConfigError):  # somebody is renewing the files
                self._tls = load_tls(self._config)
            connection = await connect(node.name, self._tls, self._config.password, RPC_TIMEOUT)
        elif monotonic() - node.status_at < status_lasts:
            return connection
        try:
            self._learn((await connection.post("ClusterService/GetStatus", {})).get("status", {}), node)
        except BaseException as error:
            if holds and _is_busy(error) and connection.usable():
                return connection  # a principal beyond its quota may still extend and release
            connection.close()
            raise
        return connection

    def _learn(self, status: Json, source: _Node) -> None:
        if self._config.cluster not in ("", status.get("cluster")):
            raise ConfigError(f"the node belongs to cluster {status.get('cluster')}, not to {self._config.cluster}")
        source.status_at, self._term = monotonic(), max(self._term, int(status.get("term", 0)))
        self._leader = source.address if status.get("serving") else (status.get("leader") or {}).get("address", "")
        if members := [member["address"] for member in status.get("members", [])]:
            self._all = {address: self._all.get(address) or _Node(address) for address in (*self._config.endpoints, *members)}
        for node in self._all.values():
            node.name.prefetch()


def _is_busy(error: BaseException) -> bool:
    return isinstance(error, Unavailable) and error.reason == "busy"


def _is_mismatch(error: Exception) -> bool:
    return isinstance(error, (ConfigError, ssl.SSLCertVerificationError)) or (isinstance(error, ssl.SSLError) and "ALERT" in str(error))


def _describe(failures: dict[str, Exception]) -> str:
    return "; ".join(f"{at}: {'the connection ended' if isinstance(error, EOFError) else error}" for at, error in failures.items())
