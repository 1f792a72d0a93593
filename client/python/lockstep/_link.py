"""Sends requests to a node, preferably the leader, and fails over on errors or timeouts."""

import logging
import math
import random
from collections.abc import Callable, Iterable
from contextlib import suppress

from ._breaker import CircuitBreaker
from ._clock import now
from ._config import Config
from ._dns import CachingResolver
from ._errors import ConfigError, Denied, Error, Unavailable
from ._http import Connection, Json
from ._loop import Condition, EventLoop, Semaphore, sleep
from ._tls import CertificateLoader

WantedCheck = Callable[[], bool]
"""Reports whether the caller still wants the response."""

RPC_TIMEOUT = 3.0  # a node itself retries for 2 s
POOL_SIZE = 6
"""The connection pool size. Heartbeats and streams don't count toward it."""
STALL_THRESHOLD = 0.75
_LONG_CALL_STALL_THRESHOLD = 2.0  # long-running requests, such as watches, are expected to be idle
_MIN_PROBE_INTERVAL = 0.2
_PROBE_HEDGE_DELAY = 0.1
_STATUS_TTL = 30.0
_IDLE_CONNECTION_TIMEOUT = 20.0
_PING_AFTER = 0.7  # longer than a session stream's keepalive interval
_PING_TIMEOUT = 0.5
_PING_REQUEST = {"payload": "A" * 3000}  # fills a packet in each direction, because some networks drop only large ones
_MIN_BYPASS_TIME = 10.0  # keeps an unreliable link from causing constant switching

_random = random.Random()  # the program may have seeded the global one


class _Node:
    def __init__(self, loop: EventLoop, address: str) -> None:
        self.address, self.resolver = address, CachingResolver(loop, address)
        self.idle_connections: list[Connection] = []
        self.busy_connections: set[Connection] = set()
        self.failure: Exception | None = None
        self.is_probing = self.is_pinging = False
        self.probed_at = self.responded_at = self.pinged_at = -math.inf
        self.bypassed_at: float | None = None  # set from a missed ping until a later one succeeds
        self.leader_term = 0  # the last term in which it reported being leader, or 0

    def close_idle(self) -> None:
        while self.idle_connections:
            self.idle_connections.pop().close()


class ClusterLink:
    """Manages connections to one cluster. Only `describe_outage` and the breaker's properties are thread-safe.

    It calls on_status for each status response from a federated node, and on_failure repeatedly during an outage.
    """

    def __init__(
        self, loop: EventLoop, config: Config, certificates: CertificateLoader, log: Callable[[int, str], None],
        on_status: Callable[[ClusterLink], None], on_failure: Callable[[ClusterLink], None],
    ) -> None:
        self._on_status, self._on_failure = on_status, on_failure
        self.cluster = config.cluster
        self.federated = self.removed = False
        self._endpoints = tuple(config.endpoints)
        self._interrupt_count = 0
        self.loop, self.log = loop, log
        self._config, self._certificates = config, certificates
        self._nodes = {address: _Node(loop, address) for address in config.endpoints}
        self._node: _Node | None = None
        self._node_changed = Condition()
        self._request_slots = Semaphore(POOL_SIZE)
        self._is_searching = False
        self.progress_at = -math.inf
        """When the cluster last responded to a request that changes locks."""
        self.long_poll_count = 0
        self.epoch = ""
        self.breaker = CircuitBreaker(loop, self._probe_cluster)

    @property
    def has_connected(self) -> bool:
        """Until this is true, the link has sent only status requests."""
        return self._node is not None

    def describe_outage(self) -> str:
        failures = "; ".join(f"{node.address}: {node.failure}" for node in self._nodes.values() if node.failure)
        which = f" of cluster {self.cluster}" if self.federated else ""
        return f"no node{which} is available; run `lockstep status`: {failures or 'request timed out'}"

    def apply_route_entry(self, cluster: str, addresses: Iterable[str]) -> None:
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
        while not self.federated and self._node and self._node.is_probing:
            await sleep(_PROBE_HEDGE_DELAY)
        return self.federated

    def interrupt_if_stalled(self) -> None:
        """Aborts requests to an unresponsive cluster so that their callers recheck the routes."""
        if self.breaker.is_stalled:
            self._interrupt_count += 1
            for node in self._nodes.values():
                for connection in node.busy_connections:
                    connection.close()

    async def call(self, method: str, request: Json, is_wanted: WantedCheck, headers: str = "") -> Json:
        """Retries a request until it succeeds or is rejected. Raises Unavailable if the caller gives up."""
        tries = 0
        while True:
            await self._request_slots.acquire(method)  # a backlog of reads must not starve other requests
            try:
                if not is_wanted():
                    raise Unavailable(self.describe_outage())
                try:
                    return await self.call_once(method, request, headers)
                except Unavailable:
                    tries += 1
            finally:
                self._request_slots.release()
            await self.back_off(tries)

    async def back_off(self, tries: int) -> None:
        await self._node_changed.wait(min(0.01 * tries * tries, 0.3) * _random.uniform(0.5, 1))

    async def call_once(self, method: str, request: Json, headers: str = "", timeout: float = RPC_TIMEOUT) -> Json:
        """Sends a request once."""
        node, stale = await self._choose_node(), "consistency" in request
        if stale and node.failure:  # any node of the cluster may be able to serve it, even without a quorum
            node = _random.choice([other for other in self._nodes.values() if other.responded_at > -math.inf] or [node])
        connection = self._borrow_connection(node, timeout)
        try:
            await self._ensure_open(node, connection)
            response = await connection.post(method, request, headers)
            if not stale:
                node.failure = None
                self.breaker.record_success()
            return response
        except (OSError, ValueError, Unavailable) as error:
            if timeout > RPC_TIMEOUT and isinstance(error, TimeoutError):  # the normal end of a long poll
                raise Unavailable(self.describe_outage()) from None
            raise self._record_failure(node, error) from None
        finally:
            self._return_connection(node, connection)

    async def open_stream(self, method: str, request: Json, headers: str, timeout: float) -> ResponseStream:
        """Opens a stream, which fails after `timeout` seconds without a message."""
        node = await self._choose_node()
        connection = self._borrow_connection(node, timeout, _PING_AFTER if timeout <= RPC_TIMEOUT else _LONG_CALL_STALL_THRESHOLD)
        stream = ResponseStream(
            connection, lambda error: self._record_failure(node, error), lambda: self._return_connection(node, connection)
        )
        try:
            await self._ensure_open(node, connection)
            await connection.begin_stream(method, request, headers)
            return stream
        except (OSError, ValueError, Error) as error:
            raise stream.fail(error) from None

    async def _probe_cluster(self) -> bool:
        """Probes the cluster with a cheap quorum request. Authentication and quota errors are not treated as outages."""
        if self.removed:
            return True  # stop probing
        self._on_failure(self)
        try:
            await self.call_once("ClusterService/ListMembers", {})
        except Error as error:
            failure = self._node.failure if self._node else None
            return not isinstance(error, Unavailable) or (failure is not None and _is_busy(failure))
        return True

    async def _choose_node(self) -> _Node:
        if not self._node or now() - self._node.probed_at > _STATUS_TTL:
            self._start_leader_search()
        interruptions = self._interrupt_count
        while not self._node and (self._is_searching or any(node.is_probing for node in self._nodes.values())):
            await self._node_changed.wait(_PROBE_HEDGE_DELAY)
            if interruptions != self._interrupt_count:
                break
        if not self._node:
            self.breaker.record_stall()
            raise self._classify_failures()
        return self._node

    def _classify_failures(self) -> Error:
        """Distinguishes credential errors, which are not retryable, from outages."""
        nodes, ssl = self._nodes.values(), self._certificates.ssl
        for node in nodes:
            if isinstance(node.failure, Denied) and not self._node:
                return Denied(str(node.failure), node.failure.reason)
        if not self._config.endpoints:  # addresses from the routing table may be stale
            return Unavailable(self.describe_outage())
        for node in nodes:
            alert = isinstance(node.failure, ssl.SSLError) and "ALERT" in (getattr(node.failure, "reason", None) or "")
            if not alert and not isinstance(node.failure, (ConfigError, ssl.SSLCertVerificationError)):
                return Unavailable(self.describe_outage())
        return ConfigError("check the endpoints and the certificates: " + "; ".join(f"{node.address}: {node.failure}" for node in nodes))

    def _borrow_connection(self, node: _Node, timeout: float, ping_after: float = _PING_AFTER) -> Connection:
        while node.idle_connections and now() - node.idle_connections[0].used_at > _IDLE_CONNECTION_TIMEOUT:
            node.idle_connections.pop(0).close()
        while node.idle_connections and not node.idle_connections[-1].is_trusted():
            node.idle_connections.pop().close()
        connection = node.idle_connections.pop() if node.idle_connections else Connection(self.loop, self._config, self._certificates)
        node.busy_connections.add(connection)
        stall_threshold = STALL_THRESHOLD if timeout <= RPC_TIMEOUT else _LONG_CALL_STALL_THRESHOLD

        def on_idle(seconds: float) -> None:
            if timeout <= RPC_TIMEOUT and seconds >= stall_threshold and self._node in (node, None):
                self.breaker.record_stall(seconds)
            if node is self._node and min(seconds, now() - node.responded_at) >= stall_threshold:
                self._start_leader_search()
            if node is self._node and min(seconds, now() - node.pinged_at) >= ping_after:
                self.loop.spawn(self._ping(node))

        connection.timeout, connection.on_idle = timeout, on_idle
        return connection

    async def _ensure_open(self, node: _Node, connection: Connection) -> None:
        if not connection.reusable:
            await connection.open(node.resolver)

    def _return_connection(self, node: _Node, connection: Connection) -> None:
        node.busy_connections.discard(connection)
        if connection.reusable and len(node.idle_connections) <= POOL_SIZE:
            connection.used_at = now()
            node.idle_connections.append(connection)
        else:
            connection.close()

    def _record_failure(self, node: _Node, error: Exception) -> Error:
        if node is self._node:
            node.failure = error
            if not _is_busy(error):  # probing other nodes would consume more quota
                self.breaker.record_stall()
                node.close_idle()  # behind a balancer, new connections may reach another node
                self._start_leader_search()
        return self._classify_failures()

    async def _ping(self, node: _Node) -> None:
        """Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum."""
        if node.is_pinging:
            return
        node.is_pinging, node.pinged_at = True, now()
        with suppress(OSError, ValueError, Error):  # other requests report these errors
            connection = self._borrow_connection(node, RPC_TIMEOUT)
            connection.on_idle = lambda seconds: self._bypass_if_unresponsive(node, seconds)
            try:
                await self._ensure_open(node, connection)
                await connection.post("ClusterService/Ping", _PING_REQUEST, "")
            finally:
                self._return_connection(node, connection)
            if node.bypassed_at is not None:
                node.bypassed_at = None
                if self._node and node.leader_term > self._node.leader_term:
                    self._switch_to_node(node)
        node.is_pinging = False

    def _bypass_if_unresponsive(self, node: _Node, seconds: float) -> None:
        """Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent."""
        if node is not self._node:
            return
        others = [other for other in self._nodes.values() if other is not node]
        usable = [other for other in others if other.responded_at > node.pinged_at and not other.failure and other.bypassed_at is None]
        if usable and seconds >= _PING_TIMEOUT:
            node.bypassed_at = now()
            self._switch_to_node(max(usable, key=lambda other: other.leader_term))
            return
        for other in others:
            self.loop.spawn(self._probe_node(other))

    def _start_leader_search(self) -> None:
        if not self._is_searching and self._nodes:
            self.loop.spawn(self._search_for_leader())

    async def _search_for_leader(self) -> None:
        """Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership."""
        self._is_searching, started_at = True, now()
        self.loop.spawn(self._probe_node(self._node or next(iter(self._nodes.values()))))
        await sleep(_PROBE_HEDGE_DELAY)
        if not (self._node and self._node.leader_term and self._node.responded_at > started_at):
            for node in self._nodes.values():
                self.loop.spawn(self._probe_node(node))
        self._is_searching = False

    async def _probe_node(self, node: _Node) -> None:
        if node.is_probing or now() - node.probed_at < _MIN_PROBE_INTERVAL:
            return
        node.is_probing, node.probed_at = True, now()
        try:
            await self._apply_status(node, await self._fetch_status(node))
        except (OSError, ValueError, Error) as error:
            node.failure = error
            if _is_busy(error) and self._node and self._node.failure and not _is_busy(self._node.failure):
                self._switch_to_node(node)  # heartbeats and releases are allowed even when over quota
        node.is_probing = False

    async def _fetch_status(self, node: _Node) -> Json:
        connection = self._borrow_connection(node, RPC_TIMEOUT)
        try:
            await self._ensure_open(node, connection)
            status: Json = (await connection.post("ClusterService/GetStatus", {}, "")).get("status", {})
        finally:
            self._return_connection(node, connection)
        if self.cluster not in ("", status.get("cluster")):
            raise ConfigError(f"node belongs to cluster {status.get('cluster')}, expected {self.cluster}")
        if status.get("federation"):  # if the endpoints span clusters, use the first to respond
            self.cluster, self.federated = status["cluster"], True
        return status

    async def _apply_status(self, node: _Node, status: Json) -> None:
        node.responded_at, node.leader_term = now(), int(status.get("term", 0)) if status.get("serving") else 0
        node.failure = None if status.get("quorum") else Unavailable(status.get("joinWaitReason") or "the node cannot reach a quorum")
        if not node.failure:
            before, self.epoch = self.epoch, f"{status.get('clusterId')}/{status.get('epoch')}"
            if self._node and before not in ("", self.epoch):  # watches may be waiting for a position of the old epoch
                self._switch_to_node(node)
        if status.get("members") and not self._config.only_endpoints:
            addresses = (*self._endpoints, *(member["address"] for member in status["members"]))
            self._nodes = {address: self._nodes.get(address) or _Node(self.loop, address) for address in addresses}
        for known in self._nodes.values():
            known.resolver.prefetch()
        leader = self._nodes.get(status.get("leader", {}).get("address"))
        if leader and not node.leader_term:
            self.loop.spawn(self._probe_node(leader))
            await sleep(_PROBE_HEDGE_DELAY)
        if node.bypassed_at is not None and now() - node.bypassed_at >= _MIN_BYPASS_TIME:
            self.loop.spawn(self._ping(node))
        current = self._node
        is_better = current and node.leader_term > current.leader_term and node.bypassed_at is None
        if not current or is_better or (current.failure and not _is_busy(current.failure) and not node.failure):
            self._switch_to_node(node)
        if self.federated:
            self._on_status(self)

    def _switch_to_node(self, node: _Node) -> None:
        old, self._node = self._node, node
        if old:
            old.close_idle()
            for connection in old.busy_connections:
                connection.close()
        self.log(logging.INFO if old else logging.DEBUG, f"using the node at {node.address}")
        self._node_changed.notify()


class ResponseStream:
    """A response stream. It is closed after an error."""

    def __init__(self, connection: Connection, on_failure: Callable[[Exception], Error], on_close: Callable[[], None]) -> None:
        self._connection, self._on_failure, self._on_close = connection, on_failure, on_close
        self._is_open = True

    async def next(self) -> Json:
        try:
            return await self._connection.next_message()
        except (OSError, ValueError, Error) as error:
            raise self.fail(error) from None

    def fail(self, error: Exception) -> Error:
        if not self._is_open:
            return Unavailable("the stream is closed")
        self.close()
        return error if isinstance(error, Error) and not isinstance(error, Unavailable) else self._on_failure(error)

    def close(self) -> None:
        if self._is_open:
            self._is_open = False
            self._on_close()


def _is_busy(error: BaseException) -> bool:
    return isinstance(error, Unavailable) and error.reason == "busy"
