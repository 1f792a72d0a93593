"""Sends requests to a node, preferably the leader, and fails over on errors or timeouts."""

import logging
import math
import random
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal

from ._breaker import CircuitBreaker
from ._clock import now
from ._config import Config
from ._connection import Connection
from ._errors import ConfigError, Denied, Error, Exhausted, Unavailable, copy_error, mark_outcome_unknown
from ._flow_control import InFlightLimit
from ._frames import error_from_frame
from ._loop import Condition, EventLoop, Semaphore, sleep
from ._nodes import Endpoint, Node, describe_failures
from ._tls import CertificateLoader
from ._websocket import ClosedByClient, WebSocket

if TYPE_CHECKING:
    from ._messages import ClientFrame, NodeFrame, Status, Welcome

WantedCheck = Callable[[], bool]
"""Reports whether the caller still wants the response."""

_URGENT_METHODS = ("extendLease", "releaseLease", "finishRun")  # a node accepts these even when the client is over its quota
_WRITE_METHODS = ("acquireLease", "extendLease", "takePermits", "resetLimiter", "startRun", "finishRun", "deleteRun")
_MAX_URGENT_CALLS = 64
_STALL_THRESHOLD = 0.75
_MIN_PROBE_INTERVAL = 0.2
_PROBE_HEDGE_DELAY = 0.1
_STATUS_TTL = 30.0
_RENEWAL_REOPEN_INTERVAL = 1.0  # after a failed attempt; shared by all leases, to prevent a reconnect storm
_MIN_RENEWAL_DIAL_INTERVAL = 0.2
_PING_TIMEOUT = 0.5
_PING_REQUEST: ClientFrame = {"ping": {"payload": "A" * 3000}}  # fills a packet each way, because some networks drop only large ones
_MIN_BYPASS_TIME = 10.0  # keeps an unreliable link from causing constant switching
_RECONNECT_AFTER = 2.0  # of errors from a node, so that a load balancer can choose another

_random = random.Random()  # the program may have seeded the global one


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
        self._seed_addresses = tuple(config.endpoints)
        self._last_members_with_leader: list[str] = []  # kept because a removed node may report an outdated list
        self._interrupt_count = 0
        self.loop, self.log = loop, log
        self._config, self._certificates = config, certificates
        self._endpoints = {address: Endpoint(loop, address) for address in config.endpoints}
        self._node: Node | None = None
        self._connections: dict[Literal["requests", "renewals"], Connection] = {}
        self._renewal_reopen_at = self._renewal_dialed_at = -math.inf
        self._node_changed = Condition()
        self.in_flight_limit = limit = InFlightLimit()
        """Applies to a session's writes, and separately to other calls. Urgent requests and long polls are exempt."""
        self._request_slots, self._urgent_slots = Semaphore(lambda: limit.value), Semaphore(lambda: _MAX_URGENT_CALLS)
        self._is_searching = False
        self.progress_at = -math.inf
        """When the cluster last responded to a request that changes locks."""
        self.is_watching = False
        """A watch socket has no pings, so the request socket detects an unresponsive node for it."""
        self.has_served = False
        """Whether the cluster has ever served this client with a quorum."""
        self.epoch = ""
        self.breaker = CircuitBreaker(loop, self._probe_cluster)

    @property
    def has_connected(self) -> bool:
        """Until this is true, the link has sent only status requests."""
        return self._node is not None

    @property
    def _nodes(self) -> list[Node]:
        return [node for endpoint in self._endpoints.values() for node in endpoint.nodes]

    def describe_outage(self) -> str:
        which = f" of cluster {self.cluster}" if self.federated else ""
        return f"no node{which} is available; run `lockstep status`: {describe_failures(self._nodes) or 'request timed out'}"

    def apply_route_entry(self, cluster: str, addresses: Iterable[str]) -> None:
        """Updates the cluster's name and addresses from the routing table."""
        self.cluster, self.federated = cluster, True
        if not self._config.only_endpoints:
            listed = self._find_endpoints(addresses)
            self._seed_addresses = (*self._config.endpoints, *listed)
            self._endpoints = {**self._endpoints, **listed}

    async def is_federated(self) -> bool:
        """Waits for any in-flight status request, because the cached status may be weeks old."""
        while not self.federated and self._node and self._node.is_probing:
            await sleep(_PROBE_HEDGE_DELAY)
        return self.federated

    def interrupt_if_stalled(self) -> None:
        """Aborts requests to an unresponsive cluster so that their callers recheck the routes."""
        if self.breaker.is_stalled:
            self._interrupt_count += 1
            for node in self._nodes:
                node.close_sockets("the routes have changed")

    async def call(self, request: ClientFrame, is_wanted: WantedCheck) -> NodeFrame:
        """Retries a request until it succeeds or is rejected. Raises Unavailable if the caller gives up."""
        tries, method, may_have_executed = 0, next(iter(request)), False
        slots = self._urgent_slots if method in _URGENT_METHODS else self._request_slots
        while True:
            await slots.acquire(method)  # a backlog of reads must not starve other requests
            try:
                if not is_wanted():
                    raise Unavailable(self.describe_outage())
                try:
                    return await self.call_once(request)
                except Unavailable as error:
                    tries += 1
                    may_have_executed |= error.reason == "unknown_outcome" and _is_write(request)
                except Denied as error:
                    raise mark_outcome_unknown(error) if may_have_executed else error from None
            finally:
                slots.release()
            await self.back_off(tries)

    async def back_off(self, tries: int) -> None:
        await self._node_changed.wait(min(0.01 * tries * tries, 0.3) * _random.uniform(0.5, 1))

    async def call_once(self, request: ClientFrame) -> NodeFrame:
        """Sends a request once."""
        node = await self._choose_node()
        if "getRoutes" in request and node.failure:  # any node of the cluster may be able to serve it, even without a quorum
            node = _random.choice([other for other in self._nodes if other.responded_at > -math.inf] or [node])
            return await self.call_on(self._spare_connection(node), request)
        # Like heartbeats, renewals must not wait on a socket that the node has paused.
        connection = self._renewal_connection(node) if "extendLease" in request else self._shared_connection(node, "requests")
        return await self.call_on(connection, request, self._raise_limit_if_reached)

    def _raise_limit_if_reached(self, response: NodeFrame) -> None:
        if self._request_slots.has_waiters and not isinstance(error_from_frame(response), Unavailable):
            self.in_flight_limit.increase()

    async def call_on(
        self, connection: Connection, request: ClientFrame, on_response: Callable[[NodeFrame], None] | None = None
    ) -> NodeFrame:
        """Sends a request once on the given socket, and raises an Error unless it succeeds. See `Connection.call`."""
        self._refresh_status_if_due()
        response = await connection.call(request, on_response)
        if not response:
            if connection.welcome and _is_write(request):  # a socket sends nothing before the Welcome
                raise Unavailable(self.describe_outage(), "unknown_outcome")
            raise self.classify_close(connection)
        error = error_from_frame(response)
        if error and "problem" in response:
            self.record_problem(connection, error)
        elif "getRoutes" not in request and "bindSession" not in request and "awaitLease" not in request:  # these need no quorum
            self.record_success(connection)
        if error:
            raise error
        return response

    async def connect(self) -> Connection:
        """Returns the socket that all requests share. It may still be connecting."""
        return self._shared_connection(await self._choose_node(), "requests")

    def keep_renewal_socket_open(self) -> None:
        """Call it often while a lease is held. A node reports an outdated member list by closing its sockets."""
        connection = self._connections.get("renewals")
        if self._node and (not connection or connection.error):
            if not (connection and connection.welcome) and now() < self._renewal_reopen_at:
                return
            self._renewal_reopen_at = now() + _RENEWAL_REOPEN_INTERVAL
            self._renewal_connection(self._node)
            self._start_leader_search()  # fetches the members

    async def open_socket[T: WebSocket[Any, Any]](self, socket_type: Callable[[EventLoop, Config, CertificateLoader], T]) -> T:
        """Opens another socket to the current node. It is closed when the link switches nodes."""
        node = await self._choose_node()
        socket = self._open_socket(node, socket_type)
        self._monitor_socket(node, socket)
        return socket

    def classify_close(self, socket: WebSocket[Any, Any]) -> Error:
        """Returns the error for the requests of a closed socket."""
        return copy_error(socket.error) if isinstance(socket.error, Denied) else self._classify_failures()

    def record_success(self, connection: Connection) -> None:
        connection.failing_since, self.has_served = math.inf, True
        self.breaker.record_success()
        if self._node:
            self._node.failure = None

    def record_problem(self, connection: Connection, error: Error) -> None:
        if not isinstance(error, Unavailable) or error.reason == "not_bound":
            return
        if self._node and connection in self._node.sockets:
            self._record_failure(self._node, error)
        if _is_busy(error):
            self.in_flight_limit.reduce()
            return
        connection.failing_since = min(connection.failing_since, now())
        if now() - connection.failing_since >= _RECONNECT_AFTER:
            connection.close(error)

    async def _probe_cluster(self) -> bool:
        """Returns whether the cluster is available. Authentication and quota errors are not treated as outages."""
        if self.removed:
            return True  # stop probing
        self._on_failure(self)
        return not isinstance(await self.check_cluster(), Unavailable)

    async def check_cluster(self) -> Error | None:
        """Sends a cheap quorum request once. Returns None if it is served or is over a quota."""
        try:
            await self.call_once({"listMembers": {}})
        except Error as error:
            is_busy = isinstance(error, Unavailable) and _is_busy(self._node.failure if self._node else None)
            return None if is_busy or isinstance(error, Exhausted) else copy_error(error)
        return None

    def _refresh_status_if_due(self) -> None:
        """Keeps the leader, the members and the routes up to date, even if the client only sends heartbeats."""
        if not self._node or now() - self._node.probed_at > _STATUS_TTL:
            self._start_leader_search()

    async def _choose_node(self) -> Node:
        self._refresh_status_if_due()
        interruptions = self._interrupt_count
        while not self._node and (self._is_searching or any(node.is_probing for node in self._nodes)):
            await self._node_changed.wait(_PROBE_HEDGE_DELAY)
            if interruptions != self._interrupt_count:
                break
            if not self._node and not self._is_searching:
                self._probe_new_nodes()  # DNS may have been slow
        if not self._node:
            self.breaker.record_stall()
            raise self._classify_failures()
        return self._node

    def _classify_failures(self) -> Error:
        """Distinguishes credential errors, which are not retryable, from outages."""
        nodes = self._nodes
        for node in nodes:
            if isinstance(node.failure, Denied) and not self._node:
                return copy_error(node.failure)
        # Addresses from the routing table may be stale.
        if self._config.endpoints and all(endpoint.is_misconfigured(self._certificates.ssl) for endpoint in self._endpoints.values()):
            return ConfigError("check the endpoints and the certificates: " + describe_failures(nodes))
        return Unavailable(self.describe_outage())

    def _find_endpoints(self, addresses: Iterable[str]) -> dict[str, Endpoint]:
        found = {}
        for address in addresses:
            with suppress(ConfigError):
                found[address] = self._endpoints.get(address) or Endpoint(self.loop, address)
        return found

    def _open_socket[T: WebSocket[Any, Any]](self, node: Node, socket_type: Callable[[EventLoop, Config, CertificateLoader], T]) -> T:
        socket = socket_type(self.loop, self._config, self._certificates)
        socket.on_welcome = lambda welcome: self._apply_welcome(node, welcome)
        socket.on_silence = lambda seconds: self._record_probe_silence(node, seconds)
        socket.on_close = lambda _: node.remove_socket(socket)
        node.sockets.add(socket)
        socket.open(node.resolve)
        return socket

    def _monitor_socket(self, node: Node, socket: WebSocket[Any, Any]) -> None:
        """Counts a socket's stalls and errors against its node."""

        def on_close(error: Exception) -> None:
            node.remove_socket(socket)
            if not isinstance(error, (ClosedByClient, Denied)):
                self._record_failure(node, error)

        socket.on_close = on_close
        socket.on_silence = lambda seconds: self._record_silence(node, seconds)

    def _spare_connection(self, node: Node) -> Connection:
        if not node.spare_connection or node.spare_connection.error:
            node.spare_connection = self._open_socket(node, Connection)
        return node.spare_connection

    def _shared_connection(self, node: Node, purpose: Literal["requests", "renewals"]) -> Connection:
        connection = self._connections.get(purpose)
        if not connection or connection.error:
            connection = self._connections[purpose] = self._spare_connection(node)  # saves a handshake after a probe
            node.spare_connection = None
            connection.needs_keepalive = lambda: self.is_watching and purpose == "requests"
            self._monitor_socket(node, connection)
        return connection

    def _renewal_connection(self, node: Node) -> Connection:
        """While the node is down, it returns a recently failed socket, so that the retries of all leases share one dial."""
        connection = self._connections.get("renewals")
        if connection and not connection.welcome and node.failure and now() - self._renewal_dialed_at < _MIN_RENEWAL_DIAL_INTERVAL:
            return connection
        if not connection or connection.error:
            self._renewal_dialed_at = now()
        return self._shared_connection(node, "renewals")

    def _record_silence(self, node: Node, seconds: float) -> None:
        if node is not self._node or seconds < _STALL_THRESHOLD:
            return
        self.breaker.record_stall(seconds)
        if now() - node.responded_at >= _STALL_THRESHOLD:
            self._start_leader_search()
        if now() - node.pinged_at >= _STALL_THRESHOLD:
            self.loop.spawn(self._ping(node))

    def _record_probe_silence(self, node: Node, seconds: float) -> None:
        if not self._node and seconds >= _STALL_THRESHOLD:
            self.breaker.record_stall(seconds)
        if node is self._node and node.is_pinging:
            self._bypass_if_unresponsive(node, min(seconds, now() - node.pinged_at))

    def _record_failure(self, node: Node, error: Exception) -> None:
        if node is not self._node:
            return
        node.failure = error
        if not _is_busy(error):  # probing other nodes would consume more quota
            self.breaker.record_stall()
            self._start_leader_search()

    async def _ping(self, node: Node) -> None:
        """Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum."""
        if node.is_pinging:
            return
        node.is_pinging, node.pinged_at = True, now()
        if await self._spare_connection(node).call(_PING_REQUEST) and node.bypassed_at is not None:
            node.bypassed_at = None
            if self._node and node.leader_term > self._node.leader_term:
                self._switch_to_node(node)
        node.is_pinging = False

    def _bypass_if_unresponsive(self, node: Node, seconds: float) -> None:
        """Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent."""
        others = [other for other in self._nodes if other is not node]
        usable = [other for other in others if other.responded_at > node.pinged_at and not other.failure and other.bypassed_at is None]
        if usable and seconds >= _PING_TIMEOUT:
            node.bypassed_at = now()
            self._switch_to_node(max(usable, key=lambda other: other.leader_term))
            return
        for other in others:
            self.loop.spawn(self._probe_node(other))

    def _start_leader_search(self) -> None:
        if not self._is_searching and self._endpoints:
            self.loop.spawn(self._search_for_leader())

    async def _search_for_leader(self) -> None:
        """Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership."""
        self._is_searching, started_at = True, now()
        self.loop.spawn(self._probe_node(self._node or self._nodes[0]))
        await sleep(_PROBE_HEDGE_DELAY)
        if not (self._node and self._node.leader_term and self._node.responded_at > started_at):
            for node in self._nodes:
                self.loop.spawn(self._probe_node(node))
        self._is_searching = False

    def _probe_new_nodes(self) -> None:
        for node in self._nodes:
            if node.probed_at == -math.inf:
                self.loop.spawn(self._probe_node(node))

    async def _probe_node(self, node: Node) -> None:
        if node.is_probing or now() - node.probed_at < _MIN_PROBE_INTERVAL:
            return
        node.is_probing, node.probed_at = True, now()
        shared = self._connections.get("requests") if node is self._node and not node.failure and not self.breaker.is_stalled else None
        connection = shared if shared and not shared.error else self._spare_connection(node)
        response = await connection.call({"getStatus": {}})
        while node.may_hide_newer_node(connection.error):
            connection = self._spare_connection(node)
            response = await connection.call({"getStatus": {}})
        failure = error_from_frame(response) if response else connection.error
        if response and not failure:
            await self._apply_status(node, response["status"])
        elif not isinstance(failure, ClosedByClient):
            node.failure = failure
            if _is_busy(failure) and self._node and self._node.failure and not _is_busy(self._node.failure):
                self._switch_to_node(node)  # heartbeats and releases are allowed even when over quota
            if not self._node:
                self._probe_new_nodes()
        if node.failure and connection is node.spare_connection and len(self._nodes) == 1 and not node.is_pinging:
            connection.close(ClosedByClient("a load balancer may choose a healthy node"))
        node.is_probing = False

    def _apply_welcome(self, node: Node, welcome: Welcome) -> None:
        node.too_old_count = 0
        if self.cluster not in ("", welcome.get("cluster")):
            raise ConfigError(f"node belongs to cluster {welcome.get('cluster')}, expected {self.cluster}")
        if welcome.get("federation"):  # if the endpoints span clusters, use the first to respond
            self.cluster, self.federated = welcome["cluster"], True
        if node is self._node and "leader" in welcome:
            self._apply_members(welcome)  # the node only closes this socket once this list is outdated
        if self._node or "leader" not in welcome:
            return
        self._apply_members(welcome)
        leader = self._endpoints.get(welcome["leader"].get("address", ""))
        if leader and welcome["leader"].get("node") != welcome.get("node"):
            self.loop.spawn(self._probe_node(leader.nodes[0]))
        else:  # the first request does not wait for the status, which needs a quorum check
            self._switch_to_node(node)

    def _apply_members(self, source: Welcome | Status) -> None:
        if source.get("members") and not self._config.only_endpoints:
            members = [member["address"] for member in source["members"]]
            if source.get("leader", {}).get("address") in members:
                self._last_members_with_leader = members
            self._endpoints = self._find_endpoints((*self._seed_addresses, *members, *self._last_members_with_leader))
        for endpoint in self._endpoints.values():
            endpoint.resolver.prefetch()

    async def _apply_status(self, node: Node, status: Status) -> None:
        node.responded_at, node.leader_term = now(), int(status.get("term", 0)) if status.get("serving") else 0
        node.failure = None if status.get("quorum") else Unavailable(status.get("joinWaitReason") or "the node cannot reach a quorum")
        if not node.failure:
            before, self.epoch = self.epoch, f"{status.get('clusterId')}/{status.get('epoch')}"
            if self._node and before not in ("", self.epoch):  # watches may be waiting for a position of the old epoch
                self._switch_to_node(node)
        if status.get("federation"):
            self.cluster, self.federated = status["cluster"], True
        self._apply_members(status)
        leader = self._endpoints.get(status.get("leader", {}).get("address", ""))
        if leader and not node.leader_term:
            self.loop.spawn(self._probe_node(leader.nodes[0]))
            await sleep(_PROBE_HEDGE_DELAY)
        if node.bypassed_at is not None and now() - node.bypassed_at >= _MIN_BYPASS_TIME:
            self.loop.spawn(self._ping(node))
        current = self._node
        is_better = current and node.leader_term > current.leader_term and node.bypassed_at is None
        if not current or is_better or (current.failure and not _is_busy(current.failure) and not node.failure):
            self._switch_to_node(node)
        if self.federated:
            self._on_status(self)

    def _switch_to_node(self, node: Node) -> None:
        old, self._node = self._node, node
        if old:
            old.close_sockets("the client switched to another node")
        self.log(logging.INFO if old else logging.DEBUG, f"using the node at {node}")
        self._node_changed.notify()


def _is_write(request: ClientFrame) -> bool:
    """Reports whether the outcome of a sessionless request matters to its caller."""
    return next(iter(request)) in _WRITE_METHODS and not request.get("takePermits", {}).get("peek")


def _is_busy(error: BaseException | None) -> bool:
    return isinstance(error, Unavailable) and error.reason == "busy"
