// The life of one lease: it waits, is extended, and is released.

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { basename } from "node:path";
import { ExhaustedError, LockLostError, NotAcquiredError, RefusedError } from "./errors.js";
import type { Fence, Grant, LockOptions } from "./grant.js";
import { interrupted, onInterrupt } from "./interrupt.js";
import { type Answered, type Nodes, RPC_TIMEOUT_MS } from "./nodes.js";

/** Timers do not notice that the machine was suspended. */
const TICK_MS = 250;
/** The time for the answer to a wait that is over. */
const BEYOND_WAIT_MS = 5000;
const MIN_RELEASE_MS = 2000;

interface Leased {
  path: string;
  token: string;
  floor?: string;
  validForMs?: number;
  and?: Leased[];
}

function termsOf([path, ...more]: readonly string[], options: LockOptions) {
  const { ttlMs = 30_000, waitMs = Infinity, marginMs = ttlMs / 6, shared, permits = 1, of, value, signal } = options;
  if (!(ttlMs >= 1000 && ttlMs < Infinity && waitMs >= 0 && marginMs >= 0 && marginMs <= ttlMs / 2)) {
    throw new RangeError("ttlMs must be at least 1,000, waitMs at least 0, and marginMs between 0 and ttlMs/2");
  }
  if ((shared && of) || (permits !== 1 && !of) || permits < 1) {
    throw new RangeError("a semaphore needs `of` and at least one permit, and cannot be shared");
  }
  const mode = of ? { permits, of } : shared ? { mode: "MODE_SHARED" } : {};
  const label = options.label || `node ${[...basename(process.argv[1] ?? "")].slice(0, 32).join("")}, pid ${process.pid} on ${hostname()}`;
  const request = { path, ...mode, and: more.map((path) => ({ path, ...mode })), ttlMs: Math.round(ttlMs), value, label };
  return { request, ttlMs, waitMs, marginMs, signal, rpcTimeoutMs: Math.min(Math.max(ttlMs / 8, 250), RPC_TIMEOUT_MS) };
}

const fenceOf = ({ token, floor }: Leased): Fence => ({ token: BigInt(token), floor: BigInt(floor ?? 0) });
const isGone = (error: unknown) => error instanceof RefusedError && ["lease_ended", "lease_unknown"].includes(error.reason);

export class Lease {
  readonly #nodes: Nodes;
  readonly #terms: ReturnType<typeof termsOf>;
  readonly #stop = new AbortController();
  #secret = "";
  #last?: Answered<Leased>;
  #timer?: NodeJS.Timeout;
  #extending = false;
  #loss?: LockLostError;
  #ended?: Promise<void>;

  constructor(nodes: Nodes, paths: readonly string[], options: LockOptions) {
    this.#nodes = nodes;
    this.#terms = termsOf(paths, options);
  }

  async begin(): Promise<Grant> {
    const { signal, request } = this.#terms;
    signal?.throwIfAborted();
    const withdraw = () => this.#end();
    const forget = onInterrupt(withdraw);
    signal?.addEventListener("abort", withdraw);
    try {
      const grant = this.#grant(await this.#acquire());
      this.#watch();
      grant.check();
      return grant;
    } catch (error) {
      await this.#end();
      await interrupted;
      signal?.throwIfAborted();
      if (error instanceof RefusedError) error.message = `${request.path}: ${error.message}`;
      throw error;
    } finally {
      signal?.removeEventListener("abort", withdraw);
      forget();
    }
  }

  #grant(answer: Leased): Grant {
    const release = async () => {
      this.#readClocks();
      await this.#end();
      if (this.#loss) throw this.#loss;
    };
    return {
      path: answer.path,
      ...fenceOf(answer),
      fences: new Map([answer, ...(answer.and ?? [])].map((one) => [one.path, fenceOf(one)])),
      signal: this.#stop.signal,
      check: () => {
        this.#readClocks();
        this.#stop.signal.throwIfAborted();
      },
      remainingMs: () => (this.#ended ? 0 : this.#left()),
      release,
      [Symbol.asyncDispose]: release,
    };
  }

  async #acquire(): Promise<Leased> {
    const { waitMs } = this.#terms;
    const end = performance.now() + waitMs;
    const request = () => ({
      ...this.#terms.request,
      secret: (this.#secret ||= randomBytes(16).toString("hex")),
      waitMs: waitMs === Infinity ? -1 : waitMs && Math.max(Math.ceil(end - performance.now()), 1),
    });
    const call = { method: "Acquire", request, rpcTimeoutMs: RPC_TIMEOUT_MS, waits: waitMs > 0, signal: this.#stop.signal };
    for (;;) {
      try {
        this.#last = await this.#nodes.call<Leased>({ ...call, limitMs: end + BEYOND_WAIT_MS - performance.now() });
        while (this.#untilExtension() <= 0) await this.#extend();
        return this.#last.answer;
      } catch (error) {
        if (isGone(error) || (error instanceof NotAcquiredError && error.reason !== "revoked")) this.#secret = ""; // nothing to release
        // A lease that has ended before the program heard of it needs a new place in the queue.
        if (!isGone(error)) throw error;
      }
    }
  }

  async #extend(): Promise<void> {
    const request = () => ({ secret: this.#secret, token: this.#last?.answer.token });
    const { rpcTimeoutMs } = this.#terms;
    this.#last = await this.#nodes.call<Leased>({ method: "Extend", request, rpcTimeoutMs, signal: this.#stop.signal });
  }

  #left(): number {
    return this.#last ? Math.max((this.#last.answer.validForMs ?? 0) - this.#last.elapsedMs(), 0) : 0;
  }

  #untilExtension(): number {
    return this.#left() - (this.#terms.ttlMs * 2) / 3;
  }

  /** Never waits for a request, which may hang. */
  #watch(): void {
    this.#readClocks();
    if (this.#stop.signal.aborted) return;
    const due = this.#untilExtension();
    if (due <= 0 && !this.#extending) void this.#keepAlive();
    this.#timer = setTimeout(() => this.#watch(), Math.max(Math.min(due > 0 ? due : this.#left() - this.#terms.marginMs, TICK_MS), 1));
  }

  async #keepAlive(): Promise<void> {
    this.#extending = true;
    try {
      await this.#extend();
    } catch (error) {
      if (error instanceof RefusedError && !(error instanceof ExhaustedError)) {
        this.#last = undefined;
        this.#lose(error.message, error.reason);
      }
    }
    this.#extending = false;
  }

  #readClocks(): void {
    if (!this.#ended && this.#left() <= this.#terms.marginMs) this.#lose("it could not be extended in time", "not_extended");
  }

  #error(why: string, reason: string): LockLostError {
    return new LockLostError(`stop working under the lock ${this.#terms.request.path}: ${why}`, reason);
  }

  #lose(why: string, reason: string): void {
    this.#stop.abort((this.#loss ??= this.#error(why, reason)));
  }

  /** Releases the lease or withdraws its request. It never rejects. */
  #end(): Promise<void> {
    clearTimeout(this.#timer);
    this.#stop.abort(this.#error("it was released", "released"));
    return (this.#ended ??= this.#release(this.#secret));
  }

  async #release(secret: string): Promise<void> {
    const limitMs = Math.max(this.#left(), MIN_RELEASE_MS);
    const rpcTimeoutMs = Math.min(this.#terms.rpcTimeoutMs, limitMs / 2);
    try {
      if (secret) await this.#nodes.call({ method: "Release", request: () => ({ secret }), rpcTimeoutMs, limitMs });
    } catch (error) {
      const { message, reason } = error as RefusedError;
      if (isGone(error)) {
        if (this.#left() > 0) this.#lose(message, reason); // so it has not run out: an operator has taken it away
      } else if (this.#last && !this.#loss) {
        process.emitWarning(`${this.#terms.request.path} stays locked until its TTL expires: ${message}`, "LockstepWarning");
      }
    }
  }
}
