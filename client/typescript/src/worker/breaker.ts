// The circuit breaker, which knows whether the service is down.

const TICK_MS = 250;
const PROBE_AFTER_MS = 1000;
const OPEN_AFTER_MS = 2750; // longer than an election, and just before a try gives up

/** Failed requests alone do not open it: its own probes must fail, too. `probe` returns whether the service is up. */
export class Breaker {
  /** Adds up ticks, so that a pause of the process does not count. */
  #unservedMs = 0;
  #ticker?: NodeJS.Timeout;
  #probing = false;

  constructor(readonly probe: () => Promise<boolean>) {}

  get isOpen(): boolean {
    return this.#unservedMs >= OPEN_AFTER_MS;
  }

  /** A request has failed or is late, and none was served since. */
  get isSuspicious(): boolean {
    return !!this.#ticker;
  }

  served(): void {
    clearInterval(this.#ticker);
    this.#ticker = undefined;
    this.#unservedMs = 0;
  }

  /** Notes that a request has failed, or has had no answer for so long. */
  suspect(ms = 0): void {
    if (this.#ticker) return;
    this.#unservedMs = Math.min(ms, PROBE_AFTER_MS);
    this.#ticker = setInterval(() => void this.#tick(), TICK_MS);
  }

  async #tick(): Promise<void> {
    this.#unservedMs += TICK_MS;
    if (this.#unservedMs < PROBE_AFTER_MS || this.#probing) return;
    this.#probing = true;
    if (await this.probe()) this.served();
    this.#probing = false;
  }
}
