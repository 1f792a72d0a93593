// One watch for all of a client's participants that are entering the same barrier. With a watch each, n participants
// would handle n² events.

import { ClosedError } from "./errors.js";
import type { LockEvent } from "./types.js";

/** One opening of a barrier. */
export interface Round {
  /** The holders at the opening. It is undefined if the watch missed events that may have opened the barrier. */
  readonly tokens?: ReadonlySet<bigint>;
  /** Settles once no earlier participant is watching the departures. */
  watcherTurn?: Promise<unknown>;
  haveAllLeft?: boolean;
}

type StartWatch = (signal: AbortSignal) => AsyncIterable<LockEvent>;

/** A watch only ends by itself when its client is closed. */
export const newClosedError = () => new ClosedError("the client is closed", "closed");

/** Tracks the round of every holder, because a participant may only learn its token after the barrier has opened. */
export class Arrivals implements Disposable {
  readonly tokens = new Set<bigint>();
  readonly roundsByToken = new Map<bigint, Round>();
  isListed = false;
  /** The holders that have no round yet. */
  readonly #waiting = new Set<bigint>();
  readonly #checks = new Set<() => void>();
  readonly #checksByToken = new Map<bigint, () => void>();
  readonly #stop = new AbortController();
  #refCount = 0;
  #hasGap = false;
  #error?: unknown;

  private constructor(
    readonly shared: Map<string, Arrivals>,
    readonly key: string,
    readonly count: number,
  ) {}

  /** Returns the running watch in `shared`, or starts one. The caller must dispose of it. */
  static retain(shared: Map<string, Arrivals>, path: string, count: number, startWatch: StartWatch): Arrivals {
    const key = `${count} ${path}`;
    let arrivals = shared.get(key);
    if (!arrivals) {
      arrivals = new Arrivals(shared, key, count);
      shared.set(key, arrivals);
      void arrivals.#run(startWatch);
    }
    arrivals.#refCount++;
    return arrivals;
  }

  [Symbol.dispose](): void {
    this.#refCount--;
    if (this.#refCount) return;
    this.unshare();
    this.#stop.abort();
  }

  /** Makes later participants start a new watch. */
  unshare(): void {
    if (this.shared.get(this.key) === this) this.shared.delete(this.key);
  }

  /** Waits for a condition, which is checked after each listing and opening, and when `token` arrives. */
  async waitUntil(isReady: () => boolean, signal: AbortSignal, token = 0n): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const check = () => {
      if (signal.aborted) reject(signal.reason);
      else if (isReady()) resolve();
      else if (this.#error) reject(this.#error);
    };
    signal.addEventListener("abort", check);
    this.#checks.add(check);
    this.#checksByToken.set(token, check);
    try {
      check();
      await promise;
    } finally {
      signal.removeEventListener("abort", check);
      this.#checks.delete(check);
      this.#checksByToken.delete(token);
    }
  }

  async #run(startWatch: StartWatch): Promise<void> {
    try {
      for await (const event of startWatch(this.#stop.signal)) this.#apply(event);
      this.#error = newClosedError();
    } catch (error) {
      this.#error = error;
    }
    this.unshare();
    this.#runChecks();
  }

  #apply({ kind, token, holderTokens = [] }: LockEvent): void {
    if (kind === "reset") {
      this.#hasGap ||= this.isListed;
      this.isListed = false;
      this.tokens.clear();
      this.#waiting.clear();
    }
    if (kind === "grant_ended") for (const tracked of [this.tokens, this.#waiting, this.roundsByToken]) tracked.delete(token);
    for (const added of kind === "granted" ? [token] : holderTokens) {
      this.tokens.add(added);
      if (!this.roundsByToken.has(added)) this.#waiting.add(added);
    }
    if (kind === "current") {
      this.isListed = true;
      for (const known of this.roundsByToken.keys()) if (!this.tokens.has(known)) this.roundsByToken.delete(known);
      if (this.#hasGap) this.#startRound({});
      else this.#runChecks();
    }
    if (this.isListed && this.#waiting.size && this.tokens.size >= this.count) this.#startRound({ tokens: new Set(this.tokens) });
    else if (kind === "granted") this.#checksByToken.get(token)?.();
  }

  #startRound(round: Round): void {
    for (const token of this.#waiting) this.roundsByToken.set(token, round);
    this.#waiting.clear();
    this.#runChecks();
  }

  #runChecks(): void {
    for (const check of this.#checks) check();
  }
}
