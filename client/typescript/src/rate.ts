// Rate limits. The cluster keeps the token buckets and their queues.

import { createHash, randomUUID } from "node:crypto";
import type { WorkerChannel } from "./channel.js";
import { NotAcquiredError } from "./errors.js";
import * as check from "./options.js";
import type { LimiterCharge } from "./protocol.js";
import type { Charge, Rate, RateLimiter, RateOptions, RateResult } from "./types.js";

const MAX_PERMITS = 1e15;
const MAX_UNHASHED_KEY_BYTES = 1024;
const HASH_PREFIX = "lockstep-sha256:";

const countUpTo = (max: number) => check.integerBetween(1, max);

const RATE_CHECKS = { rate: countUpTo(MAX_PERMITS), periodMs: check.msBetween(1, check.DECADE_MS), burst: countUpTo(MAX_PERMITS) };
const OPTION_CHECKS = { waitMs: check.LOCK_OPTIONS.waitMs, signal: check.LOCK_OPTIONS.signal };

/** The rate limiters of one client. */
export class RateLimiterFactory {
  readonly #limitsByCharge = new WeakMap<Charge, LimiterCharge>();

  constructor(readonly getChannel: () => WorkerChannel) {}

  create(path: string, settings: Rate): RateLimiter {
    check.text(path, "a path");
    const { rate, periodMs, burst = rate } = check.checkOptions(settings, RATE_CHECKS);
    RATE_CHECKS.rate(rate, "rate"); // both are required
    RATE_CHECKS.periodMs(periodMs, "periodMs");
    return this.#newLimiter({ path, key: "", rate, periodMs: Math.ceil(periodMs), burst }); // rounding down would raise the rate
  }

  async takeAll(charges: readonly Charge[], options: RateOptions = {}): Promise<RateResult> {
    const { waitMs = 0, signal } = check.checkOptions(options, OPTION_CHECKS);
    const limits = [charges].flat().map((charge) => this.#limitsByCharge.get(charge));
    if (!limits.length || !limits.every((limit) => !!limit)) {
      throw new TypeError("takeAll needs charges from this client's limiters, such as [limiter.cost(1)]");
    }
    const spec = check.buildLockSpec(limits.map(({ path }) => path), { waitMs }, {});
    return await this.getChannel().request("takePermits", [spec, limits], { signals: [signal] });
  }

  /** The methods do not use `this`, so they can be destructured. */
  #newLimiter(limit: Omit<LimiterCharge, "cost">): RateLimiter {
    const { path, key, periodMs, burst } = limit;
    const limiter: RateLimiter = {
      forKey: (key) => this.#newLimiter({ ...limit, key: encodeKey(key) }),
      cost: (permits) => {
        countUpTo(burst)(permits, "the cost");
        const charge = { limiter, permits };
        this.#limitsByCharge.set(charge, { ...limit, cost: permits });
        return charge;
      },
      take: async (permits = 1, options) => this.takeAll([limiter.cost(permits)], options),
      allow: async (permits) => (await limiter.take(permits)).allowed,
      wait: async (permits, options = {}) => {
        const { waitMs = Infinity, signal } = check.checkOptions(options, OPTION_CHECKS);
        const { allowed, retryAfterMs } = await limiter.take(permits, { waitMs, signal });
        if (!allowed) throw new NotAcquiredError(`${path}: rate limit exceeded, retry after ${retryAfterMs} ms`, "rate_limited");
      },
      peek: async () => await this.getChannel().call("peekPermits", { ...limit, cost: 1 }),
      reset: async () => {
        const resetLimiter = { path, key, periodMs, requestId: randomUUID() };
        await this.getChannel().call("sendRouted", path, { resetLimiter }, { pinOnceSent: true });
      },
    };
    return limiter;
  }
}

/** Escapes lone surrogates, which UTF-8 cannot represent, and hashes keys that would make a request large. */
function encodeKey(key: string): string {
  if (typeof key !== "string") throw new TypeError("a key must be a string");
  const text = key.replace(/\p{Surrogate}/gu, (lone) => `\ufffd${lone.charCodeAt(0).toString(16)}`);
  const plain = Buffer.byteLength(text) <= MAX_UNHASHED_KEY_BYTES && !text.startsWith(HASH_PREFIX);
  return plain ? text : HASH_PREFIX + createHash("sha256").update(text).digest("hex");
}
