// Leases, which one process takes and another one adopts.

import { randomBytes } from "node:crypto";
import { left, now, span } from "../clock.js";
import { LockLostError, UnavailableError } from "../errors.js";
import { Claim } from "./claim.js";
import type { Core } from "./core.js";
import { type Json, TRACEPARENT } from "./http.js";
import { reasonOf } from "./link.js";

const ENDED = ["lease_ended", "lease_unknown", "not_holder", "revoked"];
const TICK_MS = 250;
const REPEAT_AFTER_MS = 4000; // the service keeps a place for 6 s after a request has ended

/** Returns false if the lease had ended. */
async function release(core: Core, secret: string): Promise<boolean> {
  const end = now() + core.settings.timeoutMs;
  const outcome = await core.link.call("LeaseService/Release", { secret }, () => now() < end).catch((error) => error);
  return !ENDED.includes(reasonOf(outcome));
}

/** Takes a lease, and releases it unless the program has taken it over. */
export class LeaseRequest extends Claim {
  secret = randomBytes(16).toString("hex");
  protected heard = this.began;

  protected override heardAt(): number {
    return this.heard;
  }

  protected async obtain(): Promise<void> {
    const { terms, core } = this;
    const [first, ...and] = terms.locks ?? terms.paths.map((path) => ({ path }));
    const { link, traceparent } = terms;
    const request = { ...first, and, label: core.settings.label, link, [TRACEPARENT]: traceparent, ttlMs: Math.round(terms.ttlMs!) };
    for (let tries = 1; this.wanted(); await core.link.backOff(tries++)) {
      const sent = now();
      const rest = Math.round(Math.min(Math.max(this.began + terms.waitMs - sent, 1), 2e9));
      const body = { ...request, secret: this.secret, waitMs: terms.waitMs === Infinity ? -1 : terms.waitMs && rest };
      try {
        return this.holding.add(await core.link.attempt("LeaseService/Acquire", body, undefined, REPEAT_AFTER_MS));
      } catch (error) {
        if (reasonOf(error) === "lease_ended") this.secret = randomBytes(16).toString("hex"); // it has lost its place
        else if (!(error instanceof UnavailableError)) throw error;
        else if (now() - sent > REPEAT_AFTER_MS - TICK_MS && core.link.answeredAt > sent) this.heard = now(); // a wait in the queue
      }
    }
  }

  override end(): Promise<boolean> {
    if (this.wanted() && !this.granted) void this.giveBack(); // the request may be waiting at a node
    return super.end();
  }

  protected giveBack(): Promise<boolean> {
    return release(this.core, this.secret);
  }
}

/** Extends a lease until the program releases it. */
export class Adoption extends Claim {
  readonly #request: Json;

  constructor(core: Core, id: number, secret: string, marginMs: number) {
    super(core, id, { paths: ["the lease"], mode: { mode: "" }, waitMs: Infinity });
    this.#request = { secret, ttlMs: Math.round(core.settings.ttlMs) };
    this.marginMs = marginMs;
  }

  protected async obtain(): Promise<void> {
    const answer = await this.#extend().catch((error) => {
      throw ENDED.includes(reasonOf(error)) ? new LockLostError(error.message, error.reason) : error;
    });
    for (const grant of [answer, ...(answer.and ?? [])]) this.holding.add(grant);
    this.terms.paths = [...this.holding.fences.keys()];
    this.#request.token = answer.token;
    void this.#renew();
  }

  protected async giveBack(): Promise<boolean> {
    return !this.granted || release(this.core, this.#request.secret); // after a failure, the program may try again
  }

  async #extend(): Promise<Json> {
    const sent = span();
    const answer = await this.core.link.call("LeaseService/Extend", this.#request, this.wanted);
    this.holding.update({ lease: { ...sent, length: answer.validForMs ?? Infinity } });
    return answer;
  }

  async #renew(): Promise<void> {
    const { holding } = this;
    for (let due = span(this.core.settings.ttlMs / 6); this.wanted() && !holding.state.mustStop; await holding.changed.wait(TICK_MS)) {
      if (left(due)) continue;
      due = span(due.length);
      holding.update({}); // the machine may have been suspended
      await this.#extend().catch((error) => {
        if (error.reason === "revoked") holding.revoke(error.message);
        else if (ENDED.includes(error.reason)) holding.end(error.message, error.reason);
      });
    }
  }
}
