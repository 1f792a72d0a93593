// Sends requests to one cluster, and retries them across failovers.

import { setTimeout as sleep } from "node:timers/promises";
import { now } from "../clock.js";
import { ConfigError, DeniedError, type LockstepError, RejectedError, UnavailableError } from "../errors.js";
import type { ClientFrame, NodeFrame, Routes, Welcome } from "../messages.js";
import type { Config, Logger } from "../types.js";
import { markOutcomeUnknown } from "../unknown-outcome.js";
import { CircuitBreaker } from "./breaker.js";
import { errorFromProblem, errorFromResponse, reasonOf } from "./frames.js";
import { NodeSelector, PROBE_HEDGE_DELAY_MS, type SelectorOwner } from "./node-selector.js";
import type { Node } from "./nodes.js";
import type { RequestSocket } from "./request-socket.js";
import { Semaphore } from "./sync.js";

/** A node stops reading from a stream that has 256 pending reads, which would delay releases. */
const MAX_REQUESTS_PER_KIND = 128;
/** The limit after a node was busy, because each rejected request pauses the whole stream. Other outcomes raise it by one. */
const MIN_REQUESTS_PER_KIND = 2;
const MAX_LONG_POLLS = 128;
const RENEWAL_REOPEN_INTERVAL_MS = 1000; // after a failed attempt; shared by all leases, to prevent a reconnect storm
const MIN_SOCKET_AGE_MS = 1000; // limits reconnects during an election

export type WantedCheck = () => boolean;

/** Receives notifications from the links in a federation. */
export interface LinkListener {
  /** Called when a node reports its status. */
  refreshIfStale(link: ClusterLink): void;
  /** Called repeatedly while the cluster is unavailable. */
  refreshFromOthers(link: ClusterLink): void;
}

export class ClusterLink implements SelectorOwner {
  cluster: string;
  federated = false;
  removed = false;
  /** When the cluster last queued or decided a request of this client. */
  progressAt = -Infinity;
  /** Called when the cluster serves a request, and while the circuit breaker is open. */
  onAvailability?: (isAvailable: boolean) => void;
  readonly breaker = new CircuitBreaker(() => this.#probeCluster());
  readonly #selector: NodeSelector;
  /** Each kind of request has its own slots, so a backlog of reads cannot starve a lease renewal. */
  readonly #slotsByKind = new Map<string, Semaphore>();
  #longPollCount = 0;
  #renewalReopenAt = -Infinity;
  #interruptCount = 0;

  constructor(
    readonly config: Config,
    readonly log: (level: keyof Logger, message: string) => void,
    readonly listener: LinkListener,
  ) {
    this.cluster = config.cluster;
    this.#selector = new NodeSelector(config, this);
  }

  /** Until this is true, the link has sent only status requests. */
  get hasConnected(): boolean {
    return !!this.#selector.current;
  }

  get isClosed(): boolean {
    return this.#selector.isClosed;
  }

  unavailableError(): UnavailableError {
    const none = this.federated ? `no node of cluster ${this.cluster}` : "no node";
    const failures = this.#selector.nodes.describeFailures() || "request timed out";
    return new UnavailableError(`${none} is available; run \`lockstep status\`: ${failures}`);
  }

  /** Updates the cluster's name and addresses from the routing table. */
  applyRouteEntry(cluster: string, addresses: string[]): void {
    this.cluster = cluster;
    this.federated = true;
    this.#selector.addAddresses(addresses);
  }

  /** Aborts requests to an unresponsive cluster so that their callers recheck the routes. */
  interruptIfStalled(): void {
    if (!this.breaker.isStalled) return;
    this.#interruptCount++;
    this.#selector.closeSockets();
  }

  close(): void {
    this.#selector.isClosed = true;
    this.#selector.closeSockets();
  }

  /** Keeps checking that the node responds, until the result is disposed. A wait for events cannot tell by itself. */
  monitorNode(): Disposable {
    this.#selector.listenerCount++;
    return { [Symbol.dispose]: () => void this.#selector.listenerCount-- };
  }

  /** Call it often while a lease is held. A node reports an outdated member list by closing its sockets. */
  keepRenewalSocketOpen(): void {
    const node = this.#selector.current;
    if (!node || this.isClosed || (node.sockets.renewals && !node.sockets.renewals.error)) return;
    if (!node.sockets.renewals?.welcome && now() < this.#renewalReopenAt) return;
    this.#renewalReopenAt = now() + RENEWAL_REOPEN_INTERVAL_MS;
    node.renewalSocket();
    void this.#selector.searchForLeader(); // fetches the members
  }

  /** Returns the current node. If there is none yet, it waits for one round of probes. */
  async chooseNode(): Promise<Node> {
    const selector = this.#selector;
    const interruptions = this.#interruptCount;
    selector.searchIfStale();
    while (!selector.current && selector.isConnecting && interruptions === this.#interruptCount) {
      await selector.changed.wait(PROBE_HEDGE_DELAY_MS);
    }
    if (selector.isClosed) throw this.unavailableError();
    if (selector.current) return selector.current;
    this.breaker.recordStall();
    throw this.#classifyFailures();
  }

  /** Retries a request until it succeeds or is rejected. Throws UnavailableError if the caller gives up. */
  async call(frame: ClientFrame, isWanted: WantedCheck): Promise<NodeFrame> {
    const kind = kindOf(frame);
    const slots = this.#slotsByKind.getOrInsertComputed(kind, () => new Semaphore(MAX_REQUESTS_PER_KIND));
    let mayHaveExecuted = false;
    for (let tries = 1; isWanted() && !this.isClosed; tries++) {
      await slots.acquire();
      let isBusy = false;
      try {
        const node = isWanted() && (await this.chooseNode());
        if (!node || !isWanted()) break;
        return await this.callOnce(kind === "renewal" ? node.renewalSocket() : node.openSocket(), frame);
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw mayHaveExecuted ? markOutcomeUnknown(error) : error;
        mayHaveExecuted ||= error.reason === "unknown_outcome" && isWrite(frame);
        isBusy = error.reason === "busy";
        if (isBusy) slots.size = MIN_REQUESTS_PER_KIND;
        if (isBusy) await sleep(backOffMs(tries + 2)); // keeps the slot, so that the next request does not replace it
      } finally {
        if (!isBusy) slots.size = Math.min(slots.size + 1, MAX_REQUESTS_PER_KIND);
        slots.release();
      }
      if (!isBusy) await this.backOff(tries);
    }
    throw this.unavailableError();
  }

  async callOnce(socket: RequestSocket, frame: ClientFrame): Promise<NodeFrame> {
    const outcome = await socket.call(frame);
    const response = this.recordOutcome(socket, outcome);
    const isUnknown = outcome instanceof Error ? !!socket.welcome : outcome.problem?.code === "CODE_UNKNOWN_OUTCOME";
    if (isUnknown && isWrite(frame)) throw new UnavailableError(this.unavailableError().message, "unknown_outcome");
    if (response instanceof Error) throw response;
    if (response.rejection) throw errorFromResponse(response, frame);
    return response;
  }

  /** Sends a cheap request that needs a quorum, once. */
  async sendProbe(): Promise<void> {
    await this.callOnce((await this.chooseNode()).openSocket(), { listMembers: {} });
  }

  /** Returns early if the link switches to another node. */
  backOff(tries: number): Promise<void> {
    return this.#selector.changed.wait(backOffMs(tries));
  }

  /** Tries a stale read of the routing table on each node in turn until it succeeds. */
  async readRoutes(): Promise<Routes> {
    for (const node of new Set([await this.chooseNode(), ...this.#selector.nodes.all])) {
      if (this.isClosed) break;
      const outcome = await node.openSocket().call({ getRoutes: { consistency: { maxStalenessNs: -1 } } });
      if (outcome instanceof Error) this.recordFailure(node, outcome);
      else if (outcome.routes) return outcome.routes;
    }
    throw this.unavailableError();
  }

  /** Sends a long poll. Returns false after a failure, or if too many are open. */
  async longPoll(frame: ClientFrame): Promise<boolean> {
    const node = this.#selector.current;
    if (!node || this.isClosed || this.#longPollCount >= MAX_LONG_POLLS) return false;
    using _ = this.monitorNode();
    this.#longPollCount++;
    const outcome = await node.openSocket().call(frame);
    this.#longPollCount--;
    return !(outcome instanceof Error) && !!outcome.done;
  }

  /** Updates the node's health. It returns the response, which may be a rejection, or the error for the caller. */
  recordOutcome(socket: RequestSocket, outcome: NodeFrame | Error): NodeFrame | LockstepError {
    const node = socket.target as Node;
    if (outcome instanceof Error) return this.recordFailure(node, outcome);
    if (!outcome.problem) {
      node.failure = undefined;
      this.breaker.recordSuccess();
      this.onAvailability?.(true);
      return outcome;
    }
    const problem = errorFromProblem(outcome.problem);
    if (problem instanceof RejectedError || problem.reason === "not_bound") return problem;
    const error = this.recordFailure(node, problem);
    if (problem.reason === "busy") return problem;
    if (socket.ageMs >= MIN_SOCKET_AGE_MS) socket.close(problem); // behind a balancer, a new connection may reach another node
    return error;
  }

  /** Starts a failover if the current node has failed, and returns the error for the caller. */
  recordFailure(node: Node, error: Error): LockstepError {
    if (error instanceof RejectedError) return error;
    if (node !== this.#selector.current || this.isClosed) return this.unavailableError();
    node.failure = error;
    // Don't fail over on quota errors, since probing other nodes would consume more quota.
    if (node.isDown) {
      this.breaker.recordStall();
      void this.#selector.searchForLeader();
    }
    return this.#classifyFailures();
  }

  checkCluster({ cluster = "", federation }: Welcome): void {
    if (this.cluster && this.cluster !== cluster) throw new ConfigError(`node belongs to cluster ${cluster}, expected ${this.cluster}`);
    if (!federation) return;
    this.cluster = cluster; // if the endpoints span clusters, use the first to respond
    this.federated = true;
  }

  onStatus(): void {
    if (this.federated) this.listener.refreshIfStale(this);
  }

  onStall(ms: number): void {
    this.breaker.recordStall(ms);
  }

  onSwitch(node: Node, isFirst: boolean): void {
    this.log(isFirst ? "debug" : "info", `using the node at ${node.address}`);
  }

  /** Returns whether the cluster is available. Authentication and quota errors are not treated as outages. */
  async #probeCluster(): Promise<boolean> {
    if (this.isClosed || this.removed) return true; // stop probing
    if (this.federated || !this.#selector.epoch) this.listener.refreshFromOthers(this);
    if (this.breaker.isOpen) this.onAvailability?.(false);
    try {
      await this.sendProbe();
      return true;
    } catch (error) {
      return !(error instanceof UnavailableError) || reasonOf(this.#selector.current?.failure) === "busy";
    }
  }

  /** Distinguishes credential errors, which are not retryable, from outages. */
  #classifyFailures(): LockstepError {
    const { nodes, current } = this.#selector;
    const denied = nodes.all.map(({ failure }) => failure).find((failure) => failure instanceof DeniedError);
    if (denied && !current) return denied;
    if (!this.config.endpoints.length) return this.unavailableError(); // addresses from the routing table may be stale
    return nodes.findConfigError(this.hasConnected) ?? this.unavailableError();
  }
}

export const backOffMs = (tries: number) => Math.min(10 * tries * tries, 300) * (0.5 + Math.random() / 2);

/** Reports whether the outcome of a sessionless request matters to its caller. */
function isWrite({ acquireLease, extendLease, takePermits, resetLimiter, startRun, finishRun, deleteRun }: ClientFrame): boolean {
  return !!(acquireLease || extendLease || (takePermits && !takePermits.peek) || resetLimiter || startRun || finishRun || deleteRun);
}

function kindOf(frame: ClientFrame): string {
  if (frame.extendLease?.token) return "renewal";
  return frame.getLock || frame.explain || frame.getRun || frame.listRuns || frame.listLocks ? "read" : Object.keys(frame)[0]!;
}
