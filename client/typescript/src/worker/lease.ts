// Leases, which one process takes and another one adopts.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { left, now, type Span, span } from "../clock.js";
import { LockLostError, UnavailableError } from "../errors.js";
import { Claim } from "./claim.js";
import type { Core } from "./core.js";
import { type Json, TRACEPARENT } from "./http.js";
import { type Link, reasonOf, RPC_TIMEOUT_MS, type Wanted } from "./link.js";
import { isMove } from "./router.js";

const ENDED = ["lease_ended", "lease_unknown", "not_holder", "revoked"];
const TICK_MS = 250;
const REPEAT_AFTER_MS = 4000; // the service keeps a place for 6 s after a request has ended

/** Returns false if the lease had ended. */
async function release(core: Core, link: Link, secret: string): Promise<boolean> {
  const end = now() + core.settings.timeoutMs;
  const outcome = await link.call("LeaseService/Release", { secret }, () => now() < end).catch((error) => error);
  return !ENDED.includes(reasonOf(outcome));
}

/** Takes a lease, and releases it unless the program has taken it over. */
export class LeaseRequest extends Claim {
  secret = randomBytes(16).toString("hex");
  protected heard = this.began;
  /** The cluster may have the request, or still get it. */
  #sent = false;

  protected override heardAt(): number {
    return this.heard;
  }

  protected async obtain(): Promise<void> {
    const { terms, core } = this;
    const [first, ...and] = terms.locks ?? terms.paths.map((path) => ({ path }));
    const { link, traceparent } = terms;
    const { label, host } = core.settings;
    const request = { ...first, and, label, host, link, [TRACEPARENT]: traceparent, ttlMs: Math.round(terms.ttlMs!) };
    for (let tries = 0; this.wanted(); ) {
      const [cluster, sent] = [this.#chooseCluster(), now()];
      // A short wait must notice a silent cluster in time to ask the others for their routes.
      const timeoutMs = cluster.federated && terms.waitMs < RPC_TIMEOUT_MS ? RPC_TIMEOUT_MS : REPEAT_AFTER_MS;
      this.#sent = true;
      const rest = Math.round(Math.min(Math.max(this.began + terms.waitMs - sent, 1), 2e9));
      const body = { ...request, secret: this.secret, waitMs: terms.waitMs === Infinity ? -1 : terms.waitMs && rest };
      try {
        return this.holding.add(await cluster.attempt("LeaseService/Acquire", body, undefined, timeoutMs));
      } catch (error) {
        if (isMove(error)) {
          this.heard = now();
          this.#sent = tries > 0; // a copy without an answer may still arrive
          await this.target.redirect(error);
          continue;
        }
        if (reasonOf(error) === "lease_ended") this.secret = randomBytes(16).toString("hex"); // it has lost its place
        else if (!(error instanceof UnavailableError)) throw error;
        else if (now() - sent > REPEAT_AFTER_MS - TICK_MS && cluster.answeredAt > sent) this.heard = now(); // a wait in the queue
        await cluster.backOff(++tries);
      }
    }
  }

  /** A request that leaves a cluster is withdrawn there, and gets a new secret. So no secret has two leases. */
  #chooseCluster(): Link {
    if (this.#sent && this.target.isOutdated()) {
      void release(this.core, this.target.link, this.secret);
      this.secret = randomBytes(16).toString("hex");
    }
    return this.target.choose();
  }

  override end(): Promise<boolean> {
    if (this.wanted() && !this.granted) void this.giveBack(); // the request may be waiting at a node
    return super.end();
  }

  protected async giveBack(): Promise<boolean> {
    return !this.#sent || release(this.core, this.target.link, this.secret);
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
    const answer = await this.#find().catch((error) => {
      throw ENDED.includes(reasonOf(error)) ? new LockLostError(error.message, error.reason) : error;
    });
    for (const grant of [answer, ...(answer.and ?? [])]) this.holding.add(grant);
    this.terms.paths = [...this.holding.fences.keys()];
    this.#request.token = answer.token;
    void this.#renew();
  }

  protected async giveBack(): Promise<boolean> {
    return !this.granted || release(this.core, this.target.link, this.#request.secret); // after a failure, the program may try again
  }

  /** A secret does not name its cluster, so this extends the lease at all of them. It is unknown only if all say so. */
  async #find(): Promise<Json> {
    const { router } = this.core;
    const outcomes = new Map<Link, { answer?: Json; lease?: Span; error?: unknown }>();
    let searching = true;
    const ask = async (link: Link) => {
      outcomes.set(link, {});
      try {
        outcomes.set(link, await this.#extend(link, () => searching && !link.removed));
      } catch (error) {
        const mayBeElsewhere = reasonOf(error) === "lease_unknown" && (await link.isFederated());
        while (mayBeElsewhere && searching && !(await router.fetch(link))) await sleep(TICK_MS); // its table may have further clusters
        outcomes.set(link, { error });
      }
      this.holding.changed.notify();
    };
    try {
      for (; this.wanted(); await this.holding.changed.wait(TICK_MS)) {
        const [links, errors] = [router.links(), [] as unknown[]];
        for (const link of links) {
          if (!outcomes.has(link)) void ask(link);
          const { answer, lease, error } = outcomes.get(link)!;
          if (error) errors.push(error);
          else this.target.link = link; // it has the lease, or has not answered
          if (!answer) continue;
          this.holding.update({ lease });
          return answer;
        }
        const telling = errors.filter((error) => reasonOf(error) !== "lease_unknown");
        if (errors.length === links.length || telling.some((error) => ENDED.includes(reasonOf(error)))) throw telling[0] ?? errors[0];
      }
    } finally {
      searching = false;
    }
    throw this.target.unavailable();
  }

  async #extend(link: Link, wanted: Wanted): Promise<{ answer: Json; lease: Span }> {
    const sent = span();
    const answer = await link.call("LeaseService/Extend", this.#request, wanted);
    return { answer, lease: { ...sent, length: answer.validForMs ?? Infinity } };
  }

  async #renew(): Promise<void> {
    const { holding } = this;
    for (let due = span(this.core.settings.ttlMs / 6); this.wanted() && !holding.state.mustStop; await holding.changed.wait(TICK_MS)) {
      if (left(due)) continue;
      due = span(due.length);
      holding.update({}); // the machine may have been suspended
      const extended = this.#extend(this.target.link, this.wanted).then(({ lease }) => holding.update({ lease }));
      await extended.catch((error) => {
        if (error.reason === "revoked") holding.revoke(error.message);
        else if (ENDED.includes(error.reason)) holding.end(error.message, error.reason);
      });
    }
  }
}
