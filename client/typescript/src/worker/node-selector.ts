// Selects a node, preferably the leader, and fails over if it is unresponsive.

import { setTimeout as sleep } from "node:timers/promises";
import { parseAddress } from "../address.js";
import { now } from "../clock.js";
import { ConfigError, UnavailableError } from "../errors.js";
import type { Status, Welcome } from "../messages.js";
import type { Config } from "../types.js";
import { errorFromResponse } from "./frames.js";
import { type Node, NodeList, type NodeListener } from "./nodes.js";
import type { RequestSocket } from "./request-socket.js";
import { UpgradeError } from "./socket.js";
import { Condition } from "./sync.js";

export const PROBE_HEDGE_DELAY_MS = 100;
const STALL_THRESHOLD_MS = 750; // longer than the keepalive interval
const MIN_PROBE_INTERVAL_MS = 200;
const MAX_UPGRADE_ATTEMPTS = 10; // behind a load balancer, the next attempt may reach a newer node
const STATUS_TTL_MS = 30_000;
const PING_TIMEOUT_MS = 490; // just under two ticks
const PING_PAYLOAD = "A".repeat(3000); // fills a packet in each direction, because some networks drop only large ones
const MIN_BYPASS_MS = 10_000; // keeps an unreliable link from causing constant switching

/** The link that a selector works for. */
export interface SelectorOwner {
  /** Throws if the node belongs to another cluster. */
  checkCluster(welcome: Welcome): void;
  onStatus(): void;
  onStall(ms: number): void;
  onSwitch(node: Node, isFirst: boolean): void;
}

export class NodeSelector implements NodeListener {
  readonly nodes: NodeList;
  readonly changed = new Condition();
  current?: Node;
  /** The cluster ID and epoch, once a node with a quorum has reported them. */
  epoch = "";
  /** The number of sessions, watch streams and long polls that are waiting for events. */
  listenerCount = 0;
  isClosed = false;
  #seedAddresses: readonly string[];
  /** Kept because a removed node may report an outdated list. */
  #lastMembersWithLeader: readonly string[] = [];
  #leaderAddress?: string;
  #isSearching = false;

  constructor(
    readonly config: Config,
    readonly owner: SelectorOwner,
  ) {
    this.#seedAddresses = config.endpoints;
    this.nodes = new NodeList(config, this);
  }

  get isConnecting(): boolean {
    return this.#isSearching || this.nodes.isConnecting;
  }

  /** Adds the addresses from a routing table. */
  addAddresses(addresses: string[]): void {
    if (this.config.onlyEndpoints) return;
    this.#seedAddresses = [...this.config.endpoints, ...addresses.filter(parseAddress)];
    this.nodes.setAddresses([...this.nodes.addresses, ...this.#seedAddresses]);
  }

  closeSockets(): void {
    for (const node of [this.current, ...this.nodes.all]) node?.closeSockets();
  }

  searchIfStale(): void {
    if (!this.current || now() - this.current.probedAt > STATUS_TTL_MS) void this.searchForLeader();
  }

  /** Finds the leader without blocking requests. Probes the other nodes unless the current node quickly confirms leadership. */
  async searchForLeader(): Promise<void> {
    if (this.#isSearching || this.isClosed || !this.nodes.addresses.length) return;
    const startedAt = now();
    this.#isSearching = true;
    if (!this.current) this.nodes.resolveNames(MIN_PROBE_INTERVAL_MS);
    const first = this.current ?? this.nodes.all[0];
    if (first) void this.#probe(first);
    await sleep(PROBE_HEDGE_DELAY_MS);
    if (!(this.current?.leaderTerm && this.current.respondedAt > startedAt)) {
      this.nodes.resolveNames(MIN_PROBE_INTERVAL_MS);
      for (const node of this.nodes.all) void this.#probe(node);
    }
    this.#isSearching = false;
  }

  /** The first node is selected by its Welcome, so that the first request does not wait for a status. */
  acceptWelcome(node: Node, welcome: Welcome): void {
    this.owner.checkCluster(welcome);
    if (node === this.current && welcome.leader) this.#learnMembers(welcome); // the node only closes this socket once this list is outdated
    if (this.current) return;
    if (welcome.leader && welcome.leader.node === welcome.node) this.#switchTo(node);
    this.#learnMembers(welcome);
    if (!this.current) this.#probeLeader();
  }

  onResolved(added: Node[]): void {
    const isFirst = !this.nodes.all.some((node) => node.probedAt > -Infinity);
    // A search in progress goes on to the other nodes if it needs them.
    const candidates = this.#isSearching ? added.slice(0, isFirst ? 1 : 0) : added;
    if (!this.current || this.current.isDown || this.current.isPinging) for (const node of candidates) void this.#probe(node);
    if (!this.current?.leaderTerm && added.length) this.#probeLeader();
  }

  needsKeepalives(socket: RequestSocket): boolean {
    return this.listenerCount > 0 && socket === this.current?.sockets.requests;
  }

  checkHealth(socket: RequestSocket): void {
    const node = this.current;
    const waitedMs = Math.max(socket.idleMs, socket.stalledMs);
    if (node && socket.target !== node) return;
    if (waitedMs >= STALL_THRESHOLD_MS) this.owner.onStall(waitedMs);
    if (!node) return;
    if (Math.min(waitedMs, now() - node.respondedAt) >= STALL_THRESHOLD_MS) void this.searchForLeader();
    const idleSincePingMs = Math.min(socket.idleMs, now() - node.pingedAt);
    if (node.isPinging && socket === node.sockets.requests) this.#bypassIfUnresponsive(node, idleSincePingMs);
    else if (idleSincePingMs >= STALL_THRESHOLD_MS) void this.#ping(node);
  }

  /** Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum. */
  async #ping(node: Node): Promise<void> {
    if (this.isClosed || node.isPinging) return;
    node.isPinging = true;
    node.pingedAt = now();
    const outcome = await node.openSocket().call({ ping: { payload: PING_PAYLOAD } });
    node.isPinging = false;
    if (outcome instanceof Error || node.bypassedAt === undefined) return; // other requests report these errors
    node.bypassedAt = undefined;
    if (this.current && node.leaderTerm > this.current.leaderTerm) this.#switchTo(node);
  }

  /** Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent. */
  #bypassIfUnresponsive(node: Node, idleMs: number): void {
    const others = this.nodes.all.filter((other) => other !== node);
    const usable = others.filter((other) => other.respondedAt > node.pingedAt && !other.failure && other.bypassedAt === undefined);
    const [best] = usable.sort((a, b) => b.leaderTerm - a.leaderTerm);
    if (best && idleMs >= PING_TIMEOUT_MS) {
      node.bypassedAt = now();
      this.#switchTo(best);
      return;
    }
    for (const other of others) void this.#probe(other);
  }

  async #probe(node: Node): Promise<void> {
    if (this.isClosed || node.isProbing || now() - node.probedAt < MIN_PROBE_INTERVAL_MS) return;
    node.isProbing = true;
    node.probedAt = now();
    let outcome = await node.openSocket().call({ getStatus: {} });
    for (let tries = 1; outcome instanceof UpgradeError && !this.current && !this.isClosed && tries < MAX_UPGRADE_ATTEMPTS; tries++) {
      outcome = await node.openSocket().call({ getStatus: {} });
    }
    if (outcome instanceof Error) this.#handleFailedProbe(node, outcome);
    else if (outcome.status) await this.#applyStatus(node, outcome.status);
    else this.#handleFailedProbe(node, errorFromResponse(outcome));
    node.isProbing = false;
  }

  #handleFailedProbe(node: Node, error: Error = new ConfigError("the node did not report its status")): void {
    node.failure = error;
    if (!this.current) for (const other of this.nodes.all) if (!other.failure) void this.#probe(other);
    // Heartbeats and releases are allowed even when over quota.
    if (!node.isDown && this.current?.isDown) this.#switchTo(node);
  }

  async #applyStatus(node: Node, status: Status): Promise<void> {
    node.respondedAt = now();
    node.leaderTerm = status.serving ? Number(status.term) : 0;
    node.failure = status.quorum ? undefined : new UnavailableError(status.joinWaitReason || "the node cannot reach a quorum");
    const before = this.epoch;
    if (status.quorum) this.epoch = `${status.clusterId}/${status.epoch}`;
    if (this.current && before && before !== this.epoch) this.#switchTo(node); // terms start over after a restore
    this.#learnMembers(status);
    if (!node.leaderTerm && this.#probeLeader()) await sleep(PROBE_HEDGE_DELAY_MS);
    if (node.bypassedAt !== undefined && now() - node.bypassedAt >= MIN_BYPASS_MS) void this.#ping(node);
    const { current } = this;
    const isBetter = current && node.leaderTerm > current.leaderTerm && node.bypassedAt === undefined;
    if (!current || isBetter || (current.isDown && !node.failure)) this.#switchTo(node);
    this.owner.onStatus();
  }

  #learnMembers({ members, leader }: Status | Welcome): void {
    this.#leaderAddress = leader?.address;
    const addresses = members?.map(({ address = "" }) => address).filter(parseAddress);
    if (addresses && !this.config.onlyEndpoints) {
      if (addresses.includes(leader?.address ?? "")) this.#lastMembersWithLeader = addresses;
      this.nodes.setAddresses([...this.#seedAddresses, ...addresses, ...this.#lastMembersWithLeader]);
    }
    this.nodes.resolveNames(STATUS_TTL_MS);
  }

  /** Returns false if the leader is unknown, or is not one of the endpoints. */
  #probeLeader(): boolean {
    for (const node of this.nodes.nodesAt(this.#leaderAddress)) void this.#probe(node);
    return this.nodes.addresses.includes(this.#leaderAddress ?? "");
  }

  #switchTo(node: Node): void {
    const previous = this.current;
    if (node === previous) return;
    this.current = node;
    this.owner.onSwitch(node, !previous);
    previous?.closeSockets();
    this.changed.notify();
  }
}
