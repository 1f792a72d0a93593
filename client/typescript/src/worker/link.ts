// Sends requests to a node, preferably the leader, and fails over on errors or timeouts.

import { setTimeout as sleep } from "node:timers/promises";
import type { SecureContext } from "node:tls";
import { parseAddress } from "../address.js";
import { now } from "../clock.js";
import { ConfigError, DeniedError, LockstepError, RejectedError, UnavailableError } from "../errors.js";
import type { Config, Logger } from "../types.js";
import { Breaker } from "./breaker.js";
import { certificates, CONNECTIONS, Connections, type Exchange, type Json } from "./http.js";
import { Semaphore, Signal } from "./signal.js";

export const RPC_TIMEOUT_MS = 3000; // a node itself retries for 2 s
const SUSPECT_AFTER_MS = 750;
const IDLE_PATIENCE_MS = 2000; // long-running requests, such as watches, are expected to be idle
const PROBE_EVERY_MS = 200;
const HEAD_START_MS = 100;
const MAX_LONG_POLLS = 4;
const STATUS_LASTS_MS = 30_000;
const PING_AFTER_MS = 700; // longer than a session stream's keepalive interval
const PING_TIMEOUT_MS = 500;
const PING = { payload: "A".repeat(3000) }; // fills a packet in each direction, because some networks drop only large ones
const MIN_BYPASS_MS = 10_000; // keeps an unreliable link from causing constant switching

export type Wanted = () => boolean;

class Node extends Connections {
  failure?: Error;
  probing = false;
  probedAt = -Infinity;
  answeredAt = -Infinity;
  pinging = false;
  pingedAt = -Infinity;
  /** Set from a missed ping until a later one succeeds. */
  bypassedAt?: number;
  /** The last term in which the node reported being leader, or 0. */
  leadsIn = 0;
}

export const reasonOf = (error: unknown) => (error instanceof LockstepError ? error.reason : "");

const isDown = (node: Node) => !!node.failure && reasonOf(node.failure) !== "busy";

const isMismatch = (error?: NodeJS.ErrnoException) => error instanceof ConfigError || /CERT|ALERT|SIGNATURE/.test(error?.code ?? "");

/** Receives notifications from the links in a federation. */
export interface Listener {
  /** Called when a node reports its status. */
  refresh(link: Link): void;
  /** Called repeatedly while the cluster is unavailable. */
  askAround(link: Link): void;
}

/** Manages connections to one cluster. */
export class Link {
  cluster: string;
  federated = false;
  removed = false;
  /** When the cluster last queued or decided a request of this client. */
  decidedAt = -Infinity;
  epoch = "";
  readonly breaker = new Breaker(() => this.#isUp());
  readonly #tls: () => SecureContext;
  readonly #moved = new Signal();
  readonly #slots = new Semaphore(CONNECTIONS);
  /** Each method has its own queue for the slots, so a backlog of reads cannot starve an extension. */
  readonly #queues = new Map<string, Semaphore>();
  #endpoints: readonly string[];
  #longPolls = 0;
  #interruptions = 0;
  #nodes: Node[] = [];
  #node?: Node;
  #searching = false;
  #closed = false;

  constructor(
    readonly config: Config,
    readonly log: (level: keyof Logger, message: string) => void,
    readonly listener: Listener,
  ) {
    this.cluster = config.cluster;
    this.#endpoints = config.endpoints;
    this.#tls = certificates(config);
    this.#know(config.endpoints);
  }

  /** Until this is true, the link has sent only status requests. */
  get hasConnected(): boolean {
    return !!this.#node;
  }

  unavailable(): UnavailableError {
    const none = this.federated ? `no node of cluster ${this.cluster}` : "no node";
    return new UnavailableError(`${none} is available; run \`lockstep status\`: ${this.#failures() || "request timed out"}`);
  }

  /** Updates the cluster's name and addresses from the routing table. */
  join(cluster: string, addresses: string[]): void {
    const { endpoints, onlyEndpoints } = this.config;
    this.cluster = cluster;
    this.federated = true;
    if (onlyEndpoints) return;
    this.#endpoints = [...endpoints, ...addresses.filter(parseAddress)];
    this.#know([...this.#nodes.map((node) => node.address), ...this.#endpoints]);
  }

  /** Waits for any in-flight status request, because the cached status may be weeks old. */
  async isFederated(): Promise<boolean> {
    while (!this.federated && this.#node?.probing) await sleep(HEAD_START_MS);
    return this.federated;
  }

  /** Aborts requests to an unresponsive cluster so that their callers recheck the routes. */
  interruptIfSilent(): void {
    if (!this.breaker.isSuspicious) return;
    this.#interruptions++;
    for (const node of this.#nodes) node.closeAll();
  }

  close(): void {
    this.#closed = true;
    for (const node of this.#nodes) node.closeAll();
  }

  /** Retries a request until it succeeds or is rejected. Throws UnavailableError if the caller gives up. */
  async call(method: string, body: Json, wanted: Wanted, session?: string): Promise<Json> {
    const queue = this.#queues.get(method) ?? new Semaphore(CONNECTIONS);
    this.#queues.set(method, queue);
    for (let tries = 1; wanted() && !this.#closed; tries++) {
      try {
        const answer = await queue.run(() => this.#slots.run(async () => wanted() && this.attempt(method, body, session)));
        if (answer) return answer;
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error;
        await this.backOff(tries);
      }
    }
    throw this.unavailable();
  }

  backOff(tries: number): Promise<void> {
    return this.#moved.wait(Math.min(10 * tries * tries, 300) * (0.5 + Math.random() / 2));
  }

  /** Sends a request once. */
  async attempt(method: string, body: Json, session?: string, timeoutMs = RPC_TIMEOUT_MS): Promise<Json> {
    const node = await this.#choose();
    try {
      const answer = await node.post(this.#exchange(node, { method, body, session, timeoutMs }));
      node.failure = undefined;
      this.breaker.served();
      return answer;
    } catch (error) {
      throw this.#failed(node, error as Error);
    }
  }

  /** Tries a stale read on each node in turn until it succeeds. */
  async readStale(method: string): Promise<Json> {
    const request = { method, body: { consistency: { maxStalenessNs: -1 } }, timeoutMs: RPC_TIMEOUT_MS };
    for (const node of new Set([await this.#choose(), ...this.#nodes])) {
      if (node.answeredAt < 0) await this.#probe(node); // verifies that it belongs to this cluster
      if (node.answeredAt < 0 || this.#closed) continue;
      try {
        return await node.post(this.#exchange(node, request));
      } catch (error) {
        this.#failed(node, error as Error);
      }
    }
    throw this.unavailable();
  }

  /** Sends a long poll. Returns no result after `ms`, after a failure, or if too many are open. */
  async longPoll(method: string, body: Json, ms: number): Promise<Json> {
    const node = this.#node;
    if (!node || this.#longPolls >= MAX_LONG_POLLS) return undefined;
    this.#longPolls++;
    const onSilence = (silentMs: number) => this.#pingIfDue(node, silentMs, PING_AFTER_MS);
    const response = await node.post({ method, body, timeoutMs: ms, onSilence }).catch(() => onSilence(ms));
    this.#longPolls--;
    return response;
  }

  /** Yields the messages of a stream, and throws at its end. */
  async *stream(request: Omit<Exchange, "onSilence">): AsyncGenerator<Json, never> {
    const node = await this.#choose();
    try {
      for await (const message of node.stream(this.#exchange(node, request))) {
        if (message.unconfirmed) throw new UnavailableError(message.unconfirmed.detail); // the node may be partitioned
        yield message;
      }
      throw new UnavailableError("the stream has ended");
    } catch (error) {
      throw request.signal?.aborted ? new UnavailableError("the stream is closed") : this.#failed(node, error as Error);
    }
  }

  /** Probes the cluster with a cheap quorum request. Authentication and quota errors are not treated as outages. */
  async #isUp(): Promise<boolean> {
    if (this.#closed || this.removed) return true; // stop probing
    if (this.federated || !this.epoch) this.listener.askAround(this);
    const outcome = await this.attempt("ClusterService/ListMembers", {}).catch((error) => error);
    return !(outcome instanceof UnavailableError) || reasonOf(this.#node?.failure) === "busy";
  }

  #exchange(node: Node, request: Omit<Exchange, "onSilence">): Exchange {
    const isPrompt = request.timeoutMs <= RPC_TIMEOUT_MS;
    const patience = isPrompt ? SUSPECT_AFTER_MS : IDLE_PATIENCE_MS;
    const onSilence = (ms: number) => {
      if (isPrompt && ms >= patience && node === (this.#node ?? node)) this.breaker.suspect(ms);
      if (node === this.#node && Math.min(ms, now() - node.answeredAt) >= patience) void this.#search();
      this.#pingIfDue(node, ms, isPrompt ? PING_AFTER_MS : IDLE_PATIENCE_MS);
    };
    return { ...request, onSilence };
  }

  async #choose(): Promise<Node> {
    if (!this.#node || now() - this.#node.probedAt > STATUS_LASTS_MS) void this.#search();
    const interruptions = this.#interruptions;
    while (!this.#node && (this.#searching || this.#nodes.some((node) => node.probing))) {
      await this.#moved.wait(HEAD_START_MS);
      if (interruptions !== this.#interruptions) break;
    }
    if (this.#node) return this.#node;
    this.breaker.suspect();
    throw this.#diagnosis();
  }

  #failures(): string {
    const describe = (error: NodeJS.ErrnoException) => error.message.trim() || error.code;
    return this.#nodes.flatMap(({ address, failure }) => (failure ? `${address}: ${describe(failure)}` : [])).join("; ");
  }

  /** Distinguishes credential errors, which are not retryable, from outages. */
  #diagnosis(): Error {
    const denied = this.#nodes.find((node) => node.failure instanceof DeniedError)?.failure;
    if (denied && !this.#node) return denied;
    if (!this.config.endpoints.length) return this.unavailable(); // addresses from the routing table may be stale
    if (!this.#nodes.every((node) => isMismatch(node.failure))) return this.unavailable();
    return new ConfigError(`check the endpoints and the certificates: ${this.#failures()}`);
  }

  #failed(node: Node, error: Error): Error {
    if (error instanceof RejectedError) return error;
    if (node !== this.#node) return this.unavailable();
    node.failure = error;
    // Don't fail over on quota errors, since probing other nodes would consume more quota.
    if (isDown(node)) {
      this.breaker.suspect();
      node.closeIdle(); // behind a balancer, new connections may reach another node
      void this.#search();
    }
    return this.#diagnosis();
  }

  #pingIfDue(node: Node, silentMs: number, afterMs: number): void {
    if (node === this.#node && Math.min(silentMs, now() - node.pingedAt) >= afterMs) void this.#ping(node);
  }

  /** Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum. */
  async #ping(node: Node): Promise<void> {
    if (this.#closed || node.pinging) return;
    node.pinging = true;
    node.pingedAt = now();
    const onSilence = (ms: number) => this.#bypass(node, ms);
    const request = { method: "ClusterService/Ping", body: PING, timeoutMs: RPC_TIMEOUT_MS, onSilence };
    const response = await node.post(request).catch(() => {}); // other requests report these errors
    node.pinging = false;
    if (!response || node.bypassedAt === undefined) return;
    node.bypassedAt = undefined;
    if (this.#node && node.leadsIn > this.#node.leadsIn) this.#move(node);
  }

  /** Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent. */
  #bypass(node: Node, silentMs: number): void {
    if (node !== this.#node) return;
    const others = this.#nodes.filter((other) => other !== node);
    const usable = others.filter((other) => other.answeredAt > node.pingedAt && !other.failure && other.bypassedAt === undefined);
    const [best] = usable.sort((a, b) => b.leadsIn - a.leadsIn);
    if (best && silentMs >= PING_TIMEOUT_MS) {
      node.bypassedAt = now();
      this.#move(best);
      return;
    }
    for (const other of others) void this.#probe(other);
  }

  /** Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership. */
  async #search(): Promise<void> {
    if (this.#searching || !this.#nodes.length) return;
    const began = now();
    this.#searching = true;
    void this.#probe(this.#node ?? this.#nodes[0]!);
    await sleep(HEAD_START_MS);
    if (!(this.#node?.leadsIn && this.#node.answeredAt > began)) for (const node of this.#nodes) void this.#probe(node);
    this.#searching = false;
  }

  async #probe(node: Node): Promise<void> {
    if (this.#closed || node.probing || now() - node.probedAt < PROBE_EVERY_MS) return;
    node.probing = true;
    node.probedAt = now();
    try {
      const { status } = await node.post(this.#exchange(node, { method: "ClusterService/GetStatus", body: {}, timeoutMs: RPC_TIMEOUT_MS }));
      const { cluster } = this;
      if (cluster && cluster !== status.cluster) throw new ConfigError(`node belongs to cluster ${status.cluster}, expected ${cluster}`);
      if (status.federation) {
        this.cluster = status.cluster; // if the endpoints span clusters, use the first to respond
        this.federated = true;
      }
      await this.#learn(node, status);
      if (this.federated) this.listener.refresh(this);
    } catch (error) {
      node.failure = error as Error;
      // Heartbeats and releases are allowed even when over quota.
      if (!isDown(node) && this.#node && isDown(this.#node)) this.#move(node);
    }
    node.probing = false;
  }

  async #learn(node: Node, status: Json): Promise<void> {
    node.answeredAt = now();
    node.leadsIn = status.serving ? Number(status.term) : 0;
    node.failure = status.quorum ? undefined : new UnavailableError("the node cannot reach a quorum");
    const before = this.epoch;
    if (status.quorum) this.epoch = `${status.clusterId}/${status.epoch}`;
    if (this.#node && before && before !== this.epoch) this.#move(node); // watches may be waiting for a position of the old epoch
    const { onlyEndpoints } = this.config;
    if (status.members && !onlyEndpoints) this.#know([...this.#endpoints, ...status.members.map((member: Json) => member.address)]);
    for (const known of this.#nodes) known.name.prefetch();
    const leader = this.#nodes.find((known) => known.address === status.leader?.address);
    if (leader && !node.leadsIn) {
      void this.#probe(leader);
      await sleep(HEAD_START_MS);
    }
    if (node.bypassedAt !== undefined && now() - node.bypassedAt >= MIN_BYPASS_MS) void this.#ping(node);
    const isBetter = this.#node && node.leadsIn > this.#node.leadsIn && node.bypassedAt === undefined;
    if (!this.#node || isBetter || (isDown(this.#node) && !node.failure)) this.#move(node);
  }

  #know(addresses: readonly string[]): void {
    const create = (address: string) => new Node(address, this.config, this.#tls);
    this.#nodes = [...new Set(addresses)].map((address) => this.#nodes.find((node) => node.address === address) ?? create(address));
  }

  #move(node: Node): void {
    this.log(this.#node ? "info" : "debug", `using the node at ${node.address}`);
    this.#node?.closeAll();
    this.#node = node;
    this.#moved.notify();
  }
}
