// Sessionless requests for rate limits and run records.

import { randomUUID } from "node:crypto";
import { now } from "../clock.js";
import { type Limit, RELEASE_PATIENCE_MS, type Terms } from "../protocol.js";
import { Claim, type Context } from "./claim.js";
import type { Json } from "./http.js";
import type { Link, Wanted } from "./link.js";
import { isMove } from "./router.js";
import { Semaphore } from "./signal.js";

const MAX_POLLERS = 1000; // more would not fit in the server's queue, and would use up the request quota

/** Sends an idempotent request. It handles outages and moves the same way as a lock request. */
export class WaitingRequest extends Claim {
  response: Json;
  protected stays = false;

  constructor(
    context: Context,
    terms: Terms,
    readonly method: string,
    readonly body: Json,
    queueKeys: string[] = [],
  ) {
    super(context, terms, queueKeys);
  }

  protected async obtain(): Promise<void> {
    this.response = await this.target.call((link, wanted) => this.#sendTo(link, wanted), this.wanted, { stays: this.stays });
  }

  protected async free(): Promise<boolean> {
    return true;
  }

  async #sendTo(link: Link, wanted: Wanted): Promise<Json> {
    try {
      return await link.call(this.method, this.body, wanted);
    } catch (error) {
      if (isMove(error)) this.attemptBegan = link.decidedAt = now(); // a move is not an outage
      throw error;
    }
  }
}

/** Polls until the server allows or denies a rate limit request. */
export class Take extends WaitingRequest {
  /** Only the cluster that charged a request can deduplicate a retry. */
  protected override stays = true;
  #mayBeQueued = false;
  readonly #limiters: string;

  constructor(context: Context, terms: Terms, limits: Limit[]) {
    const [first, ...additionalLimits] = limits;
    const limiters = limits.map(({ path, periodMs, key }) => `rate ${path} ${periodMs} ${key}`);
    super(context, terms, "RateLimitService/Take", { ...first, additionalLimits, requestId: randomUUID(), poll: true }, limiters);
    this.#limiters = JSON.stringify(limiters);
  }

  override async begin(): Promise<void> {
    if (this.terms.waitMs < Infinity) return super.begin();
    const { pollers } = this.context;
    const group = pollers.get(this.#limiters) ?? { polling: new Semaphore(MAX_POLLERS), calls: 0 };
    pollers.set(this.#limiters, group);
    group.calls++;
    try {
      await group.polling.run(() => {
        this.attemptBegan = now();
        return super.begin();
      });
    } finally {
      if (!--group.calls) pollers.delete(this.#limiters);
    }
  }

  protected override async obtain(): Promise<void> {
    while (this.wanted() && this.waitLeftMs() > 0 && this.head() !== this) await this.changed.wait(this.waitLeftMs());
    this.#mayBeQueued = this.waitLeftMs() > 0;
    if (!this.#mayBeQueued) this.leaveSendQueues();
    while (await this.#poll()) {
      const pollAt = now() + Math.min(this.response.retryAfterMs, this.waitLeftMs());
      this.attemptBegan = pollAt; // the pause between polls is not an outage
      while (this.wanted() && now() < pollAt) await this.changed.wait(pollAt - now());
    }
    this.#mayBeQueued = false;
  }

  /** The withdrawal is best effort, because a place in the queue expires anyway. */
  protected override async free(): Promise<boolean> {
    const end = now() + RELEASE_PATIENCE_MS;
    if (this.#mayBeQueued) await this.target.link.call(this.method, { ...this.body, withdraw: true }, () => now() < end).catch(() => {});
    return true;
  }

  /** Returns whether the request is still queued. */
  async #poll(): Promise<boolean> {
    const left = Math.max(this.waitLeftMs(), 0);
    this.body.waitMs = left === Infinity ? -1 : Math.ceil(Math.min(left, 2e9));
    await super.obtain();
    this.leaveSendQueues();
    this.target.link.decidedAt = now();
    this.target.rejection = undefined;
    return !!this.response.queued;
  }
}
