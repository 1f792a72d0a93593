// Obtains locks in a session, and decides which requests share an owner there.

import { HOLD_FACTOR, left, now, span } from "../clock.js";
import { DeadlockError, type LockstepError, NotAcquiredError, RejectedError, UnavailableError } from "../errors.js";
import type { Terms } from "../protocol.js";
import { Claim } from "./claim.js";
import type { Core } from "./core.js";
import { Holding } from "./holding.js";
import { type Json, TRACEPARENT } from "./http.js";
import { reasonOf, type Wanted } from "./link.js";
import { nameHolders } from "./reads.js";
import { isMove } from "./router.js";
import { byBytes } from "./routes.js";
import { nanoseconds, type Session } from "./session.js";
import { within } from "./signal.js";

const FIRST_REPORT_MS = 10_000;
const POLL_MS = 50;
const REJOIN_AFTER_MS = 3000;
const REJOIN_EVERY_MS = 250;

let owners = 0;

/** An owner in the service. It has one request under way at a time, and its grants never exclude each other. */
class Owner {
  readonly number = ++owners;
  readonly claims = new Set<SessionClaim>();
  /** The claims that wait for their turn, and whether it has come. */
  readonly line = new Map<SessionClaim, () => boolean>();
  rejoinedAt = -Infinity;
  asking?: SessionClaim;

  constructor(readonly session: Session) {}

  wakeNext(): void {
    if (this.asking) return;
    for (const [claim, isFree] of this.line) if (isFree()) return claim.holding.changed.notify();
  }
}

const covers = (upper: string, path: string) => path.startsWith(upper) && (path.length === upper.length || path[upper.length] === "/");

export class SessionClaim extends Claim {
  /** The innermost first. */
  #enclosing: SessionClaim[];
  /** The enclosing leases. */
  readonly #leases: Claim[];
  #owner?: Owner;
  #attemptBegan = this.began;
  #reportAt: number;
  #inLine = false;

  constructor(core: Core, id: number, terms: Terms, enclosing: Claim[]) {
    super(core, id, terms);
    this.#enclosing = enclosing.filter((outer) => outer instanceof SessionClaim);
    this.#leases = enclosing.filter((outer) => !(outer instanceof SessionClaim));
    this.#reportAt = terms.campaign ? Infinity : this.began + FIRST_REPORT_MS;
  }

  override get session(): Session | undefined {
    return this.#owner?.session;
  }

  protected override heardAt(): number {
    if (this.#inLine) return now();
    return Math.max(this.#attemptBegan, (this.holding.queued ? this.session?.heardAt : this.session?.answeredAt) ?? 0);
  }

  protected override waitDeadline(): number {
    const deadline = super.waitDeadline();
    if (!this.session || this.holding.queued || this.target.rejection) return deadline;
    // It may be behind thousands of other requests of this process.
    return Math.max(deadline, Math.min(this.session.answeredAt + 1000, deadline + this.core.settings.timeoutMs));
  }

  protected override overdue(): Error {
    // The service does not count the time of an election.
    if (!this.holding.queued || now() - this.heardAt() >= 1000) return super.overdue();
    return new NotAcquiredError("others held the lock until the wait was over", "timed_out");
  }

  protected async obtain(): Promise<void> {
    try {
      // A request that ends with its session, or before the program has heard of its grant, needs a new place in the queue.
      while (this.wanted() && !(await this.#attempt())) {
        this.#attemptBegan = now();
        await this.giveBack();
      }
    } catch (error) {
      if (!(error instanceof NotAcquiredError) || error instanceof DeadlockError || !this.core.mayExplain()) throw error;
      throw new NotAcquiredError(error.message + (await this.#nameHolders(250)), error.reason);
    } finally {
      this.#enclosing = [];
    }
  }

  protected async giveBack(): Promise<boolean> {
    const owner = this.#owner;
    if (!owner) return true;
    this.holding.users--;
    const intact = this.holding.users > 0 || (await owner.session.free(this.holding));
    this.#leave(owner);
    return intact;
  }

  override async extend(holdMs: number, wanted: Wanted): Promise<void> {
    const [holding, session, hold] = [this.holding, this.session!, span(holdMs * HOLD_FACTOR)];
    const holdNs = nanoseconds(holdMs);
    for (const path of holding.paths) await session.send("LockService/Extend", { ...holding.names(path), holdNs }, wanted);
    if (left(hold) > holding.holdLeft) holding.update({ hold });
  }

  async #attempt(): Promise<boolean> {
    const lease = this.#leases.find((outer) => this.#overlaps(outer));
    if (lease) throw this.#waitsForItself(lease, "a lease cannot take further locks, and covers those below it");
    this.#enclosing = this.#enclosing.filter((outer) => outer.wanted() && !outer.holding.state.mustStop);
    const related = this.#enclosing.filter((outer) => this.#overlaps(outer));
    if (this.#reenter(related)) return true;
    this.target.link = related[0]?.target.link ?? this.target.choose(); // a held lock never moves
    const foreign = [...this.#enclosing, ...this.#leases].find((outer) => outer.wanted() && outer.target.link !== this.target.link);
    if (foreign && this.terms.waitMs === Infinity) {
      await this.core.router.fetch(foreign.target.link);
      if (!related.length && this.target.isOutdated()) return false;
      throw this.#hidesDeadlock(foreign);
    }
    if (this.#attemptBegan === this.began) this.core.rejectInOutage(this.target.link, this.terms);
    const owner = this.#chooseOwner(related);
    if (!this.#isFree(owner)) {
      await this.#awaitTurn(owner);
      return false; // the enclosing claims may have ended meanwhile
    }
    const { ttlMs } = owner.session;
    if ((this.terms.marginMs ?? 0) > ttlMs / 2) {
      throw new RejectedError(`the margin exceeds half of the TTL of the outer lock, which is ${ttlMs} ms: lengthen that`, "invalid");
    }
    const holding = new Holding(this.terms.paths, owner.number);
    this.#join(owner, holding);
    owner.asking = this;
    owner.session.waiting++;
    owner.session.holdings.add(holding);
    owner.session.acquire(holding, this.#request(), () => this.wanted() && !holding.settled);
    const apart = !related.length && this.#enclosing.length > 0 && this.#outerOwner() !== owner;
    while (this.wanted() && !holding.settled && !holding.error) {
      if (apart && this.#mayRejoin()) return false;
      if (!related.length && !holding.queued && owner.claims.size === 1 && this.target.isOutdated()) {
        this.#abandon(owner);
        return false;
      }
      await this.#wait(apart ? REJOIN_AFTER_MS / 3 : Infinity);
    }
    if (isMove(holding.error)) {
      await this.#followMove(holding.error, related);
      return false;
    }
    if (holding.error) throw holding.error;
    if (!this.wanted() || holding.fences.size < holding.paths.length) return false;
    this.#finishAsking(owner);
    return this.#confirm(owner.session);
  }

  #hidesDeadlock(outer: Claim): RejectedError {
    const where = `this call runs under ${outer.terms.paths[0]} of cluster ${outer.target.link.cluster}`;
    const why = `no cluster would see a deadlock with cluster ${this.target.link.cluster}`;
    return new RejectedError(`${where}, and ${why}: limit it with waitMs`, "cross_shard");
  }

  async #followMove(rejection: LockstepError, related: SessionClaim[]): Promise<void> {
    if (rejection.reason === "moved" && related.length && this.terms.paths.length > 1) {
      throw new RejectedError("the locks belong to different clusters: request them one by one", "cross_shard");
    }
    this.#attemptBegan = now();
    await this.giveBack();
    await this.target.redirect(rejection);
  }

  /** Withdraws the request in the background, because its cluster may never answer. Nobody else uses the owner. */
  #abandon(owner: Owner): void {
    this.holding.users = 0;
    void owner.session.free(this.holding);
    this.holding = new Holding(this.terms.paths);
    this.#leave(owner);
  }

  #leave(owner: Owner): void {
    this.#owner = undefined;
    owner.claims.delete(this);
    this.#finishAsking(owner);
  }

  #overlaps(other: Claim): boolean {
    return this.terms.paths.some((mine) => other.terms.paths.some((theirs) => covers(mine, theirs) || covers(theirs, mine)));
  }

  #join(owner: Owner, holding: Holding): void {
    this.#owner = owner;
    this.holding = holding;
    this.target.link = owner.session.link;
    owner.claims.add(this);
    const limit = Math.min(owner.session.ttlMs, this.terms.holdMs ?? Infinity);
    this.marginMs = this.terms.marginMs ?? limit / 6;
  }

  #finishAsking(owner: Owner): void {
    if (owner.asking === this) {
      owner.asking = undefined;
      owner.session.waiting--;
    }
    owner.wakeNext();
  }

  #request(): Json {
    const { paths, mode, waitMs, holdMs, link, traceparent } = this.terms;
    const [first, ...and] = [...paths].sort(byBytes).map((path) => ({ path, ...mode }));
    if (waitMs > 0 && waitMs < Infinity) this.holding.waitUntil = this.began + waitMs;
    const holdNs = holdMs && nanoseconds(holdMs);
    return { ...first, and, owner: this.holding.owner, waitNs: waitMs ? -1 : 0, holdNs, link, [TRACEPARENT]: traceparent };
  }

  /** Shares the grants of an enclosing claim, on request. Shared locks always do: they must not queue behind a waiting writer. */
  #reenter(related: SessionClaim[]): boolean {
    const { paths, mode, reentrant } = this.terms;
    const outer = related.find(({ terms }) => {
      const same = JSON.stringify(terms.mode) === JSON.stringify(mode);
      const allowed = (same && mode.mode === "MODE_SHARED") || (reentrant && (same || terms.mode.mode === "MODE_EXCLUSIVE"));
      return allowed && paths.every((path) => terms.paths.includes(path));
    });
    if (!outer) return false;
    this.#join(outer.#owner!, outer.holding);
    this.holding.users++;
    this.marginMs = outer.marginMs;
    return true;
  }

  #waitsForItself(outer: Claim, advice: string): DeadlockError {
    const message = `this call runs under ${outer.terms.paths[0]}, and would wait for itself: ${advice}`;
    return new DeadlockError(message, this.terms.waitMs ? "deadlock" : "held");
  }

  #chooseOwner(related: SessionClaim[]): Owner {
    const { paths, mode, ttlMs } = this.terms;
    const same = related.filter((outer) => paths.some((path) => outer.terms.paths.includes(path)));
    if (same[0]) {
      const taken = [...new Map(same.map((outer) => [outer.holding, outer.terms.mode.permits ?? Infinity])).values()];
      const fits = same.length === related.length && taken.reduce((sum, permits) => sum + permits, mode.permits ?? 0) <= (mode.of ?? 0);
      if (fits) return new Owner(this.core.session(this.target.link, ttlMs)); // an owner has one grant of a lock
      if (this.terms.reentrant || same[0].terms.mode.mode === "MODE_SHARED") {
        throw this.#waitsForItself(same[0], "that grant does not cover this request, so release it first");
      }
      throw this.#waitsForItself(same[0], "pass detached: true if the outer work does not wait for this call, else reentrant: true");
    }
    if (related.some((outer) => outer.#owner !== related[0]!.#owner)) throw this.#waitsForItself(related[0]!, "take the upper lock first");
    if (related[0]) return related[0].#owner!;
    return this.#unusedOuterOwner() ?? new Owner(this.core.session(this.target.link, ttlMs));
  }

  /** Returns the owner of the innermost enclosing claim in the same cluster. */
  #outerOwner(): Owner | undefined {
    const outer = this.#enclosing.find(({ target }) => target.link === this.target.link);
    return outer && outer.#owner;
  }

  /** Sharing the owner of an unrelated lock only lets the service find deadlocks. So it is not worth a wait. */
  #unusedOuterOwner(): Owner | undefined {
    const owner = this.#outerOwner();
    const alone = owner && owner.claims.size === this.#enclosing.filter((outer) => outer.#owner === owner).length;
    return alone && (this.terms.ttlMs ?? this.core.settings.ttlMs) === owner.session.ttlMs ? owner : undefined;
  }

  /** Reports whether to give up the place in the queue and ask as the outer owner, because the wait may be a hidden deadlock. */
  #mayRejoin(): boolean {
    const outer = this.holding.queued && now() - this.#attemptBegan > REJOIN_AFTER_MS && this.#unusedOuterOwner();
    if (!outer || now() - outer.rejoinedAt < REJOIN_EVERY_MS) return false;
    outer.rejoinedAt = now();
    return true;
  }

  #rivals(owner: Owner): SessionClaim[] {
    return [...owner.claims].filter((other) => this.#overlaps(other) && !this.#enclosing.includes(other));
  }

  #isFree(owner: Owner): boolean {
    return !owner.asking && !this.#rivals(owner).length;
  }

  #closesCycle(owner: Owner): boolean {
    const awaited = new Set(this.#rivals(owner));
    for (const rival of awaited) {
      const inner = [...owner.line.keys()].filter((claim) => claim.#enclosing.includes(rival));
      for (const next of inner.flatMap((claim) => claim.#rivals(owner))) awaited.add(next);
    }
    return this.#enclosing.some((outer) => awaited.has(outer));
  }

  /** The service lets all requests of one owner in. So those that are not nested in each other must exclude each other here. */
  async #awaitTurn(owner: Owner): Promise<void> {
    const end = this.began + this.terms.waitMs;
    if (this.#closesCycle(owner)) {
      throw new DeadlockError("calls within one outer lock would wait for each other: release your locks, then try again", "deadlock");
    }
    owner.line.set(this, () => this.#isFree(owner));
    this.#inLine = true;
    try {
      while (this.wanted() && !this.#isFree(owner)) {
        const briefly = owner.asking && !owner.asking.holding.queued;
        if (now() >= end && !briefly) {
          throw new NotAcquiredError("another call within the same outer lock is ahead", this.terms.waitMs ? "timed_out" : "held");
        }
        await this.#wait(Math.max(end - now(), POLL_MS));
      }
    } finally {
      owner.line.delete(this);
      this.#inLine = false;
      this.#attemptBegan = now();
      setImmediate(() => owner.wakeNext()); // in case this claim does not use its turn
    }
  }

  #wait(ms: number): Promise<void> {
    if (now() >= this.#reportAt) {
      this.#reportAt = now() + 2 * (now() - this.began);
      const waits = `still waiting for ${this.terms.paths.join(", ")} after ${Math.round((now() - this.began) / 1000)} s`;
      if (this.core.mayExplain()) void this.#report(waits);
    }
    return this.holding.changed.wait(Math.min(ms, this.#reportAt - now()));
  }

  async #report(waits: string): Promise<void> {
    const moving = this.target.rejection && !this.holding.queued;
    this.target.link.log("warn", waits + (moving ? `; ${this.target.unavailable().message}` : await this.#nameHolders(2000)));
  }

  /** Returns a clause that says who is in the way, or nothing if the service does not tell in time. */
  async #nameHolders(ms: number): Promise<string> {
    const end = now() + ms;
    const { link } = this.target;
    const isOwn = (session: string) => this.core.ownsSession(link, session);
    const asked = nameHolders(link, this.terms.paths, isOwn, () => now() < end).catch(() => "");
    return within(ms, asked, "");
  }

  /** Makes sure that the program can begin to work under the grants. */
  async #confirm(session: Session): Promise<boolean> {
    const { holding, terms, wanted } = this;
    try {
      // The event of the grant may have been on its way for any time.
      if (terms.holdMs && !holding.state.hold) {
        const sent = span();
        const { validated } = await session.call("LockService/Validate", { ...holding.names(terms.paths[0]!), forHold: true }, wanted);
        holding.update({ hold: { ...sent, length: ((validated.holdRemainingNs ?? 0) / 1e6) * HOLD_FACTOR } });
      }
      if (terms.value) await this.setValue(terms.value, true, wanted);
    } catch (error) {
      if (error instanceof UnavailableError || ["not_holder", "revoked"].includes(reasonOf(error))) return false;
      throw error;
    }
    const enough = this.marginMs + session.ttlMs / 6;
    while (wanted() && !holding.state.mustStop && left(session.validity) <= enough) await holding.changed.wait(POLL_MS);
    return !holding.state.mustStop && holding.holdLeft > this.marginMs;
  }
}
