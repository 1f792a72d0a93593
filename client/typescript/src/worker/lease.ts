// Leases that are acquired by one process and adopted by another.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { left, now, type Span, span } from "../clock.js";
import { LockLostError, type LockstepError, UnavailableError } from "../errors.js";
import type { Terms } from "../protocol.js";
import { Claim, type Context } from "./claim.js";
import { type Json, TRACEPARENT } from "./http.js";
import { type Link, reasonOf, type Wanted } from "./link.js";
import { isMove } from "./router.js";

const ENDED = ["lease_ended", "lease_unknown", "not_holder", "revoked"];
const TICK_MS = 250;
const MAX_POLL_MS = 1000;
const LONG_POLL_MS = 3000; // the server keeps a queue position for 6 s without a request

const newSecret = () => randomBytes(16).toString("hex");

/** Returns false if the lease had already ended. */
async function release(link: Link, lease: { secret: string; adopter?: string }, wanted: Wanted): Promise<boolean> {
  const outcome = await link.call("LeaseService/Release", lease, wanted).catch((error) => error);
  return !ENDED.includes(reasonOf(outcome));
}

/** Acquires a lease, and releases it unless the application has received its secret. */
export class LeaseRequest extends Claim {
  secret = newSecret();
  /** The cluster may have the request, or may still receive it. */
  #sent = false;

  constructor(
    context: Context,
    terms: Terms,
    readonly ttlMs: number,
  ) {
    super(context, terms);
  }

  protected async obtain(): Promise<void> {
    while (this.wanted() && this.head() !== this) await this.changed.wait(Math.max(this.waitLeftMs(), TICK_MS));
    if (this.waitLeftMs() <= 0) this.leaveSendQueues(); // no need to queue
    while (this.wanted()) {
      const response = await this.#poll();
      const lease = response?.queued ? await this.#waitInQueue() : response;
      if (lease) return this.holding.add(lease);
    }
  }

  protected async free(): Promise<boolean> {
    const end = now() + this.context.settings.timeoutMs;
    return !this.#sent || release(this.target.link, { secret: this.secret }, () => now() < end);
  }

  /** Returns nothing if the request must start over. */
  async #poll(): Promise<Json> {
    const link = this.#sent ? this.target.link : this.target.choose();
    this.#sent = true;
    try {
      const wantedHere = () => this.wanted() && !this.target.isOutdated();
      const response = await link.call("LeaseService/Acquire", { ...this.#request(), poll: true }, wantedHere);
      link.decidedAt = now();
      return response;
    } catch (error) {
      if (!(error instanceof UnavailableError)) link.decidedAt = now();
      if (!(error instanceof UnavailableError || isMove(error) || reasonOf(error) === "lease_ended")) throw error;
      this.holding.queued = false;
      this.updateSendQueues();
      if (reasonOf(error) !== "moving" && this.wanted()) this.#startOver();
      if (isMove(error)) await this.target.redirect(error);
    }
  }

  /** Withdraws the request and replaces its secret, so that two clusters never have leases with the same secret. */
  #startOver(): void {
    void this.free();
    this.secret = newSecret();
    this.#sent = false;
  }

  /** Returns the lease, or nothing when it is time to poll again. */
  async #waitInQueue(): Promise<Json> {
    this.holding.queued = true;
    this.updateSendQueues();
    const pollAt = now() + Math.min(this.ttlMs / 4, MAX_POLL_MS, Math.max(this.waitLeftMs(), TICK_MS));
    const ms = Math.min(LONG_POLL_MS, this.context.settings.timeoutMs / 2);
    const lease = await this.target.link.longPoll("LeaseService/Acquire", this.#request(), ms);
    if (!lease) await sleep(Math.max(pollAt - now(), 0));
    return lease;
  }

  #request(): Json {
    const { paths, waitMs, link, traceparent } = this.terms;
    const { label, host } = this.context.settings;
    const [first, ...additionalLocks] = paths.map((path) => ({ path }));
    const rest = Math.round(Math.min(Math.max(this.waitLeftMs(), 1), 2e9));
    const times = { ttlMs: Math.round(this.ttlMs), waitMs: waitMs === Infinity ? -1 : waitMs && rest };
    return { ...first, additionalLocks, ...times, secret: this.secret, label, host, link, [TRACEPARENT]: traceparent };
  }
}

/** Adopts a lease, and extends it until the application releases it. */
export class Adoption extends Claim {
  readonly #lease: { secret: string; adopter: string; token?: string };
  readonly #errors = new Map<Link, LockstepError>();

  constructor(context: Context, secret: string, marginMs: number) {
    super(context, { paths: ["the lease"], mode: { mode: "MODE_EXCLUSIVE" }, waitMs: Infinity, marginMs }, []);
    this.#lease = { secret, adopter: newSecret() };
  }

  /** Tries every cluster, since the secret does not identify one. The lease is unknown only if no cluster has it. */
  protected async obtain(): Promise<void> {
    const firstRenewal = span(this.context.settings.ttlMs / 6);
    const asked = new Set<Link>();
    while (this.#isSearching()) {
      const errors = [...this.#errors.values()];
      const ended = errors.find((error) => error.reason !== "lease_unknown" && [...ENDED, "adopted"].includes(error.reason));
      const open = this.context.router.links().filter((link) => !this.#errors.has(link));
      if (ended || !open[0]) {
        const error = ended ?? errors.find(({ reason }) => reason !== "lease_unknown") ?? errors[0]!;
        throw ENDED.includes(error.reason) ? new LockLostError(error.message, error.reason) : error;
      }
      this.target.link = open[0]; // reported in timeout errors
      for (const link of open.filter((link) => !asked.has(link))) {
        asked.add(link);
        void this.#adoptAt(link);
      }
      await this.changed.wait(TICK_MS);
    }
    void this.#renew(firstRenewal);
    // Validity counts from the first attempt, so an outage may have used it up.
    while (this.wanted() && !this.holding.state.mustStop && this.validMs() <= this.terms.marginMs + firstRenewal.length) {
      await this.changed.wait();
    }
  }

  protected async free(): Promise<boolean> {
    const { link } = this.target;
    const { secret, adopter, token } = this.#lease; // a token would be rejected if only its lock was force-released
    return !token || release(link, { secret, adopter }, () => !link.removed);
  }

  readonly #isSearching = () => this.wanted() && !this.#lease.token;

  async #adoptAt(link: Link): Promise<void> {
    try {
      await this.#extend("Adopt", link, () => this.#isSearching() && !link.removed);
    } catch (error) {
      const mayBeElsewhere = reasonOf(error) === "lease_unknown" && (await link.isFederated());
      while (mayBeElsewhere && this.#isSearching() && !(await this.context.router.fetch(link))) await sleep(TICK_MS);
      this.#errors.set(link, error as LockstepError);
      this.changed.notify();
    }
  }

  async #extend(method: "Adopt" | "Extend", link: Link, wanted: Wanted): Promise<void> {
    const sent = span();
    const response = await link.call(`LeaseService/${method}`, { ...this.#lease, ttlMs: Math.round(this.context.settings.ttlMs) }, wanted);
    if (this.#lease.token && link !== this.target.link) return; // another cluster has a lease with the same secret
    this.target.link = link;
    this.#lease.token = response.token;
    for (const grant of [response, ...(response.additionalGrants ?? [])]) this.holding.add(grant);
    this.holding.update({ lease: { ...sent, length: response.validForMs ?? 0 } });
    if (!this.wanted() && !this.granted) await this.free(); // no other process can adopt it now
  }

  async #renew(first: Span): Promise<void> {
    const { holding } = this;
    for (let due = first; this.wanted() && !holding.state.mustStop; await this.changed.wait(TICK_MS)) {
      if (left(due)) continue;
      due = span(due.length);
      holding.update({}); // the machine may have been suspended
      await this.#extend("Extend", this.target.link, this.wanted).catch((error) => {
        if (error.reason === "revoked") holding.revoke(error.message, () => this.end());
        else if ([...ENDED, "adopted"].includes(error.reason)) holding.end(error.message, error.reason);
      });
    }
  }
}
