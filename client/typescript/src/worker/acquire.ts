// Acquires locks in the client's session, across session expiry and moves.

import { HOLD_FACTOR, left, now, span } from "../clock.js";
import { DeadlockError, NotAcquiredError, RejectedError, UnavailableError } from "../errors.js";
import type { Terms } from "../protocol.js";
import { Claim, type Context } from "./claim.js";
import { Holding } from "./holding.js";
import { type Json, nanoseconds, TRACEPARENT } from "./http.js";
import { reasonOf } from "./link.js";
import { nameHolders } from "./reads.js";
import { isMove } from "./router.js";
import { byBytes } from "./routes.js";
import type { Session } from "./session.js";
import { within } from "./signal.js";

const FIRST_REPORT_MS = 10_000;
const POLL_MS = 50;

export class SessionClaim extends Claim {
  #reportAt: number;

  constructor(
    context: Context,
    terms: Terms,
    readonly owner: number,
    /** Returns the claims in which this one is nested. */
    readonly outers: () => Claim[],
  ) {
    super(context, terms);
    this.#reportAt = terms.campaign ? Infinity : this.began + FIRST_REPORT_MS;
  }

  protected async obtain(): Promise<void> {
    try {
      while (!(await this.#attempt()) && this.wanted()) {
        const { error } = this.holding;
        void this.free(); // in the background, because that cluster may never respond
        this.session = undefined;
        this.holding = new Holding(this.terms, this.changed);
        this.updateSendQueues();
        this.attemptBegan = now();
        if (isMove(error)) await this.target.redirect(error);
      }
    } catch (error) {
      if (!(error instanceof NotAcquiredError) || error instanceof DeadlockError || !this.context.mayExplain()) throw error;
      this.leaveSendQueues();
      throw new NotAcquiredError(error.message + (await this.#nameHolders(250)), error.reason);
    }
  }

  protected async free(): Promise<boolean> {
    return this.session?.free(this.holding) ?? true;
  }

  /** Makes one server request. It returns false if the claim needs another one. */
  async #attempt(): Promise<boolean> {
    // Earlier calls may be blocked by a move, which may be waiting for the outer grant.
    const nested = this.outers().length > 0;
    await this.#waitUntil(() => this.head() === this || (nested && !!this.head().target.rejection), nested ? POLL_MS : Infinity);
    await this.#chooseCluster();
    if (this.waitLeftMs() <= 0) this.leaveSendQueues(); // no need to queue
    if (!this.wanted()) return false;
    const session = this.context.session(this.target.link);
    const holding = new Holding(this.terms, this.changed, this.owner);
    this.session = session;
    this.holding = holding;
    holding.onUpdate = () => this.updateSendQueues(); // if the session expires, before any claim starts over
    void session.acquire(holding, () => this.#request());
    const decided = () => holding.settled || !!holding.error;
    await this.#waitUntil(() => decided() || holding.queued || this.target.isOutdated());
    if (holding.queued) {
      this.updateSendQueues();
      await this.#waitUntil(decided);
    }
    if (holding.error && !isMove(holding.error)) throw holding.error;
    return this.wanted() && holding.fences.size === holding.paths.length && this.#confirm(session);
  }

  /** Requires a wait limit for nested calls across clusters, where deadlocks cannot be detected. */
  async #chooseCluster(): Promise<void> {
    const findForeign = () => this.outers().find((outer) => outer.wanted() && outer.target.link !== this.target.link);
    this.target.choose();
    const suspect = this.terms.waitMs === Infinity && findForeign();
    if (!suspect) return;
    await this.context.router.fetch(suspect.target.link); // the table may be outdated
    const { cluster } = this.target.choose();
    const outer = findForeign();
    if (!outer) return;
    const where = `this call is nested in ${outer.terms.paths[0]} of cluster ${outer.target.link.cluster}`;
    throw new RejectedError(`${where}, and a deadlock with cluster ${cluster} cannot be detected: set waitMs`, "cross_shard");
  }

  #request(): Json {
    const { paths, mode, waitMs, holdMs, link, traceparent } = this.terms;
    const [first, ...additionalLocks] = [...paths].sort(byBytes).map((path) => ({ path, ...mode }));
    const waitNs = waitMs === Infinity ? -1 : waitMs && nanoseconds(Math.max(this.waitLeftMs(), 1));
    return {
      ...first,
      additionalLocks,
      owner: this.owner,
      waitNs,
      holdNs: holdMs && nanoseconds(holdMs),
      link,
      [TRACEPARENT]: traceparent,
    };
  }

  /** Makes sure that the application has time to start working under the grants. */
  async #confirm(session: Session): Promise<boolean> {
    const { holding, terms, wanted } = this;
    const { owner, path, token } = holding.identify(terms.paths[0]!);
    try {
      // The grant event may have been delayed for any length of time.
      if (terms.holdMs && !holding.state.hold) {
        const sent = span();
        const { validated } = await session.call("LockService/Validate", { owner, path, token, forHoldTime: true }, wanted);
        holding.update({ hold: { ...sent, length: ((validated.holdRemainingNs ?? 0) / 1e6) * HOLD_FACTOR } });
      }
      if (terms.value) await session.setValue({ path, token, data: terms.value, ephemeral: true }, wanted);
    } catch (error) {
      if (error instanceof UnavailableError || ["not_holder", "revoked"].includes(reasonOf(error))) return false;
      throw error;
    }
    const enough = terms.marginMs + session.ttlMs / 6;
    while (wanted() && !holding.state.mustStop && left(session.validity) <= enough) await this.changed.wait(POLL_MS);
    return !holding.state.mustStop && left(holding.state.hold) > terms.marginMs;
  }

  async #waitUntil(condition: () => boolean, pollMs = Infinity): Promise<void> {
    while (this.wanted() && !condition()) {
      if (now() >= this.#reportAt) void this.#reportLongWait();
      await this.changed.wait(Math.min(this.#reportAt - now(), pollMs));
    }
  }

  async #reportLongWait(): Promise<void> {
    const waitedMs = now() - this.began;
    this.#reportAt = now() + 2 * waitedMs;
    if (!this.context.mayExplain()) return;
    const moving = this.target.rejection && !this.holding.queued;
    const cause = moving ? `; ${this.target.unavailable().message}` : await this.#nameHolders(2000);
    this.target.link.log("warn", `still waiting for ${this.terms.paths.join(", ")} after ${Math.round(waitedMs / 1000)} s${cause}`);
  }

  /** Returns a clause that names the blocking holder, or "" if the server does not respond in time. */
  #nameHolders(ms: number): Promise<string> {
    const end = now() + ms;
    const clause = nameHolders(this.target.link, this.terms.paths, this.session?.id, () => now() < end).catch(() => "");
    return within(ms, clause, "");
  }
}
