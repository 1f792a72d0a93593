// Rate limits. The cluster keeps the token buckets and their queues.

import { createHash, randomUUID } from "node:crypto";
import type { Channel } from "./channel.js";
import { NotAcquiredError } from "./errors.js";
import * as check from "./options.js";
import type { Limit } from "./protocol.js";
import type { Charge, Rate, RateLimiter, RateOptions, RateResult } from "./types.js";

const MAX_PERMITS = 1e15;
const MAX_PLAIN_KEY = 1024;
const HASH_PREFIX = "lockstep-sha256:";

const count = (most: number) => (value: unknown, name: string) => {
  if (typeof value !== "number" || !Number.isInteger(value)) throw new TypeError(`${name} must be an integer`);
  if (value < 1 || value > most) throw new RangeError(`${name} is ${value}: must be between 1 and ${most}`);
};

const RATE = { rate: count(MAX_PERMITS), periodMs: check.ms(1, check.DECADE_MS), burst: count(MAX_PERMITS) };
const OPTIONS = { waitMs: check.LOCK.waitMs, signal: check.LOCK.signal };

/** The rate limiters of one client. */
export class RateLimits {
  readonly #limits = new WeakMap<Charge, Limit>();

  constructor(readonly channel: () => Channel) {}

  limiter(path: string, settings: Rate): RateLimiter {
    check.text(path, "a path");
    const { rate, periodMs, burst = rate } = check.checkOptions(settings, RATE);
    RATE.rate(rate, "rate"); // both are required
    RATE.periodMs(periodMs, "periodMs");
    return this.#limiter({ path, key: "", rate, periodMs: Math.ceil(periodMs), burst }); // rounding down would raise the rate
  }

  async takeAll(charges: readonly Charge[], options: RateOptions = {}): Promise<RateResult> {
    const { waitMs = 0, signal } = check.checkOptions(options, OPTIONS);
    const limits = [charges].flat().map((charge) => this.#limits.get(charge));
    if (!limits.length || !limits.every((limit) => !!limit)) {
      throw new TypeError("takeAll needs charges from this client's limiters, such as [limiter.cost(1)]");
    }
    const terms = check.termsOf(limits.map(({ path }) => path), { waitMs }, {});
    const { allowed, remaining, retryAfterMs } = await this.channel().request("take", [terms, limits], { signals: [signal] });
    return { allowed, remaining, retryAfterMs };
  }

  /** The methods do not use `this`, so they can be destructured. */
  #limiter(limit: Omit<Limit, "cost">): RateLimiter {
    const { path, key, periodMs, burst } = limit;
    const limiter: RateLimiter = {
      forKey: (key) => this.#limiter({ ...limit, key: encodeKey(key) }),
      cost: (permits) => {
        count(burst)(permits, "the cost");
        const charge = { limiter, permits };
        this.#limits.set(charge, { ...limit, cost: permits });
        return charge;
      },
      take: async (permits = 1, options) => this.takeAll([limiter.cost(permits)], options),
      allow: async (permits) => (await limiter.take(permits)).allowed,
      wait: async (permits, options = {}) => {
        const { waitMs = Infinity, signal } = check.checkOptions(options, OPTIONS);
        const { allowed, retryAfterMs } = await limiter.take(permits, { waitMs, signal });
        if (!allowed) throw new NotAcquiredError(`${path}: rate limit exceeded, retry after ${retryAfterMs} ms`, "rate_limited");
      },
      peek: async () => {
        const { allowed, remaining, retryAfterMs } = await this.channel().call("send", "RateLimitService/Take", { ...limit, peek: true });
        return { allowed, remaining, retryAfterMs };
      },
      reset: async () => {
        await this.channel().call("send", "RateLimitService/Reset", { path, key, periodMs, requestId: randomUUID() }, { stays: true });
      },
    };
    return limiter;
  }
}

/** Escapes lone surrogates, which UTF-8 cannot represent, and hashes keys that would make a request large. */
function encodeKey(key: string): string {
  if (typeof key !== "string") throw new TypeError("a key must be a string");
  const text = key.replace(/\p{Surrogate}/gu, (lone) => `\ufffd${lone.charCodeAt(0).toString(16)}`);
  const plain = Buffer.byteLength(text) <= MAX_PLAIN_KEY && !text.startsWith(HASH_PREFIX);
  return plain ? text : HASH_PREFIX + createHash("sha256").update(text).digest("hex");
}
