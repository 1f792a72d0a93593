// Sessionless requests for rate limits and run records.

import { randomUUID } from "node:crypto";
import { now } from "../clock.js";
import type { ClientFrame, NodeFrame, RateDecision, TakePermits } from "../messages.js";
import { type LimiterCharge, type LockSpec, RELEASE_TIMEOUT_MS } from "../protocol.js";
import type { RateResult } from "../types.js";
import { nanoseconds, toBase64 } from "./frames.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import { type CallContext, LockCall } from "./lock-call.js";
import { isMoveError } from "./router.js";
import { Semaphore } from "./sync.js";

const MAX_POLLERS = 1000; // more would not fit in the server's queue, and would use up the request quota

export function buildPermitsRequest(charges: LimiterCharge[]): TakePermits {
  const limits = charges.map(({ path, key, rate, periodMs, burst, cost }) => {
    return { path, key: toBase64(key), rate, periodNs: `${periodMs}000000`, burst, cost }; // the period may exceed 2^53
  });
  return { limits, requestId: randomUUID() };
}

export function parseRateDecision({ allowed = false, remaining = 0, retryAfterNs = 0 }: RateDecision): RateResult {
  return { allowed, remaining: Number(remaining), retryAfterMs: Math.ceil(Number(retryAfterNs) / 1e6) };
}

/** Sends an idempotent request. It handles outages and moves the same way as a lock request. */
export class WaitingRequest extends LockCall {
  response: NodeFrame = {};
  protected pinOnceSent = false;

  constructor(
    context: CallContext,
    spec: LockSpec,
    readonly frame: ClientFrame,
  ) {
    super(context, spec, [] /* queueKeys */);
  }

  protected async acquire(): Promise<void> {
    this.response = await this.target.call((link, isWanted) => this.#sendTo(link, isWanted), this.isWanted, {
      pinOnceSent: this.pinOnceSent,
    });
  }

  protected async release(): Promise<boolean> {
    return true;
  }

  async #sendTo(link: ClusterLink, isWanted: WantedCheck): Promise<NodeFrame> {
    try {
      return await link.call(this.frame, isWanted);
    } catch (error) {
      if (isMoveError(error)) this.attemptStartedAt = link.progressAt = now(); // a move is not an outage
      throw error;
    }
  }
}

/** Polls until the server allows or denies a rate limit request. */
export class TakePermitsCall extends WaitingRequest {
  /** Only the cluster that charged a request can deduplicate a retry. */
  protected override pinOnceSent = true;
  #mayBeQueued = false;
  readonly #pollLimiterKey: string;

  constructor(context: CallContext, spec: LockSpec, limits: LimiterCharge[]) {
    const limiters = limits.map(({ path, periodMs, key }) => `rate ${path} ${periodMs} ${key}`);
    super(context, spec, { takePermits: buildPermitsRequest(limits) });
    this.#pollLimiterKey = JSON.stringify(limiters);
  }

  override async begin(): Promise<void> {
    if (this.spec.waitMs < Infinity) return super.begin();
    const { pollLimiters } = this.context;
    const group = pollLimiters.get(this.#pollLimiterKey) ?? { slots: new Semaphore(MAX_POLLERS), refCount: 0 };
    pollLimiters.set(this.#pollLimiterKey, group);
    group.refCount++;
    await group.slots.acquire();
    try {
      this.attemptStartedAt = now();
      await super.begin();
    } finally {
      group.slots.release();
      if (!--group.refCount) pollLimiters.delete(this.#pollLimiterKey);
    }
  }

  protected override async acquire(): Promise<void> {
    this.#mayBeQueued = this.waitLeftMs() > 0;
    while (await this.#poll()) {
      const pollAt = now() + Math.min(parseRateDecision(this.response.rateDecision!).retryAfterMs, this.waitLeftMs());
      this.attemptStartedAt = pollAt; // the pause between polls is not an outage
      while (this.isWanted() && now() < pollAt) await this.changed.wait(pollAt - now());
    }
    this.#mayBeQueued = false;
  }

  /** The withdrawal is best effort, because a place in the queue expires anyway. */
  protected override async release(): Promise<boolean> {
    const end = now() + RELEASE_TIMEOUT_MS;
    const takePermits = { ...this.frame.takePermits, waitNs: 0, withdraw: true };
    if (this.#mayBeQueued) await this.target.link.call({ takePermits }, () => now() < end).catch(() => {});
    return true;
  }

  /** Returns whether the request is still queued. */
  async #poll(): Promise<boolean> {
    const left = Math.max(this.waitLeftMs(), 0);
    this.frame.takePermits!.waitNs = left === Infinity ? -1 : nanoseconds(Math.ceil(left));
    await super.acquire();
    this.target.link.progressAt = now();
    this.target.rejection = undefined;
    return !!this.response.rateDecision!.queued;
  }
}
