// Caches the last successful DNS lookup, because the DNS server may fail at the same time as the leader.

import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { splitAddress } from "../address.js";

const CACHE_FALLBACK_DELAY_MS = 50;
const REFRESH_INTERVAL_MS = 30_000;

/** The address of one node. */
export class CachingResolver {
  readonly #address: string;
  #cachedAddresses?: LookupAddress[];
  #lookedUpAt = -Infinity;
  /** Only one lookup runs at a time, because a stalled lookup ties up a thread in Node's small pool. */
  #pendingLookup?: Promise<LookupAddress[]>;

  constructor(address: string) {
    this.#address = address;
  }

  prefetch(): void {
    if (performance.now() - this.#lookedUpAt > REFRESH_INTERVAL_MS) this.#resolve().catch(() => {});
  }

  /** A replacement for dns.lookup. A late response is cached for the next call. */
  readonly lookup: LookupFunction = (_host, options, done) => {
    const [cached, fresh] = [this.#cachedAddresses, this.#resolve()];
    const found = cached ? Promise.race([fresh.catch(() => cached), sleep(CACHE_FALLBACK_DELAY_MS, cached)]) : fresh;
    found.then(
      (all) => (options.all ? done(null, all) : done(null, all[0]!.address, all[0]!.family)),
      (error) => done(error, ""),
    );
  };

  async #resolve(): Promise<LookupAddress[]> {
    this.#lookedUpAt = performance.now();
    this.#pendingLookup ??= dns.promises
      .lookup(splitAddress(this.#address).host, { all: true })
      .finally(() => (this.#pendingLookup = undefined));
    this.#cachedAddresses = await this.#pendingLookup;
    return this.#cachedAddresses;
  }
}
