// Leases that are acquired by one process and adopted by another.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Countdown, HOLD_DRIFT_FACTOR, now, startCountdown, timeLeft } from "../clock.js";
import { LockLostError, type LockstepError, UnavailableError } from "../errors.js";
import type { AcquireLease, Leased, ReleaseLease } from "../messages.js";
import type { LockSpec } from "../protocol.js";
import { isOutage, markOutcomeUnknown } from "../unknown-outcome.js";
import { nanoseconds, reasonOf, toBase64 } from "./frames.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import { type CallContext, LockCall } from "./lock-call.js";
import { isMoveError } from "./router.js";
import { resultOrTimeout } from "./sync.js";

const LEASE_ENDED_REASONS = ["lease_ended", "lease_unknown", "not_holder", "revoked"];
const RETRY_INTERVAL_MS = 250;
const MAX_POLL_INTERVAL_MS = 1000;
const LONG_POLL_TIMEOUT_MS = 3000; // the server keeps a queue position for 10 s without a request

const newSecret = () => randomBytes(16).toString("hex");

/** Returns false if the lease had already ended. */
async function releaseLease(link: ClusterLink, lease: ReleaseLease, isWanted: WantedCheck): Promise<boolean> {
  const outcome = await link.call({ releaseLease: lease }, isWanted).catch((error) => error);
  return !LEASE_ENDED_REASONS.includes(reasonOf(outcome));
}

/** Acquires a lease, and releases it unless the application has received its secret. */
export class LeaseAcquireCall extends LockCall {
  secret = newSecret();
  /** The cluster may have the request, or may still receive it. */
  #wasSent = false;
  #longPoll?: Promise<boolean>;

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
      const lease = await this.#poll();
      if (lease?.grant) return this.record.addGrant(lease.grant);
      if (lease) await this.#waitInQueue();
    }
  }

  protected async release(): Promise<boolean> {
    const end = now() + this.context.settings.timeoutMs;
    return !this.#wasSent || releaseLease(this.target.link, { secret: toBase64(this.secret) }, () => now() < end);
  }

  /** Returns nothing if the request must start over. */
  async #poll(): Promise<Leased | undefined> {
    const link = this.#wasSent ? this.target.link : this.target.resolveLink();
    this.#wasSent = true;
    try {
      const isWantedHere = () => this.isWanted() && !this.target.isOutdated();
      const { leased } = await link.call({ acquireLease: this.#requestBody(), traceContext: this.spec.traceContext }, isWantedHere);
      link.progressAt = now();
      return leased;
    } catch (error) {
      if (!(error instanceof UnavailableError)) link.progressAt = now();
      if (reasonOf(error) === "timed_out") throw await this.withBlocker(error); // a "held" rejection already names it
      if (!(isOutage(error) || isMoveError(error) || reasonOf(error) === "lease_ended")) {
        // A denial leaves a queued lease in place, except for "forbidden", which means that the cluster dropped it.
        throw this.record.queued && reasonOf(error) !== "forbidden" ? markOutcomeUnknown(error) : error;
      }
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
    this.#longPoll = undefined;
  }

  /** Returns when it is time to poll again. */
  async #waitInQueue(): Promise<void> {
    this.record.queued = true;
    this.updateSendQueues();
    const pollAt = now() + Math.min(this.ttlMs / 4, MAX_POLL_INTERVAL_MS, Math.max(this.waitLeftMs(), RETRY_INTERVAL_MS));
    const ms = Math.min(LONG_POLL_TIMEOUT_MS, this.context.settings.timeoutMs / 2);
    const awaitLease = { secret: toBase64(this.secret) };
    this.#longPoll ??= this.target.link.longPoll({ awaitLease }).finally(() => (this.#longPoll = undefined));
    if (!(await resultOrTimeout(ms, this.#longPoll, true))) await sleep(Math.max(pollAt - now(), 0));
  }

  #requestBody(): AcquireLease {
    const { paths, mode, waitMs, priority, lockDelayMs = 0, link } = this.spec;
    const { label, host } = this.context.settings;
    const [first, ...additionalLocks] = paths.map((path) => ({ path, ...mode }));
    const waitNs = waitMs === Infinity ? -1 : waitMs && nanoseconds(Math.max(this.waitLeftMs(), 1));
    const [holdNs, lockDelayNs] = [nanoseconds(this.ttlMs), nanoseconds(lockDelayMs)];
    return { ...first, additionalLocks, holdNs, waitNs, priority, lockDelayNs, secret: toBase64(this.secret), label, host, link };
  }
}

/** Adopts a lease, and extends it until the application releases it. */
export class LeaseAdoptCall extends LockCall {
  readonly #credentials: { secret: string; adopter: string; token?: string };
  readonly #errorsByLink = new Map<ClusterLink, LockstepError>();

  constructor(context: CallContext, secret: string, marginMs: number) {
    super(context, { paths: ["the lease"], mode: { mode: "MODE_EXCLUSIVE" }, waitMs: Infinity, marginMs }, []);
    this.#credentials = { secret: toBase64(secret), adopter: String(randomBytes(8).readBigUInt64BE() | 1n) };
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
      await this.#sendRenewal(link, () => this.#isSearching() && !link.removed);
    } catch (error) {
      const mayBeElsewhere = reasonOf(error) === "lease_unknown" && link.federated;
      while (mayBeElsewhere && this.#isSearching() && !(await this.context.router.fetchTable(link))) await sleep(RETRY_INTERVAL_MS);
      this.#errorsByLink.set(link, error as LockstepError);
      this.changed.notify();
    }
  }

  async #sendRenewal(link: ClusterLink, isWanted: WantedCheck): Promise<void> {
    const sent = startCountdown();
    const extendLease = { ...this.#credentials, holdNs: nanoseconds(this.context.settings.ttlMs) };
    const { grant, additionalGrants = [], holdRemainingNs = 0 } = (await link.call({ extendLease }, isWanted)).leased!;
    if (this.#credentials.token && link !== this.target.link) return; // another cluster has a lease with the same secret
    this.target.link = link;
    if (!this.#credentials.token) for (const granted of [grant!, ...additionalGrants]) this.record.addGrant(granted);
    this.#credentials.token = String(grant!.token);
    this.record.update({ lease: { ...sent, durationMs: (Number(holdRemainingNs) / 1e6) * HOLD_DRIFT_FACTOR } });
    if (!this.isWanted() && !this.granted) await this.release(); // no other process can adopt it now
  }

  async #renewLoop(first: Countdown): Promise<void> {
    const { record } = this;
    for (let due = first; this.isWanted() && !record.state.stopCause; await this.changed.wait(RETRY_INTERVAL_MS)) {
      this.target.link.keepRenewalSocketOpen();
      if (timeLeft(due)) continue;
      due = startCountdown(due.durationMs);
      record.update({}); // the machine may have been suspended
      await this.#sendRenewal(this.target.link, this.isWanted).catch((error) => {
        if (error.reason === "revoked") record.markRevoked(error.message);
        else if ([...LEASE_ENDED_REASONS, "adopted"].includes(error.reason)) record.markEnded(error.message, error.reason);
      });
    }
  }
}
