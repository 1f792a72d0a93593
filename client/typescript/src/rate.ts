// One rate for many processes. Permits are leases that nobody releases.

import { NotAcquiredError, RejectedError } from "./errors.js";
import * as check from "./options.js";
import type { Terms } from "./protocol.js";
import type { Rate, RateLimiter } from "./types.js";

const MAX_LIMIT = 100_000_000;

const count = (most: number) => (value: unknown, name: string) => {
  if (typeof value !== "number" || !Number.isInteger(value)) throw new TypeError(`${name} must be an integer`);
  if (value < 1 || value > most) throw new RangeError(`${name} is ${value}: want 1 to ${most}`);
};

const RATE = { limit: count(MAX_LIMIT), windowMs: check.ms(100, 7 * check.DAY_MS) };

type AcquireLease = (terms: Terms, ttlMs: number, signal?: AbortSignal) => Promise<unknown>;

export function newRateLimiter(path: string, rate: Rate, lease: AcquireLease): RateLimiter {
  check.text(path, "a path");
  const { limit, windowMs } = check.checkOptions(rate, RATE);
  RATE.limit(limit, "limit"); // both are required
  RATE.windowMs(windowMs, "windowMs");

  const wait: RateLimiter["wait"] = async (permits = 1, options = {}) => {
    count(limit)(permits, "permits");
    const { waitMs, signal } = check.checkOptions(options, { waitMs: check.LOCK.waitMs, signal: check.LOCK.signal });
    // The service compares the totals of a lock, but not the TTLs of its leases. So the total of a second lock carries the window.
    const locks = [
      { path, permits, of: limit },
      { path: `${path}/window`, permits: 1, of: limit + Math.round(windowMs) },
    ];
    try {
      await lease({ ...check.termsOf(path, { waitMs }, {}), locks }, windowMs, signal);
    } catch (error) {
      if (!(error instanceof RejectedError) || error.reason !== "permits") throw error;
      const problem = `${path}: the path is in use with another rate than ${limit} in ${windowMs} ms`;
      throw new RejectedError(`${problem}: give all its users one rate, or give the new rate a new path`, error.reason);
    }
  };

  async function allow(permits = 1): Promise<boolean> {
    try {
      await wait(permits, { waitMs: 0 });
      return true;
    } catch (error) {
      if (error instanceof NotAcquiredError) return false;
      throw error;
    }
  }

  return { wait, allow };
}
