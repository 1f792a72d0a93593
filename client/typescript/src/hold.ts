// Tracks the validity of granted locks in the application's thread. Every API that reports a loss
// reads this state, so they always agree.

import timers from "node:timers";
import type { Channel, Holder } from "./channel.js";
import { left, type Span, span } from "./clock.js";
import { LockLostError } from "./errors.js";
import type { Granted, GrantState } from "./protocol.js";

const { setTimeout, clearTimeout } = timers; // before a test replaces them
const MAX_SLEEP_MS = 30_000;

/** One lock call that relies on a hold. */
export interface User {
  readonly isOpenBlock: boolean;
  lose(loss: LockLostError): void;
  endMargin(): void;
}

/** The locks of one server request. Reentrant calls share a hold, and the last one releases it. */
export class Hold implements Holder {
  readonly paths: string[];
  readonly users = new Set<User>();
  readonly stopped: Promise<void>;
  #stop!: () => void;
  /** Once set, it is never cleared. */
  #loss?: { error: LockLostError; margin: Span };
  /** Never grows after a loss, even if the session recovers. */
  #remainingMs = Infinity;
  #timer?: NodeJS.Timeout;

  constructor(
    readonly channel: Channel,
    readonly id: number,
    readonly granted: Granted,
  ) {
    this.paths = [...granted.fences.keys()];
    this.stopped = new Promise((resolve) => (this.#stop = resolve));
    channel.holders.set(id, this);
    this.#checkIn(this.#validMs() - granted.marginMs);
  }

  hasOpenBlock = () => [...this.users].some((user) => user.isOpenBlock);

  /** Returns the whole stop margin until there is a loss. */
  marginLeftMs = () => Math.min(this.granted.marginMs, left(this.#loss?.margin));

  update(state: GrantState): void {
    Object.assign(this.granted.state, state);
    this.#checkIn(0);
  }

  /** Reads the clocks, and returns the loss if the work must stop. */
  loss(): LockLostError | undefined {
    this.channel.drain();
    const { state, marginMs } = this.granted;
    const validMs = this.#validMs(); // read first, because the hold limit may pass between two clock reads
    if (state.mustStop) this.lose(...state.mustStop);
    else if (left(state.hold) <= marginMs) this.lose("its hold limit was reached", "hold_expired");
    else if (validMs <= marginMs) this.lose("it could not be extended in time", "not_extended");
    return this.#loss?.error;
  }

  remainingMs(): number {
    if (!this.loss()) return this.#validMs();
    this.#remainingMs = Math.min(this.#remainingMs, this.#validMs(), left(this.#loss?.margin));
    return this.#remainingMs;
  }

  lose(why: string, reason: string): void {
    if (this.#loss) return;
    const error = this.error(why, reason);
    this.#loss = { error, margin: span(this.granted.marginMs) };
    this.#checkIn(this.granted.marginMs);
    for (const user of this.users) user.lose(error);
    if (reason !== "closed") this.channel.warn(error.message);
  }

  /** Removes a user. Returns an error if the server's response shows that the lock had been lost. */
  async leave(user: User): Promise<LockLostError | undefined> {
    this.users.delete(user);
    if (this.users.size) return;
    clearTimeout(this.#timer);
    this.#stop();
    const outcome = await this.channel.release(this.id);
    if (outcome === "late" && !this.#loss) this.channel.warn(`${this.paths[0]} remains held until a node responds or its TTL expires`);
    if (outcome !== "broken" || this.#loss) return;
    const loss = this.error("it was force-released", "broken");
    user.lose(loss);
    return loss;
  }

  error(why: string, reason: string): LockLostError {
    return new LockLostError(`lock ${this.paths[0]} is no longer safe to use: ${why}`, reason);
  }

  #validMs(): number {
    const { ended, lease, hold, revocation } = this.granted.state;
    const validity = lease ?? this.channel.validities.get(this.granted.session);
    return ended || !validity ? 0 : Math.min(left(validity), left(hold), left(revocation));
  }

  #checkIn(ms: number): void {
    clearTimeout(this.#timer);
    if (!this.channel.holders.has(this.id)) return;
    this.#timer = setTimeout(() => this.#check(), Math.min(Math.max(ms, 0), MAX_SLEEP_MS)).unref();
  }

  #check(): void {
    if (!this.loss()) return this.#checkIn(this.#validMs() - this.granted.marginMs);
    if (this.marginLeftMs()) return this.#checkIn(this.marginLeftMs());
    for (const user of this.users) user.endMargin();
    this.#stop();
  }
}
