"""Sends requests to a node, preferably the leader, and fails over on errors or timeouts."""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Callable, Iterable
from contextlib import suppress

from ._breaker import Breaker
from ._clock import now
from ._config import Config
from ._errors import ConfigError, Denied, Error, Unavailable
from ._http import Connection, Json
from ._loop import Loop, Semaphore, Signal, sleep
from ._names import Name
from ._tls import Certificates

Wanted = Callable[[], bool]
"""Reports whether the caller still wants the response."""

RPC_TIMEOUT = 3.0  # a node itself retries for 2 s
CONNECTIONS = 6
"""The connection pool size. Heartbeats and streams don't count toward it."""
SUSPECT_AFTER = 0.75
_IDLE_PATIENCE = 2.0  # long-running requests, such as watches, are expected to be idle
_PROBE_EVERY = 0.2
_HEAD_START = 0.1
_STATUS_LASTS = 30.0
_IDLE_LASTS = 20.0
_PING_AFTER = 0.7  # longer than a session stream's keepalive interval
_PING_TIMEOUT = 0.5
_PING = {"payload": "A" * 3000}  # fills a packet in each direction, because some networks drop only large ones
_MIN_BYPASS = 10.0  # keeps an unreliable link from causing constant switching

_random = random.Random()  # the program may have seeded the global one


class _Node:
    def __init__(self, loop: Loop, address: str) -> None:
        self.address, self.name = address, Name(loop, address)
        self.idle: list[Connection] = []
        self.busy: set[Connection] = set()
        self.failure: Exception | None = None
        self.probing = self.pinging = False
        self.probed_at = self.answered_at = self.pinged_at = -math.inf
        self.bypassed_at: float | None = None  # set from a missed ping until a later one succeeds
        self.leads_in = 0  # the last term in which it reported being leader, or 0

    def close_idle(self) -> None:
        while self.idle:
            self.idle.pop().close()


class Link:
    """Manages connections to one cluster. Only `describe` and the breaker's properties are thread-safe.

    It calls on_status for each status response from a federated node, and on_failure repeatedly during an outage.
    """

    def __init__(
        self, loop: Loop, config: Config, certificates: Certificates, log: Callable[[int, str], None],
        on_status: Callable[[Link], None], on_failure: Callable[[Link], None],
    ) -> None:
        self._on_status, self._on_failure = on_status, on_failure
        self.cluster = config.cluster
        self.federated = self.removed = False
        self._endpoints = tuple(config.endpoints)
        self._interruptions = 0
        self.loop, self.log = loop, log
        self._config, self._certificates = config, certificates
        self._nodes = {address: _Node(loop, address) for address in config.endpoints}
        self._node: _Node | None = None
        self._moved = Signal()
        self._slots = Semaphore(CONNECTIONS)
        self._searching = False
        self.progress_at = -math.inf
        """When the cluster last responded to a request that changes locks."""
        self.blocking_waits = 0
        self.epoch = ""
        self.breaker = Breaker(loop, self._is_up)

    @property
    def has_connected(self) -> bool:
        """Until this is true, the link has sent only status requests."""
        return self._node is not None

    def describe(self) -> str:
        failures = "; ".join(f"{node.address}: {node.failure}" for node in self._nodes.values() if node.failure)
        which = f" of cluster {self.cluster}" if self.federated else ""
        return f"no node{which} is available; run `lockstep status`: {failures or 'request timed out'}"

    def join(self, cluster: str, addresses: Iterable[str]) -> None:
        """Updates the cluster's name and addresses from the routing table."""
        self.cluster, self.federated = cluster, True
        if self._config.only_endpoints:
            return
        listed = {}
        for address in addresses:
            with suppress(ConfigError):
                listed[address] = self._nodes.get(address) or _Node(self.loop, address)
        self._endpoints = (*self._config.endpoints, *listed)
        self._nodes = {**self._nodes, **listed}

    async def is_federated(self) -> bool:
        """Waits for any in-flight status request, because the cached status may be weeks old."""
        while not self.federated and self._node and self._node.probing:
            await sleep(_HEAD_START)
        return self.federated

    def interrupt_if_silent(self) -> None:
        """Aborts requests to an unresponsive cluster so that their callers recheck the routes."""
        if self.breaker.is_suspicious:
            self._interruptions += 1
            for node in self._nodes.values():
                for connection in node.busy:
                    connection.close()

    async def call(self, method: str, request: Json, wanted: Wanted, headers: str = "") -> Json:
        """Retries a request until it succeeds or is rejected. Raises Unavailable if the caller gives up."""
        tries = 0
        while True:
            await self._slots.acquire(method)  # a backlog of reads must not starve other requests
            try:
                if not wanted():
                    raise Unavailable(self.describe())
                try:
                    return await self.attempt(method, request, headers)
                except Unavailable:
                    tries += 1
            finally:
                self._slots.release()
            await self.back_off(tries)

    async def back_off(self, tries: int) -> None:
        await self._moved.wait(min(0.01 * tries * tries, 0.3) * _random.uniform(0.5, 1))

    async def attempt(self, method: str, request: Json, headers: str = "", timeout: float = RPC_TIMEOUT) -> Json:
        """Sends a request once."""
        node, stale = await self._choose(), "consistency" in request
        if stale and node.failure:  # any node of the cluster may be able to serve it, even without a quorum
            node = _random.choice([other for other in self._nodes.values() if other.answered_at > -math.inf] or [node])
        connection = self._take(node, timeout)
        try:
            await self._open(node, connection)
            answer = await connection.post(method, request, headers)
            if not stale:
                node.failure = None
                self.breaker.served()
            return answer
        except (OSError, ValueError, Unavailable) as error:
            if timeout > RPC_TIMEOUT and isinstance(error, TimeoutError):  # the normal end of a long poll
                raise Unavailable(self.describe()) from None
            raise self._failed(node, error) from None
        finally:
            self._put_back(node, connection)

    async def stream(self, method: str, request: Json, headers: str, timeout: float) -> Stream:
        """Opens a stream, which fails after `timeout` seconds without a message."""
        node = await self._choose()
        connection = self._take(node, timeout, _PING_AFTER if timeout <= RPC_TIMEOUT else _IDLE_PATIENCE)
        stream = Stream(connection, lambda error: self._failed(node, error), lambda: self._put_back(node, connection))
        try:
            await self._open(node, connection)
            await connection.begin_stream(method, request, headers)
            return stream
        except (OSError, ValueError, Error) as error:
            raise stream.fail(error) from None

    async def _is_up(self) -> bool:
        """Probes the cluster with a cheap quorum request. Authentication and quota errors are not treated as outages."""
        if self.removed:
            return True  # stop probing
        self._on_failure(self)
        try:
            await self.attempt("ClusterService/ListMembers", {})
        except Error as error:
            failure = self._node.failure if self._node else None
            return not isinstance(error, Unavailable) or (failure is not None and _is_busy(failure))
        return True

    async def _choose(self) -> _Node:
        if not self._node or now() - self._node.probed_at > _STATUS_LASTS:
            self._search()
        interruptions = self._interruptions
        while not self._node and (self._searching or any(node.probing for node in self._nodes.values())):
            await self._moved.wait(_HEAD_START)
            if interruptions != self._interruptions:
                break
        if not self._node:
            self.breaker.suspect()
            raise self._diagnosis()
        return self._node

    def _diagnosis(self) -> Error:
        """Distinguishes credential errors, which are not retryable, from outages."""
        nodes, ssl = self._nodes.values(), self._certificates.ssl
        for node in nodes:
            if isinstance(node.failure, Denied) and not self._node:
                return Denied(str(node.failure), node.failure.reason)
        if not self._config.endpoints:  # addresses from the routing table may be stale
            return Unavailable(self.describe())
        for node in nodes:
            alert = isinstance(node.failure, ssl.SSLError) and "ALERT" in (getattr(node.failure, "reason", None) or "")
            if not alert and not isinstance(node.failure, (ConfigError, ssl.SSLCertVerificationError)):
                return Unavailable(self.describe())
        return ConfigError("check the endpoints and the certificates: " + "; ".join(f"{node.address}: {node.failure}" for node in nodes))

    def _take(self, node: _Node, timeout: float, ping_after: float = _PING_AFTER) -> Connection:
        while node.idle and now() - node.idle[0].used_at > _IDLE_LASTS:
            node.idle.pop(0).close()
        while node.idle and not node.idle[-1].is_trusted():
            node.idle.pop().close()
        connection = node.idle.pop() if node.idle else Connection(self.loop, self._config, self._certificates)
        node.busy.add(connection)
        patience = SUSPECT_AFTER if timeout <= RPC_TIMEOUT else _IDLE_PATIENCE

        def on_silence(seconds: float) -> None:
            if timeout <= RPC_TIMEOUT and seconds >= patience and self._node in (node, None):
                self.breaker.suspect(seconds)
            if node is self._node and min(seconds, now() - node.answered_at) >= patience:
                self._search()
            if node is self._node and min(seconds, now() - node.pinged_at) >= ping_after:
                self.loop.spawn(self._ping(node))

        connection.timeout, connection.on_silence = timeout, on_silence
        return connection

    async def _open(self, node: _Node, connection: Connection) -> None:
        if not connection.reusable:
            await connection.open(node.name)

    def _put_back(self, node: _Node, connection: Connection) -> None:
        node.busy.discard(connection)
        if connection.reusable and len(node.idle) <= CONNECTIONS:
            connection.used_at = now()
            node.idle.append(connection)
        else:
            connection.close()

    def _failed(self, node: _Node, error: Exception) -> Error:
        if node is self._node:
            node.failure = error
            if not _is_busy(error):  # probing other nodes would consume more quota
                self.breaker.suspect()
                node.close_idle()  # behind a balancer, new connections may reach another node
                self._search()
        return self._diagnosis()

    async def _ping(self, node: _Node) -> None:
        """Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum."""
        if node.pinging:
            return
        node.pinging, node.pinged_at = True, now()
        with suppress(OSError, ValueError, Error):  # other requests report these errors
            connection = self._take(node, RPC_TIMEOUT)
            connection.on_silence = lambda seconds: self._bypass(node, seconds)
            try:
                await self._open(node, connection)
                await connection.post("ClusterService/Ping", _PING, "")
            finally:
                self._put_back(node, connection)
            if node.bypassed_at is not None:
                node.bypassed_at = None
                if self._node and node.leads_in > self._node.leads_in:
                    self._move(node)
        node.pinging = False

    def _bypass(self, node: _Node, seconds: float) -> None:
        """Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent."""
        if node is not self._node:
            return
        others = [other for other in self._nodes.values() if other is not node]
        usable = [other for other in others if other.answered_at > node.pinged_at and not other.failure and other.bypassed_at is None]
        if usable and seconds >= _PING_TIMEOUT:
            node.bypassed_at = now()
            self._move(max(usable, key=lambda other: other.leads_in))
            return
        for other in others:
            self.loop.spawn(self._probe(other))

    def _search(self) -> None:
        if not self._searching and self._nodes:
            self.loop.spawn(self._ask_around())

    async def _ask_around(self) -> None:
        """Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership."""
        self._searching, began = True, now()
        self.loop.spawn(self._probe(self._node or next(iter(self._nodes.values()))))
        await sleep(_HEAD_START)
        if not (self._node and self._node.leads_in and self._node.answered_at > began):
            for node in self._nodes.values():
                self.loop.spawn(self._probe(node))
        self._searching = False

    async def _probe(self, node: _Node) -> None:
        if node.probing or now() - node.probed_at < _PROBE_EVERY:
            return
        node.probing, node.probed_at = True, now()
        try:
            await self._learn(node, await self._status(node))
        except (OSError, ValueError, Error) as error:
            node.failure = error
            if _is_busy(error) and self._node and self._node.failure and not _is_busy(self._node.failure):
                self._move(node)  # heartbeats and releases are allowed even when over quota
        node.probing = False

    async def _status(self, node: _Node) -> Json:
        connection = self._take(node, RPC_TIMEOUT)
        try:
            await self._open(node, connection)
            status: Json = (await connection.post("ClusterService/GetStatus", {}, "")).get("status", {})
        finally:
            self._put_back(node, connection)
        if self.cluster not in ("", status.get("cluster")):
            raise ConfigError(f"node belongs to cluster {status.get('cluster')}, expected {self.cluster}")
        if status.get("federation"):  # if the endpoints span clusters, use the first to respond
            self.cluster, self.federated = status["cluster"], True
        return status

    async def _learn(self, node: _Node, status: Json) -> None:
        node.answered_at, node.leads_in = now(), int(status.get("term", 0)) if status.get("serving") else 0
        node.failure = None if status.get("quorum") else Unavailable("the node cannot reach a quorum")
        if not node.failure:
            before, self.epoch = self.epoch, f"{status.get('clusterId')}/{status.get('epoch')}"
            if self._node and before not in ("", self.epoch):  # watches may be waiting for a position of the old epoch
                self._move(node)
        if status.get("members") and not self._config.only_endpoints:
            addresses = (*self._endpoints, *(member["address"] for member in status["members"]))
            self._nodes = {address: self._nodes.get(address) or _Node(self.loop, address) for address in addresses}
        for known in self._nodes.values():
            known.name.prefetch()
        leader = self._nodes.get(status.get("leader", {}).get("address"))
        if leader and not node.leads_in:
            self.loop.spawn(self._probe(leader))
            await sleep(_HEAD_START)
        if node.bypassed_at is not None and now() - node.bypassed_at >= _MIN_BYPASS:
            self.loop.spawn(self._ping(node))
        current = self._node
        is_better = current and node.leads_in > current.leads_in and node.bypassed_at is None
        if not current or is_better or (current.failure and not _is_busy(current.failure) and not node.failure):
            self._move(node)
        if self.federated:
            self._on_status(self)

    def _move(self, node: _Node) -> None:
        old, self._node = self._node, node
        if old:
            old.close_idle()
            for connection in old.busy:
                connection.close()
        self.log(logging.INFO if old else logging.DEBUG, f"using the node at {node.address}")
        self._moved.notify()


class Stream:
    """A response stream. It is closed after an error."""

    def __init__(self, connection: Connection, failed: Callable[[Exception], Error], close: Callable[[], None]) -> None:
        self._connection, self._failed, self._close = connection, failed, close
        self._open = True

    async def next(self) -> Json:
        try:
            return await self._connection.next_message()
        except (OSError, ValueError, Error) as error:
            raise self.fail(error) from None

    def fail(self, error: Exception) -> Error:
        if not self._open:
            return Unavailable("the stream is closed")
        self.close()
        return error if isinstance(error, Error) and not isinstance(error, Unavailable) else self._failed(error)

    def close(self) -> None:
        if self._open:
            self._open = False
            self._close()


def _is_busy(error: BaseException) -> bool:
    return isinstance(error, Unavailable) and error.reason == "busy"
