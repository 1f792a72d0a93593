// Call ordering, deadlines and cleanup shared by locks, leases, adoptions and rate limits.

import { left, now } from "../clock.js";
import { LockstepError, NotAcquiredError, UnavailableError } from "../errors.js";
import type { Settings, Terms } from "../protocol.js";
import { Holding } from "./holding.js";
import type { Link } from "./link.js";
import { type Router, Target } from "./router.js";
import { byBytes } from "./routes.js";
import { type Session, TIMED_OUT } from "./session.js";
import { type Semaphore, Signal } from "./signal.js";

const RESPONSE_MS = 1000; // how long a healthy cluster may need to respond
const MIN_DEADLINE_MS = 3000; // long enough for a non-blocking request to survive an election
const MAX_SLEEP_MS = 3000;
const PAUSE_MS = 1000;

let calls = 0;

/** The claims for one path that the server has not queued yet, in call order. `exclusive` omits the shared ones. */
type SendQueue = Record<"all" | "exclusive", Claim[]>;

/** State shared by all of a client's claims. */
export interface Context {
  readonly settings: Settings;
  readonly router: Router;
  readonly sendQueues: Map<string, SendQueue>;
  /** Limits how many waits poll the same rate limiters. */
  readonly pollers: Map<string, { polling: Semaphore; calls: number }>;
  session(link: Link): Session;
  mayExplain(): boolean;
}

/** Tracks an application call from request to release. It may span several server requests. */
export abstract class Claim {
  readonly began = now();
  readonly changed = new Signal();
  readonly target: Target;
  /** The current server request. */
  holding: Holding;
  session?: Session;
  granted = false;
  protected attemptBegan = this.began;
  readonly #callNumber = ++calls;
  #isInSendQueues = false;
  #ended?: Promise<boolean>;
  #timer?: NodeJS.Timeout;

  constructor(
    readonly context: Context,
    readonly terms: Terms,
    private queueKeys = terms.paths,
  ) {
    this.holding = new Holding(terms, this.changed);
    this.target = new Target(context.router, [...terms.paths].sort(byBytes)[0]!);
  }

  /** Waits until the locks are granted or the request is withdrawn. */
  protected abstract obtain(): Promise<void>;

  /** Releases or withdraws the current request. It returns false if the server had already ended a grant. */
  protected abstract free(): Promise<boolean>;

  readonly wanted = () => !this.#ended;

  /** Acquires the locks, throwing on failure or timeout. The caller must call `end` either way. */
  async begin(): Promise<void> {
    this.updateSendQueues();
    try {
      this.#checkBreaker();
      await Promise.race([this.obtain(), this.#failAtDeadline()]);
      if (!this.wanted()) throw new LockstepError("the request was withdrawn");
      this.granted = true;
      this.target.rejection = undefined;
    } catch (error) {
      if (!(error instanceof LockstepError)) throw error;
      throw new (error.constructor as typeof LockstepError)(`${this.terms.paths[0]}: ${error.message}`, error.reason);
    } finally {
      clearTimeout(this.#timer);
      this.leaveSendQueues();
    }
  }

  /** Releases the locks, or withdraws the request. It returns false if a lock was removed before it expired. */
  end(): Promise<boolean> {
    this.#ended ??= this.free().then((intact) => intact || !this.validMs());
    this.changed.notify();
    return this.#ended;
  }

  validMs(): number {
    const { lease, hold } = this.holding.state;
    return Math.min(left(this.session?.validity ?? lease), left(hold));
  }

  /** The remaining wait time, which may be negative. */
  protected waitLeftMs(): number {
    return this.began + this.terms.waitMs - now();
  }

  /** Returns the earliest claim that must reach the server first, or this one if it is its turn. */
  protected head(): Claim {
    const firsts = this.queueKeys.map((key) => this.context.sendQueues.get(key)?.[this.#isShared() ? "exclusive" : "all"][0]);
    return firsts.find((first) => first && first.#callNumber < this.#callNumber) ?? this;
  }

  /** Holds back later calls for the same paths, unless the server has queued the current request. */
  protected updateSendQueues(isUnqueued = !this.holding.queued || !!this.holding.state.ended): void {
    if (isUnqueued === this.#isInSendQueues) return;
    this.#isInSendQueues = isUnqueued;
    const { sendQueues } = this.context;
    for (const key of this.queueKeys) {
      const queue = sendQueues.get(key) ?? { all: [], exclusive: [] };
      if (isUnqueued) this.#insertInto(queue);
      else this.#removeFrom(queue);
      if (queue.all.length) sendQueues.set(key, queue);
      else sendQueues.delete(key);
    }
  }

  protected leaveSendQueues(): void {
    this.updateSendQueues(false /* isUnqueued */);
    this.queueKeys = [];
  }

  #isShared(): boolean {
    return this.terms.mode.mode === "MODE_SHARED";
  }

  #insertInto({ all, exclusive }: SendQueue): void {
    for (const claims of this.#isShared() ? [all] : [all, exclusive]) {
      let i = claims.length;
      while (i && claims[i - 1]!.#callNumber > this.#callNumber) i--; // a request that starts over keeps its position
      claims.splice(i, 0, this);
    }
  }

  #removeFrom({ all, exclusive }: SendQueue): void {
    const [index, wasFirstExclusive] = [all.indexOf(this), exclusive[0] === this];
    for (const claims of this.#isShared() ? [all] : [all, exclusive]) claims.splice(claims.indexOf(this), 1);
    all[0]?.changed.notify();
    for (let i = index; wasFirstExclusive && all[i] !== exclusive[0]; i++) all[i]!.changed.notify();
  }

  #checkBreaker(): void {
    const { circuitBreaker, timeoutMs } = this.context.settings;
    const { link } = this.target;
    if (!circuitBreaker || !link.breaker.isOpen || this.terms.waitMs >= timeoutMs) return;
    throw new UnavailableError(`cluster unavailable (circuit breaker is open): ${link.unavailable().message}`, "circuit_open");
  }

  /** The cluster that this claim is waiting on. */
  #awaited(): Target {
    return this.holding.queued ? this.target : this.head().target;
  }

  /** Returns the last time the cluster made progress on this client's requests. */
  #progressAt(): number {
    return Math.max(this.attemptBegan, this.holding.queued && this.session ? this.session.heardAt : this.#awaited().link.decidedAt);
  }

  /** The server enforces the wait limit. This deadline is a fallback in case it does not respond. */
  #deadline(): number {
    const { timeoutMs } = this.context.settings;
    const { link, rejection } = this.#awaited();
    let limit = this.began + Math.max(this.terms.waitMs + RESPONSE_MS, MIN_DEADLINE_MS);
    // The request may be behind thousands of others in this process.
    if (!this.holding.queued && !rejection) limit = Math.max(limit, Math.min(link.decidedAt + RESPONSE_MS, limit + timeoutMs));
    return this.terms.campaign ? limit : Math.min(limit, this.#progressAt() + timeoutMs);
  }

  #deadlineError(): Error {
    // Elections and moves count as waiting, although the server does not count them.
    if (this.holding.queued && now() - this.#progressAt() < RESPONSE_MS) return TIMED_OUT;
    const error = this.#awaited().unavailable();
    return error.reason === "moving" && this.terms.waitMs ? new NotAcquiredError(error.message, error.reason) : error;
  }

  async #failAtDeadline(): Promise<never> {
    let catchUpUntil = -Infinity;
    for (;;) {
      const ms = Math.min(Math.max(this.#deadline(), catchUpUntil) - now(), MAX_SLEEP_MS);
      if (ms <= 0) throw this.#deadlineError();
      const planned = now() + ms;
      await new Promise((resolve) => (this.#timer = setTimeout(resolve, ms + 1)));
      // After a process pause, the session first gets time to catch up.
      if (now() - planned > PAUSE_MS && now() - catchUpUntil > MAX_SLEEP_MS) catchUpUntil = now() + MAX_SLEEP_MS;
    }
  }
}
