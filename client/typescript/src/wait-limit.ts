import timers from "node:timers";
import { now } from "./clock.js";
import { NotAcquiredError } from "./errors.js";
import { MIN_DEADLINE_MS } from "./protocol.js";

const { setTimeout, clearTimeout } = timers; // before a test replaces them
const MAX_TIMER_MS = 2 ** 31 - 1;

/** Limits a wait for watch events. A short limit still allows for reading the current state once, so 0 means "do not wait". */
export class WaitLimit implements Disposable {
  /** Aborts with a NotAcquiredError when the time is up, or with the reason of the caller's signal. */
  readonly signal: AbortSignal;
  readonly #controller = new AbortController();
  readonly #startedAt = now();
  readonly #waitMs: number;
  readonly #message: string;
  #hasReadState = false;
  #timer?: NodeJS.Timeout;

  constructor(message: string, { waitMs = Infinity, signal }: { waitMs?: number; signal?: AbortSignal }) {
    this.#message = message;
    this.#waitMs = waitMs;
    this.signal = signal ? AbortSignal.any([signal, this.#controller.signal]) : this.#controller.signal;
    this.#schedule();
  }

  get remainingMs(): number {
    return Math.max(this.#startedAt + this.#waitMs - now(), 0);
  }

  /** Records that the caller has seen the current state and has to wait. */
  markWaiting(): void {
    if (this.#hasReadState) return;
    this.#hasReadState = true;
    this.#schedule();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
  }

  #schedule(): void {
    clearTimeout(this.#timer);
    const leftMs = this.#startedAt + Math.max(this.#waitMs, this.#hasReadState ? 0 : MIN_DEADLINE_MS) - now();
    if (leftMs === Infinity) return;
    const expire = () => this.#controller.abort(new NotAcquiredError(this.#message, "timed_out"));
    this.#timer = leftMs > MAX_TIMER_MS ? setTimeout(() => this.#schedule(), MAX_TIMER_MS) : setTimeout(expire, Math.max(leftMs, 1));
  }
}
