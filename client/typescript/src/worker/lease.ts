// Leases that are acquired by one process and adopted by another.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Countdown, now, startCountdown, timeLeft } from "../clock.js";
import { LockLostError, type LockstepError, UnavailableError } from "../errors.js";
import type { LockSpec } from "../protocol.js";
import { type Json, TRACEPARENT } from "./http.js";
import { type ClusterLink, reasonOf, type WantedCheck } from "./link.js";
import { type CallContext, LockCall } from "./lock-call.js";
import { isMoveError } from "./router.js";

const LEASE_ENDED_REASONS = ["lease_ended", "lease_unknown", "not_holder", "revoked"];
const RETRY_INTERVAL_MS = 250;
const MAX_POLL_INTERVAL_MS = 1000;
const LONG_POLL_TIMEOUT_MS = 3000; // the server keeps a queue position for 6 s without a request

const newSecret = () => randomBytes(16).toString("hex");

/** Returns false if the lease had already ended. */
async function releaseLease(link: ClusterLink, lease: { secret: string; adopter?: string }, isWanted: WantedCheck): Promise<boolean> {
  const outcome = await link.call("LeaseService/Release", lease, isWanted).catch((error) => error);
  return !LEASE_ENDED_REASONS.includes(reasonOf(outcome));
}

/** Acquires a lease, and releases it unless the application has received its secret. */
export class LeaseAcquireCall extends LockCall {
  secret = newSecret();
  /** The cluster may have the request, or may still receive it. */
  #wasSent = false;

  constructor(
    context: CallContext,
    spec: LockSpec,
    readonly ttlMs: number,
  ) {
    super(context, spec);
  }

  protected async acquire(): Promise<void> {
    while (this.isWanted() && this.firstInSendOrder() !== this) await this.changed.wait(Math.max(this.waitLeftMs(), RETRY_INTERVAL_MS));
    if (this.waitLeftMs() <= 0) this.leaveSendQueues(); // no need to queue
    while (this.isWanted()) {
      const response = await this.#poll();
      const lease = response?.queued ? await this.#waitInQueue() : response;
      if (lease) return this.record.addGrant(lease);
    }
  }

  protected async release(): Promise<boolean> {
    const end = now() + this.context.settings.timeoutMs;
    return !this.#wasSent || releaseLease(this.target.link, { secret: this.secret }, () => now() < end);
  }

  /** Returns nothing if the request must start over. */
  async #poll(): Promise<Json> {
    const link = this.#wasSent ? this.target.link : this.target.resolveLink();
    this.#wasSent = true;
    try {
      const isWantedHere = () => this.isWanted() && !this.target.isOutdated();
      const response = await link.call("LeaseService/Acquire", { ...this.#requestBody(), poll: true }, isWantedHere);
      link.progressAt = now();
      return response;
    } catch (error) {
      if (!(error instanceof UnavailableError)) link.progressAt = now();
      if (!(error instanceof UnavailableError || isMoveError(error) || reasonOf(error) === "lease_ended")) throw error;
      this.record.queued = false;
      this.updateSendQueues();
      if (reasonOf(error) !== "moving" && this.isWanted()) this.#startOver();
      if (isMoveError(error)) await this.target.followMove(error);
    }
  }

  /** Withdraws the request and replaces its secret, so that two clusters never have leases with the same secret. */
  #startOver(): void {
    void this.release();
    this.secret = newSecret();
    this.#wasSent = false;
  }

  /** Returns the lease, or nothing when it is time to poll again. */
  async #waitInQueue(): Promise<Json> {
    this.record.queued = true;
    this.updateSendQueues();
    const pollAt = now() + Math.min(this.ttlMs / 4, MAX_POLL_INTERVAL_MS, Math.max(this.waitLeftMs(), RETRY_INTERVAL_MS));
    const ms = Math.min(LONG_POLL_TIMEOUT_MS, this.context.settings.timeoutMs / 2);
    const lease = await this.target.link.longPoll("LeaseService/Acquire", this.#requestBody(), ms);
    if (!lease) await sleep(Math.max(pollAt - now(), 0));
    return lease;
  }

  #requestBody(): Json {
    const { paths, waitMs, link, traceparent } = this.spec;
    const { label, host } = this.context.settings;
    const [first, ...additionalLocks] = paths.map((path) => ({ path }));
    const rest = Math.round(Math.min(Math.max(this.waitLeftMs(), 1), 2e9));
    const times = { ttlMs: Math.round(this.ttlMs), waitMs: waitMs === Infinity ? -1 : waitMs && rest };
    return { ...first, additionalLocks, ...times, secret: this.secret, label, host, link, [TRACEPARENT]: traceparent };
  }
}

/** Adopts a lease, and extends it until the application releases it. */
export class LeaseAdoptCall extends LockCall {
  readonly #credentials: { secret: string; adopter: string; token?: string };
  readonly #errorsByLink = new Map<ClusterLink, LockstepError>();

  constructor(context: CallContext, secret: string, marginMs: number) {
    super(context, { paths: ["the lease"], mode: { mode: "MODE_EXCLUSIVE" }, waitMs: Infinity, marginMs }, []);
    this.#credentials = { secret, adopter: newSecret() };
  }

  /** Tries every cluster, since the secret does not identify one. The lease is unknown only if no cluster has it. */
  protected async acquire(): Promise<void> {
    const firstRenewal = startCountdown(this.context.settings.ttlMs / 6);
    const queried = new Set<ClusterLink>();
    while (this.#isSearching()) {
      const errors = [...this.#errorsByLink.values()];
      const ended = errors.find((error) => error.reason !== "lease_unknown" && [...LEASE_ENDED_REASONS, "adopted"].includes(error.reason));
      const candidates = this.context.router.activeLinks().filter((link) => !this.#errorsByLink.has(link));
      if (ended || !candidates[0]) {
        const error = ended ?? errors.find(({ reason }) => reason !== "lease_unknown") ?? errors[0]!;
        throw LEASE_ENDED_REASONS.includes(error.reason) ? new LockLostError(error.message, error.reason) : error;
      }
      this.target.link = candidates[0]; // reported in timeout errors
      for (const link of candidates.filter((link) => !queried.has(link))) {
        queried.add(link);
        void this.#adoptIn(link);
      }
      await this.changed.wait(RETRY_INTERVAL_MS);
    }
    void this.#renewLoop(firstRenewal);
    // Validity counts from the first attempt, so an outage may have used it up.
    while (this.isWanted() && !this.record.state.stopCause && this.validMs() <= this.spec.marginMs + firstRenewal.durationMs) {
      await this.changed.wait();
    }
  }

  protected async release(): Promise<boolean> {
    const { link } = this.target;
    const { secret, adopter, token } = this.#credentials; // a token would be rejected if only its lock was force-released
    return !token || releaseLease(link, { secret, adopter }, () => !link.removed);
  }

  readonly #isSearching = () => this.isWanted() && !this.#credentials.token;

  async #adoptIn(link: ClusterLink): Promise<void> {
    try {
      await this.#sendRenewal("Adopt", link, () => this.#isSearching() && !link.removed);
    } catch (error) {
      const mayBeElsewhere = reasonOf(error) === "lease_unknown" && (await link.isFederated());
      while (mayBeElsewhere && this.#isSearching() && !(await this.context.router.fetchTable(link))) await sleep(RETRY_INTERVAL_MS);
      this.#errorsByLink.set(link, error as LockstepError);
      this.changed.notify();
    }
  }

  async #sendRenewal(method: "Adopt" | "Extend", link: ClusterLink, isWanted: WantedCheck): Promise<void> {
    const sent = startCountdown();
    const response = await link.call(
      `LeaseService/${method}`,
      { ...this.#credentials, ttlMs: Math.round(this.context.settings.ttlMs) },
      isWanted,
    );
    if (this.#credentials.token && link !== this.target.link) return; // another cluster has a lease with the same secret
    this.target.link = link;
    this.#credentials.token = response.token;
    for (const grant of [response, ...(response.additionalGrants ?? [])]) this.record.addGrant(grant);
    this.record.update({ lease: { ...sent, durationMs: response.validForMs ?? 0 } });
    if (!this.isWanted() && !this.granted) await this.release(); // no other process can adopt it now
  }

  async #renewLoop(first: Countdown): Promise<void> {
    const { record } = this;
    for (let due = first; this.isWanted() && !record.state.stopCause; await this.changed.wait(RETRY_INTERVAL_MS)) {
      if (timeLeft(due)) continue;
      due = startCountdown(due.durationMs);
      record.update({}); // the machine may have been suspended
      await this.#sendRenewal("Extend", this.target.link, this.isWanted).catch((error) => {
        if (error.reason === "revoked") record.markRevoked(error.message);
        else if ([...LEASE_ENDED_REASONS, "adopted"].includes(error.reason)) record.markEnded(error.message, error.reason);
      });
    }
  }
}
