// A circuit breaker that detects cluster outages.

const TICK_INTERVAL_MS = 250;
const PROBE_AFTER_MS = 1000;
const OPEN_AFTER_MS = 2750; // longer than an election, but shorter than the try-lock timeout

/** Opens only when both requests and health probes fail. `probe` returns whether the cluster is available. */
export class CircuitBreaker {
  /** Counted in ticks to exclude process pauses. */
  #stalledMs = 0;
  #ticker?: NodeJS.Timeout;
  #isProbing = false;

  constructor(readonly probe: () => Promise<boolean>) {}

  get isOpen(): boolean {
    return this.#stalledMs >= OPEN_AFTER_MS;
  }

  /** Whether a request has failed or stalled since the last success. */
  get isStalled(): boolean {
    return !!this.#ticker;
  }

  recordSuccess(): void {
    clearInterval(this.#ticker);
    this.#ticker = undefined;
    this.#stalledMs = 0;
  }

  /** Records that a request failed or has been pending for the given time. */
  recordStall(ms = 0): void {
    if (this.#ticker) return;
    this.#stalledMs = Math.min(ms, PROBE_AFTER_MS);
    this.#ticker = setInterval(() => void this.#tick(), TICK_INTERVAL_MS);
  }

  async #tick(): Promise<void> {
    this.#stalledMs += TICK_INTERVAL_MS;
    if (this.#stalledMs < PROBE_AFTER_MS || this.#isProbing) return;
    this.#isProbing = true;
    if (await this.probe()) this.recordSuccess();
    this.#isProbing = false;
  }
}
