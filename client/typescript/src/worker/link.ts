// Sends requests to a node, preferably the leader, and fails over on errors or timeouts.

import { setTimeout as sleep } from "node:timers/promises";
import type { SecureContext } from "node:tls";
import { parseAddress } from "../address.js";
import { now } from "../clock.js";
import { ConfigError, DeniedError, LockstepError, RejectedError, UnavailableError } from "../errors.js";
import type { Config, Logger } from "../types.js";
import { CircuitBreaker } from "./breaker.js";
import { ConnectionPool, type Json, newCertificateLoader, POOL_SIZE, type RpcRequest } from "./http.js";
import { Condition, Semaphore } from "./sync.js";

export const RPC_TIMEOUT_MS = 3000; // a node itself retries for 2 s
const STALL_THRESHOLD_MS = 750;
const LONG_CALL_STALL_THRESHOLD_MS = 2000; // long-running requests, such as watches, are expected to be idle
const MIN_PROBE_INTERVAL_MS = 200;
const PROBE_HEDGE_DELAY_MS = 100;
const MAX_LONG_POLLS = 4;
const STATUS_TTL_MS = 30_000;
const PING_AFTER_MS = 700; // longer than a session stream's keepalive interval
const PING_TIMEOUT_MS = 500;
const PING_REQUEST = { payload: "A".repeat(3000) }; // fills a packet in each direction, because some networks drop only large ones
const MIN_BYPASS_MS = 10_000; // keeps an unreliable link from causing constant switching

export type WantedCheck = () => boolean;

class Node extends ConnectionPool {
  failure?: Error;
  isProbing = false;
  probedAt = -Infinity;
  respondedAt = -Infinity;
  isPinging = false;
  pingedAt = -Infinity;
  /** Set from a missed ping until a later one succeeds. */
  bypassedAt?: number;
  /** The last term in which the node reported being leader, or 0. */
  leaderTerm = 0;
}

export const reasonOf = (error: unknown) => (error instanceof LockstepError ? error.reason : "");

const isDown = (node: Node) => !!node.failure && reasonOf(node.failure) !== "busy";

const isConfigMismatch = (error?: NodeJS.ErrnoException) => error instanceof ConfigError || /CERT|ALERT|SIGNATURE/.test(error?.code ?? "");

/** Receives notifications from the links in a federation. */
export interface LinkListener {
  /** Called when a node reports its status. */
  refreshIfStale(link: ClusterLink): void;
  /** Called repeatedly while the cluster is unavailable. */
  refreshFromOthers(link: ClusterLink): void;
}

/** Manages connections to one cluster. */
export class ClusterLink {
  cluster: string;
  federated = false;
  removed = false;
  /** When the cluster last queued or decided a request of this client. */
  progressAt = -Infinity;
  epoch = "";
  readonly breaker = new CircuitBreaker(() => this.#probeCluster());
  readonly #loadTLSContext: () => SecureContext;
  readonly #nodeChanged = new Condition();
  readonly #requestSlots = new Semaphore(POOL_SIZE);
  /** Each method has its own queue for the slots, so a backlog of reads cannot starve an extension. */
  readonly #queuesByMethod = new Map<string, Semaphore>();
  #endpoints: readonly string[];
  #longPollCount = 0;
  #interruptCount = 0;
  #nodes: Node[] = [];
  #node?: Node;
  #isSearching = false;
  #closed = false;

  constructor(
    readonly config: Config,
    readonly log: (level: keyof Logger, message: string) => void,
    readonly listener: LinkListener,
  ) {
    this.cluster = config.cluster;
    this.#endpoints = config.endpoints;
    this.#loadTLSContext = newCertificateLoader(config);
    this.#setNodeAddresses(config.endpoints);
  }

  /** Until this is true, the link has sent only status requests. */
  get hasConnected(): boolean {
    return !!this.#node;
  }

  unavailableError(): UnavailableError {
    const none = this.federated ? `no node of cluster ${this.cluster}` : "no node";
    return new UnavailableError(`${none} is available; run \`lockstep status\`: ${this.#describeFailures() || "request timed out"}`);
  }

  /** Updates the cluster's name and addresses from the routing table. */
  applyRouteEntry(cluster: string, addresses: string[]): void {
    const { endpoints, onlyEndpoints } = this.config;
    this.cluster = cluster;
    this.federated = true;
    if (onlyEndpoints) return;
    this.#endpoints = [...endpoints, ...addresses.filter(parseAddress)];
    this.#setNodeAddresses([...this.#nodes.map((node) => node.address), ...this.#endpoints]);
  }

  /** Waits for any in-flight status request, because the cached status may be weeks old. */
  async isFederated(): Promise<boolean> {
    while (!this.federated && this.#node?.isProbing) await sleep(PROBE_HEDGE_DELAY_MS);
    return this.federated;
  }

  /** Aborts requests to an unresponsive cluster so that their callers recheck the routes. */
  interruptIfStalled(): void {
    if (!this.breaker.isStalled) return;
    this.#interruptCount++;
    for (const node of this.#nodes) node.closeAll();
  }

  close(): void {
    this.#closed = true;
    for (const node of this.#nodes) node.closeAll();
  }

  /** Retries a request until it succeeds or is rejected. Throws UnavailableError if the caller gives up. */
  async call(method: string, body: Json, isWanted: WantedCheck, session?: string): Promise<Json> {
    const queue = this.#queuesByMethod.get(method) ?? new Semaphore(POOL_SIZE);
    this.#queuesByMethod.set(method, queue);
    for (let tries = 1; isWanted() && !this.#closed; tries++) {
      try {
        const response = await queue.run(() => this.#requestSlots.run(async () => isWanted() && this.callOnce(method, body, session)));
        if (response) return response;
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error;
        await this.backOff(tries);
      }
    }
    throw this.unavailableError();
  }

  backOff(tries: number): Promise<void> {
    return this.#nodeChanged.wait(Math.min(10 * tries * tries, 300) * (0.5 + Math.random() / 2));
  }

  /** Sends a request once. */
  async callOnce(method: string, body: Json, session?: string, timeoutMs = RPC_TIMEOUT_MS): Promise<Json> {
    const node = await this.#chooseNode();
    try {
      const response = await node.post(this.#withStallDetection(node, { method, body, session, timeoutMs }));
      node.failure = undefined;
      this.breaker.recordSuccess();
      return response;
    } catch (error) {
      throw this.#recordFailure(node, error as Error);
    }
  }

  /** Tries a stale read on each node in turn until it succeeds. */
  async readStale(method: string): Promise<Json> {
    const request = { method, body: { consistency: { maxStalenessNs: -1 } }, timeoutMs: RPC_TIMEOUT_MS };
    for (const node of new Set([await this.#chooseNode(), ...this.#nodes])) {
      if (node.respondedAt < 0) await this.#probeNode(node); // verifies that it belongs to this cluster
      if (node.respondedAt < 0 || this.#closed) continue;
      try {
        return await node.post(this.#withStallDetection(node, request));
      } catch (error) {
        this.#recordFailure(node, error as Error);
      }
    }
    throw this.unavailableError();
  }

  /** Sends a long poll. Returns no result after `ms`, after a failure, or if too many are open. */
  async longPoll(method: string, body: Json, ms: number): Promise<Json> {
    const node = this.#node;
    if (!node || this.#longPollCount >= MAX_LONG_POLLS) return undefined;
    this.#longPollCount++;
    const onIdle = (idleMs: number) => this.#pingIfDue(node, idleMs, PING_AFTER_MS);
    const response = await node.post({ method, body, timeoutMs: ms, onIdle }).catch(() => onIdle(ms));
    this.#longPollCount--;
    return response;
  }

  /** Yields the messages of a stream, and throws at its end. */
  async *openStream(request: Omit<RpcRequest, "onIdle">): AsyncGenerator<Json, never> {
    const node = await this.#chooseNode();
    try {
      for await (const message of node.stream(this.#withStallDetection(node, request))) {
        if (message.unconfirmed) throw new UnavailableError(message.unconfirmed.detail); // the node may be partitioned
        yield message;
      }
      throw new UnavailableError("the stream has ended");
    } catch (error) {
      throw request.signal?.aborted ? new UnavailableError("the stream is closed") : this.#recordFailure(node, error as Error);
    }
  }

  /** Probes the cluster with a cheap quorum request. Authentication and quota errors are not treated as outages. */
  async #probeCluster(): Promise<boolean> {
    if (this.#closed || this.removed) return true; // stop probing
    if (this.federated || !this.epoch) this.listener.refreshFromOthers(this);
    const outcome = await this.callOnce("ClusterService/ListMembers", {}).catch((error) => error);
    return !(outcome instanceof UnavailableError) || reasonOf(this.#node?.failure) === "busy";
  }

  #withStallDetection(node: Node, request: Omit<RpcRequest, "onIdle">): RpcRequest {
    const isPrompt = request.timeoutMs <= RPC_TIMEOUT_MS;
    const stallThresholdMs = isPrompt ? STALL_THRESHOLD_MS : LONG_CALL_STALL_THRESHOLD_MS;
    const onIdle = (ms: number) => {
      if (isPrompt && ms >= stallThresholdMs && node === (this.#node ?? node)) this.breaker.recordStall(ms);
      if (node === this.#node && Math.min(ms, now() - node.respondedAt) >= stallThresholdMs) void this.#searchForLeader();
      this.#pingIfDue(node, ms, isPrompt ? PING_AFTER_MS : LONG_CALL_STALL_THRESHOLD_MS);
    };
    return { ...request, onIdle };
  }

  async #chooseNode(): Promise<Node> {
    if (!this.#node || now() - this.#node.probedAt > STATUS_TTL_MS) void this.#searchForLeader();
    const interruptions = this.#interruptCount;
    while (!this.#node && (this.#isSearching || this.#nodes.some((node) => node.isProbing))) {
      await this.#nodeChanged.wait(PROBE_HEDGE_DELAY_MS);
      if (interruptions !== this.#interruptCount) break;
    }
    if (this.#node) return this.#node;
    this.breaker.recordStall();
    throw this.#classifyFailures();
  }

  #describeFailures(): string {
    const describe = (error: NodeJS.ErrnoException) => error.message.trim() || error.code;
    return this.#nodes.flatMap(({ address, failure }) => (failure ? `${address}: ${describe(failure)}` : [])).join("; ");
  }

  /** Distinguishes credential errors, which are not retryable, from outages. */
  #classifyFailures(): Error {
    const denied = this.#nodes.find((node) => node.failure instanceof DeniedError)?.failure;
    if (denied && !this.#node) return denied;
    if (!this.config.endpoints.length) return this.unavailableError(); // addresses from the routing table may be stale
    if (!this.#nodes.every((node) => isConfigMismatch(node.failure))) return this.unavailableError();
    return new ConfigError(`check the endpoints and the certificates: ${this.#describeFailures()}`);
  }

  #recordFailure(node: Node, error: Error): Error {
    if (error instanceof RejectedError) return error;
    if (node !== this.#node) return this.unavailableError();
    node.failure = error;
    // Don't fail over on quota errors, since probing other nodes would consume more quota.
    if (isDown(node)) {
      this.breaker.recordStall();
      node.closeIdle(); // behind a balancer, new connections may reach another node
      void this.#searchForLeader();
    }
    return this.#classifyFailures();
  }

  #pingIfDue(node: Node, idleMs: number, afterMs: number): void {
    if (node === this.#node && Math.min(idleMs, now() - node.pingedAt) >= afterMs) void this.#ping(node);
  }

  /** Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum. */
  async #ping(node: Node): Promise<void> {
    if (this.#closed || node.isPinging) return;
    node.isPinging = true;
    node.pingedAt = now();
    const onIdle = (ms: number) => this.#bypassIfUnresponsive(node, ms);
    const request = { method: "ClusterService/Ping", body: PING_REQUEST, timeoutMs: RPC_TIMEOUT_MS, onIdle };
    const response = await node.post(request).catch(() => {}); // other requests report these errors
    node.isPinging = false;
    if (!response || node.bypassedAt === undefined) return;
    node.bypassedAt = undefined;
    if (this.#node && node.leaderTerm > this.#node.leaderTerm) this.#switchToNode(node);
  }

  /** Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent. */
  #bypassIfUnresponsive(node: Node, idleMs: number): void {
    if (node !== this.#node) return;
    const others = this.#nodes.filter((other) => other !== node);
    const usable = others.filter((other) => other.respondedAt > node.pingedAt && !other.failure && other.bypassedAt === undefined);
    const [best] = usable.sort((a, b) => b.leaderTerm - a.leaderTerm);
    if (best && idleMs >= PING_TIMEOUT_MS) {
      node.bypassedAt = now();
      this.#switchToNode(best);
      return;
    }
    for (const other of others) void this.#probeNode(other);
  }

  /** Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership. */
  async #searchForLeader(): Promise<void> {
    if (this.#isSearching || !this.#nodes.length) return;
    const startedAt = now();
    this.#isSearching = true;
    void this.#probeNode(this.#node ?? this.#nodes[0]!);
    await sleep(PROBE_HEDGE_DELAY_MS);
    if (!(this.#node?.leaderTerm && this.#node.respondedAt > startedAt)) for (const node of this.#nodes) void this.#probeNode(node);
    this.#isSearching = false;
  }

  async #probeNode(node: Node): Promise<void> {
    if (this.#closed || node.isProbing || now() - node.probedAt < MIN_PROBE_INTERVAL_MS) return;
    node.isProbing = true;
    node.probedAt = now();
    try {
      const { status } = await node.post(
        this.#withStallDetection(node, { method: "ClusterService/GetStatus", body: {}, timeoutMs: RPC_TIMEOUT_MS }),
      );
      const { cluster } = this;
      if (cluster && cluster !== status.cluster) throw new ConfigError(`node belongs to cluster ${status.cluster}, expected ${cluster}`);
      if (status.federation) {
        this.cluster = status.cluster; // if the endpoints span clusters, use the first to respond
        this.federated = true;
      }
      await this.#applyStatus(node, status);
      if (this.federated) this.listener.refreshIfStale(this);
    } catch (error) {
      node.failure = error as Error;
      // Heartbeats and releases are allowed even when over quota.
      if (!isDown(node) && this.#node && isDown(this.#node)) this.#switchToNode(node);
    }
    node.isProbing = false;
  }

  async #applyStatus(node: Node, status: Json): Promise<void> {
    node.respondedAt = now();
    node.leaderTerm = status.serving ? Number(status.term) : 0;
    node.failure = status.quorum ? undefined : new UnavailableError(status.joinWaitReason || "the node cannot reach a quorum");
    const before = this.epoch;
    if (status.quorum) this.epoch = `${status.clusterId}/${status.epoch}`;
    if (this.#node && before && before !== this.epoch) this.#switchToNode(node); // watches may be waiting for a position of the old epoch
    const { onlyEndpoints } = this.config;
    if (status.members && !onlyEndpoints)
      this.#setNodeAddresses([...this.#endpoints, ...status.members.map((member: Json) => member.address)]);
    for (const known of this.#nodes) known.resolver.prefetch();
    const leader = this.#nodes.find((known) => known.address === status.leader?.address);
    if (leader && !node.leaderTerm) {
      void this.#probeNode(leader);
      await sleep(PROBE_HEDGE_DELAY_MS);
    }
    if (node.bypassedAt !== undefined && now() - node.bypassedAt >= MIN_BYPASS_MS) void this.#ping(node);
    const isBetter = this.#node && node.leaderTerm > this.#node.leaderTerm && node.bypassedAt === undefined;
    if (!this.#node || isBetter || (isDown(this.#node) && !node.failure)) this.#switchToNode(node);
  }

  #setNodeAddresses(addresses: readonly string[]): void {
    const create = (address: string) => new Node(address, this.config, this.#loadTLSContext);
    this.#nodes = [...new Set(addresses)].map((address) => this.#nodes.find((node) => node.address === address) ?? create(address));
  }

  #switchToNode(node: Node): void {
    this.log(this.#node ? "info" : "debug", `using the node at ${node.address}`);
    this.#node?.closeAll();
    this.#node = node;
    this.#nodeChanged.notify();
  }
}
