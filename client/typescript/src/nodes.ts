// Chooses a node for each request, and repeats the request at another one.

import { setTimeout as sleep } from "node:timers/promises";
import type { SecureContext } from "node:tls";
import { stopwatch } from "./clock.js";
import type { Config } from "./config.js";
import { ConfigError, RefusedError, UnavailableError } from "./errors.js";
import { Connections, loadTLS, Silence } from "./http.js";

export const RPC_TIMEOUT_MS = 3000;
// A frozen node is as silent as a long queue. So the client probes each node at which requests wait. It notices the silence within 4 s,
// and the service keeps their places for 6 s or more.
const PROBE_EVERY_MS = 1000;
const REPEAT_WITHIN_MS = 30_000; // a single connection can die silently, too
const MAX_CONNECTING = 8; // hundreds of handshakes at once would all be late
const STATUS_TIMEOUT_MS = 2000;
const STATUS_LASTS_MS = 5000;
const AVOID_SILENT_MS = 60_000;

interface Node {
  address: string;
  connections: Connections;
  failedAt: number;
  avoidUntil: number;
  statusUntil: number;
  probing?: boolean;
}

interface Status {
  cluster?: string;
  term?: string;
  serving?: boolean;
  leader?: { address?: string };
  members?: { address: string }[];
}

interface Call {
  method: string;
  request: () => object;
  /** The time for one attempt. */
  rpcTimeoutMs: number;
  /** The time for all attempts. */
  limitMs?: number;
  waits?: boolean;
  signal?: AbortSignal;
}

export interface Answered<T> {
  answer: T;
  /** Tells the time since the request was sent. */
  elapsedMs: () => number;
}

const now = () => performance.now();
const isBusy = (error: unknown) => error instanceof UnavailableError && error.reason === "busy";
const upTo = (ms: number) => (ms * (1 + Math.random())) / 2;

export class Nodes {
  readonly #config: Config;
  readonly #timeoutMs: number;
  #tls: SecureContext;
  #all: Node[] = [];
  #leader?: string;
  #term = 0;
  #connecting = 0;

  constructor(config: Config, timeoutMs: number) {
    this.#config = config;
    this.#timeoutMs = timeoutMs;
    this.#tls = loadTLS(config);
    this.#know([]);
  }

  async call<T>(call: Call): Promise<Answered<T>> {
    const end = now() + (call.limitMs ?? Infinity);
    const failures = new Map<string, Error>();
    const tried = new Set<Node>();
    let [served, pause, repeats] = [now(), 50, false];
    for (let left; (left = Math.min(end, served + this.#timeoutMs) - now()) > 0; ) {
      if (call.method === "Acquire" && this.#connecting >= MAX_CONNECTING * (repeats ? 2 : 1)) {
        await sleep(upTo(100), undefined, { signal: call.signal });
        continue;
      }
      repeats = true; // from now on, it may have a place to lose
      const node = this.#best(tried);
      if (!node) {
        if ([...failures.values()].every(isMismatch)) {
          throw new ConfigError(`check the endpoints and the certificates: ${describe(failures)}`);
        }
        await sleep(Math.min(left, upTo(pause)), undefined, { signal: call.signal });
        pause = Math.min(2 * pause, call.rpcTimeoutMs / 3);
        tried.clear();
        continue;
      }
      const began = now();
      // A node without a leader is silent for 2 s. A shorter attempt would take that for a wait in the queue.
      const rpcTimeoutMs = call.waits ? Math.min(upTo(REPEAT_WITHIN_MS), end - began) : Math.min(call.rpcTimeoutMs, left);
      try {
        const answered = await this.#attempt<T>(node, call, rpcTimeoutMs);
        if (answered) return answered;
        served = now();
        tried.clear();
      } catch (error) {
        if (error instanceof RefusedError || call.signal?.aborted) throw error;
        if (call.waits && now() - began > STATUS_TIMEOUT_MS + RPC_TIMEOUT_MS) served = now(); // the time in the queue was no outage
        tried.add(node);
        failures.set(node.address, error as Error);
        this.#failed(node, error);
      }
    }
    throw new UnavailableError(`no node has served the request; see \`lockstep status\`: ${describe(failures) || "no answer in time"}`);
  }

  #best(tried: Set<Node>): Node | undefined {
    const rank = (node: Node) => (now() < node.avoidUntil ? 2 : 0) + (node.address === this.#leader ? 0 : 1);
    return this.#all.filter((node) => !tried.has(node)).sort((a, b) => rank(a) - rank(b) || a.failedAt - b.failedAt)[0];
  }

  #failed(node: Node, error: unknown): void {
    node.failedAt = now();
    if (isBusy(error)) return; // another GetStatus would use up the quota again
    node.statusUntil = 0;
    if (node.address === this.#leader) this.#leader = undefined;
    if (error instanceof Silence) node.avoidUntil = now() + AVOID_SILENT_MS;
    if (!(error instanceof UnavailableError)) node.connections.closeIdle();
  }

  /** Returns nothing if a waiting request should be repeated. */
  async #attempt<T>(node: Node, call: Call, rpcTimeoutMs: number): Promise<Answered<T> | undefined> {
    if (!node.connections.hasIdle() || now() > node.statusUntil) {
      this.#connecting++;
      try {
        await this.#learn(node, Math.min(rpcTimeoutMs, STATUS_TIMEOUT_MS), call.signal);
      } catch (error) {
        if (call.method === "Acquire" || !isBusy(error)) throw error; // a principal beyond its quota may still extend and release
      } finally {
        this.#connecting--;
      }
    }
    const [began, term, avoided] = [now(), this.#term, node.avoidUntil];
    const goOn = () => {
      void this.#probe(node);
      return now() - began < rpcTimeoutMs && node.avoidUntil <= avoided && term === this.#term;
    };
    const rpcTimeout = call.waits ? { ms: PROBE_EVERY_MS / 2, goOn } : { ms: rpcTimeoutMs };
    try {
      const elapsedMs = stopwatch();
      const answer = await node.connections.post<T>(`LeaseService/${call.method}`, call.request(), rpcTimeout, call.signal);
      node.avoidUntil = 0;
      return { answer, elapsedMs };
    } catch (error) {
      if (!(call.waits && error instanceof Silence)) throw error;
      node.statusUntil = 0;
      return undefined;
    }
  }

  async #probe(node: Node): Promise<void> {
    if (node.probing || now() < node.statusUntil - STATUS_LASTS_MS + PROBE_EVERY_MS) return;
    node.probing = true;
    await this.#learn(node, STATUS_TIMEOUT_MS).catch((error) => this.#failed(node, error));
    node.probing = false;
  }

  async #learn(node: Node, rpcTimeoutMs: number, signal?: AbortSignal): Promise<void> {
    try {
      if (!node.connections.hasIdle()) this.#tls = loadTLS(this.#config);
    } catch {
      // Somebody is renewing the files.
    }
    node.connections.use(this.#tls);
    const { status } = await node.connections.post<{ status: Status }>("ClusterService/GetStatus", {}, { ms: rpcTimeoutMs }, signal);
    if (this.#config.cluster && this.#config.cluster !== status.cluster) {
      throw new ConfigError(`the node belongs to cluster ${status.cluster}, not to ${this.#config.cluster}`);
    }
    node.statusUntil = now() + STATUS_LASTS_MS;
    this.#term = Math.max(this.#term, Number(status.term ?? 0));
    this.#leader = status.serving ? node.address : status.leader?.address;
    if (status.members?.length) this.#know(status.members.map((member) => member.address));
    for (const other of this.#all) other.connections.name.prefetch();
  }

  #know(members: string[]): void {
    this.#all = [...new Set([...this.#config.endpoints, ...members])].map((address) => {
      const known = this.#all.find((node) => node.address === address);
      return known ?? { address, connections: new Connections(address, this.#config.password), failedAt: 0, avoidUntil: 0, statusUntil: 0 };
    });
  }
}

function isMismatch(error: NodeJS.ErrnoException): boolean {
  return error instanceof ConfigError || /CERT|SIGNATURE|ALERT/.test(error.code ?? "");
}

function describe(failures: Map<string, NodeJS.ErrnoException>): string {
  return [...failures].map(([address, error]) => `${address}: ${error.message.trim() || error.code}`).join("; ");
}
