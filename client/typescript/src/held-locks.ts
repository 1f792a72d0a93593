// Tracks the validity of granted locks in the application's thread. Every API that reports a loss
// reads this state, so they always agree.

import timers from "node:timers";
import type { GrantHolder, WorkerChannel } from "./channel.js";
import { type Countdown, estimateTimeLeft, startCountdown, timeLeft } from "./clock.js";
import { LockLostError } from "./errors.js";
import type { AcquireResult, GrantState } from "./protocol.js";

const { setTimeout, clearTimeout } = timers; // before a test replaces them
const MAX_SLEEP_MS = 30_000;

/** One lock call that relies on the locks. */
export interface HeldLocksUser {
  readonly isOpenBlock: boolean;
  onLoss(loss: LockLostError): void;
  /** `mustGiveUp` is set if only an open block can keep the locks any longer. */
  onMarginEnd(mustGiveUp: boolean): void;
}

/** Records metrics. Each method is called at most once. */
export interface HeldLocksObserver {
  /** Not called for a close. */
  onLoss(): void;
  onRelease(): void;
}

/** The locks of one server request. Reentrant calls share them, and the last one releases them. */
export class HeldLocks implements GrantHolder {
  readonly paths: string[];
  readonly users = new Set<HeldLocksUser>();
  readonly stopped: Promise<void>;
  #resolveStopped!: () => void;
  /** Once set, it is never cleared. */
  #loss?: { error: LockLostError; margin: Countdown };
  /** Never grows after a loss, even if the session recovers. */
  #remainingMs = Infinity;
  #timer?: NodeJS.Timeout;
  /** Starts when the client is closed, which may be long after a loss. */
  #closeMargin?: Countdown;
  #hasWarnedOfKeptLock = false;

  constructor(
    readonly channel: WorkerChannel,
    readonly id: number,
    readonly granted: AcquireResult,
    readonly observer?: HeldLocksObserver,
  ) {
    this.paths = granted.grants.map(({ path }) => path);
    this.stopped = new Promise((resolve) => (this.#resolveStopped = resolve));
    channel.holders.set(id, this);
    this.#scheduleCheck(this.#validMs(estimateTimeLeft) - granted.marginMs);
  }

  hasOpenBlock = () => [...this.users].some((user) => user.isOpenBlock);

  /** Returns the whole stop margin until there is a loss. */
  marginLeftMs = () => Math.min(this.granted.marginMs, timeLeft(this.#loss?.margin));

  /**
   * The server applies no lock delay after a release, so the client waits it out before it releases a grant that may
   * be in use. A revocation skips it.
   */
  pendingLockDelayMs(): number {
    const { state, lockDelayMs } = this.granted;
    return state.isRevoked || !this.#mayHoldLocks() ? 0 : lockDelayMs;
  }

  /** Returns the rest of a margin that is extended by the lock delay. */
  delayedMarginLeftMs(margin = this.#loss?.margin): number {
    return timeLeft(margin && { ...margin, durationMs: margin.durationMs + this.pendingLockDelayMs() });
  }

  update(state: GrantState): void {
    Object.assign(this.granted.state, state);
    this.#scheduleCheck(0);
  }

  /** Reads the clocks, and returns the loss if the work must stop. */
  lossError(): LockLostError | undefined {
    this.channel.drainMessages();
    const { state, marginMs } = this.granted;
    const validMs = this.#validMs(); // read first, because the hold limit may pass between two clock reads
    if (state.stopCause) this.markLost(...state.stopCause);
    else if (timeLeft(state.hold) <= marginMs) this.markLost("its hold limit was reached", "hold_expired");
    else if (validMs <= marginMs) this.markLost("it could not be extended in time", "not_extended");
    return this.#loss?.error;
  }

  remainingMs(): number {
    if (!this.lossError()) return this.#validMs();
    this.#remainingMs = Math.min(this.#remainingMs, this.#validMs(), timeLeft(this.#loss?.margin));
    return this.#remainingMs;
  }

  markLost(detail: string, reason: string): void {
    if (this.#loss) return;
    const error = this.newLostError(detail, reason);
    void error.stack; // until it is formatted, the stack keeps the grant that was being checked from being collected
    this.#loss = { error, margin: startCountdown(this.granted.marginMs) };
    this.#scheduleCheck(this.granted.marginMs);
    for (const user of this.users) user.onLoss(error);
    if (reason === "closed") return;
    this.observer?.onLoss();
    this.channel.warn(error.message);
  }

  markClosed(detail: string): void {
    this.#closeMargin ??= startCountdown(this.granted.marginMs);
    this.markLost(detail, "closed");
    this.#scheduleCheck(0);
  }

  /** Removes a user. Returns an error if the server's response shows that the lock had been lost. */
  async removeUser(user: HeldLocksUser): Promise<LockLostError | undefined> {
    this.users.delete(user);
    if (this.users.size) return;
    clearTimeout(this.#timer);
    this.#resolveStopped();
    this.observer?.onRelease();
    const outcome = await this.channel.release(this.id);
    if (outcome === "late" && !this.#loss) this.channel.warn(`${this.paths[0]} remains held until a node responds or its TTL expires`);
    if (outcome !== "broken" || this.#loss) return;
    const loss = this.newLostError("it was force-released", "broken");
    this.observer?.onLoss();
    user.onLoss(loss);
    return loss;
  }

  newLostError(detail: string, reason: string): LockLostError {
    return new LockLostError(`lock ${this.paths[0]} is no longer safe to use: ${detail}`, reason);
  }

  #validMs(readClocks = timeLeft): number {
    const { ended, lease, hold } = this.granted.state;
    const validity = lease ?? this.channel.sessionValidities.get(this.granted.session);
    return ended || !validity ? 0 : Math.min(readClocks(validity), readClocks(hold));
  }

  /** `ended` is set as soon as any of the grants ends. */
  #mayHoldLocks(): boolean {
    const { ended, lease } = this.granted.state;
    return !ended || (this.paths.length > 1 && (lease ? timeLeft(lease) > 0 : this.channel.sessionValidities.has(this.granted.session)));
  }

  #scheduleCheck(ms: number): void {
    clearTimeout(this.#timer);
    if (!this.channel.holders.has(this.id)) return;
    this.#timer = setTimeout(() => this.#checkValidity(), Math.min(Math.max(Math.floor(ms), 0), MAX_SLEEP_MS)).unref();
  }

  #checkValidity(): void {
    if (!this.lossError()) return this.#scheduleCheck(this.#validMs() - this.granted.marginMs);
    if (this.marginLeftMs()) return this.#scheduleCheck(this.marginLeftMs());
    const delayLeftMs = this.delayedMarginLeftMs();
    const closeLeftMs = this.#closeMargin ? this.delayedMarginLeftMs(this.#closeMargin) : Infinity;
    for (const user of this.users) user.onMarginEnd(!closeLeftMs || !this.#mayHoldLocks());
    if (this.users.size && !delayLeftMs && this.#mayHoldLocks() && !this.#hasWarnedOfKeptLock) {
      this.#hasWarnedOfKeptLock = true;
      const cause = this.hasOpenBlock() ? "its callback or block has not finished" : "its grant has not been released";
      this.channel.log("warn", `lock ${this.paths.join(", ")} was lost, but is still held because ${cause}`);
    }
    const hasBareGrant = [...this.users].some((user) => !user.isOpenBlock);
    const closeWaitMs = timeLeft(this.#closeMargin); // `close` does not wait for the lock delay
    if (this.#closeMargin && !(hasBareGrant && closeWaitMs)) this.#resolveStopped();
    const nextCheckMs = Math.min(delayLeftMs || Infinity, hasBareGrant ? closeWaitMs || closeLeftMs : Infinity);
    if (nextCheckMs < Infinity) this.#scheduleCheck(nextCheckMs);
  }
}
