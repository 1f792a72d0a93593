// Tracks whether the configured cluster is serving this client. See docs/clients/metrics.md.

import { setTimeout as sleep } from "node:timers/promises";
import { LockstepError, UnavailableError } from "../errors.js";
import type { ConnectionState } from "../types.js";
import type { ClusterLink } from "./link.js";
import { TICK_INTERVAL_MS } from "./socket.js";

const CHECK_INTERVAL_MS = 2000;
const DISCONNECTED_AFTER_MS = 3000;

/** The cluster has accepted the client's credentials if it rejects a request for one of these reasons. */
const SERVED_REASONS = ["busy", "quota", "resource_exhausted", "forbidden"];

export class ConnectionMonitor {
  #state: ConnectionState = "connecting";
  #isChecking = false;

  constructor(
    readonly link: ClusterLink,
    readonly onChange: (state: ConnectionState) => void,
  ) {
    // Until the checks start, the client's own requests keep the state ready for its first read.
    link.onAvailability = (isAvailable) => this.#setState(isAvailable ? "connected" : "disconnected");
  }

  /** Checks the cluster until the link is closed. */
  async startChecks(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.link.onAvailability = undefined;
    while (!this.link.isClosed) {
      await this.#checkUntilDecided();
      await sleep(CHECK_INTERVAL_MS);
    }
  }

  async #checkUntilDecided(): Promise<void> {
    let waitedMs = 0; // counted in ticks to exclude process pauses
    const ticker = setInterval(() => {
      waitedMs += TICK_INTERVAL_MS;
      if (waitedMs >= DISCONNECTED_AFTER_MS) this.#setState("disconnected");
    }, TICK_INTERVAL_MS);
    let state = await this.#check();
    for (let tries = 1; !state && !this.link.isClosed; tries++) {
      await this.link.backOff(tries);
      state = await this.#check();
    }
    clearInterval(ticker);
    if (state) this.#setState(state);
  }

  /** Returns nothing if the cluster is unavailable. */
  async #check(): Promise<ConnectionState | undefined> {
    try {
      await this.link.sendProbe();
      return "connected";
    } catch (error) {
      if (!(error instanceof LockstepError)) throw error;
      if (SERVED_REASONS.includes(error.reason)) return "connected";
      return error instanceof UnavailableError ? undefined : "disconnected";
    }
  }

  #setState(state: ConnectionState): void {
    if (state === this.#state) return;
    this.#state = state;
    this.onChange(state);
  }
}
