// What one client has in the worker thread: its sessions, its claims and its watches.

import { budget } from "../budget.js";
import { left, now } from "../clock.js";
import { RejectedError, UnavailableError } from "../errors.js";
import { type Message, RELEASE_PATIENCE_MS, type Requests, type Settings, type Terms } from "../protocol.js";
import { SessionClaim } from "./acquire.js";
import type { Claim } from "./claim.js";
import { Adoption, LeaseRequest } from "./lease.js";
import type { Link, Wanted } from "./link.js";
import { Merge } from "./merge.js";
import { PermitRequest } from "./permits.js";
import { explain, getValue, setValue } from "./reads.js";
import { Router, Target } from "./router.js";
import { Session } from "./session.js";
import { within } from "./signal.js";
import { Topics } from "./watch.js";

const MAX_WAITING = 3500; // of the 4,096 that a session may have; the rest is for nested requests
const IDLE_LASTS_MS = 60_000;
const MAX_IDLE_SESSIONS = 2;
const WITHDRAW_PATIENCE_MS = 500;

/** A handler may return a function, whose result is then sent without a pause. */
type Result<T> = Promise<T | (() => T)>;
type Handlers = { [M in keyof Requests]: (id: number, ...args: Parameters<Requests[M]>) => Result<ReturnType<Requests[M]>> };

/** Reports whether nothing uses a session that may have expired, in an outage or while the process was paused. */
function isStale(session: Session): boolean {
  if (session.writing || left(session.validity)) return false;
  for (const holding of session.holdings) if (holding.users) return false;
  return true;
}

export class Core implements Handlers {
  readonly router: Router;
  readonly claims = new Map<number, Claim>();
  readonly permitQueues = new Map<string | Link, Set<PermitRequest>>();
  readonly mayExplain = budget();
  readonly #watches = new Map<number, Merge>();
  readonly #topics = new Map<Link, Topics>();
  readonly #sweeper = setInterval(() => this.#endIdleSessions(), IDLE_LASTS_MS / 6);
  #sessions: Session[] = [];

  constructor(
    readonly settings: Settings,
    readonly announce: (message: Message) => void,
  ) {
    const log: Link["log"] = (level, message) => announce({ kind: "log", level, message });
    this.router = new Router(settings.config, log, () => this.#wakeRequests());
  }

  topics(link: Link): Topics {
    if (!this.#topics.has(link)) this.#topics.set(link, new Topics(link));
    return this.#topics.get(link)!;
  }

  /** Throws an UnavailableError for a request with a limit while the circuit breaker is open. */
  rejectInOutage(link: Link, { waitMs }: Terms): void {
    if (waitMs === Infinity || !this.settings.circuitBreaker || !link.breaker.isOpen) return;
    throw new UnavailableError(`the service is down, and the circuit breaker is open: ${link.unavailable().message}`, "circuit_open");
  }

  ownsSession(link: Link, id: string): boolean {
    return this.#sessions.some((one) => one.link === link && one.id === id);
  }

  /** Returns the session for a new owner. */
  session(link: Link, ttlMs = this.settings.ttlMs): Session {
    const fits = (one: Session) => one.link === link && one.ttlMs === ttlMs;
    const found = this.#sessions.find((one) => fits(one) && !one.over && one.waiting < MAX_WAITING && !isStale(one));
    if (found) return found;
    this.#endIdleSessions();
    this.#sessions.push(new Session(link, ttlMs, this.settings, this.announce));
    return this.#sessions.at(-1)!;
  }

  async acquire(id: number, terms: Terms, enclosing: number[]) {
    const outers = enclosing.flatMap((outer) => this.claims.get(outer) ?? []);
    const claim = new SessionClaim(this, id, terms, outers);
    await claim.begin();
    return () => claim.describe();
  }

  async adopt(id: number, secret: string, marginMs: number) {
    const claim = new Adoption(this, id, secret, marginMs);
    await claim.begin();
    return () => claim.describe();
  }

  async acquireLease(id: number, terms: Terms) {
    const claim = terms.locks ? new PermitRequest(this, id, terms) : new LeaseRequest(this, id, terms);
    this.rejectInOutage(claim.target.link, terms);
    const path = terms.paths[0]!;
    await claim.begin();
    return { path, ...claim.holding.fences.get(path)!, secret: claim.secret };
  }

  async keepLease(_: number, claim: number) {
    this.claims.delete(claim);
  }

  async release(_: number, of: number) {
    const [claim, watching] = [this.claims.get(of), this.#watches.get(of)];
    this.#watches.delete(of);
    watching?.close();
    if (!claim) return "done";
    const outcome = claim.end().then((intact) => (intact ? "done" : "taken"));
    return within<ReturnType<Requests["release"]>>(claim.granted ? RELEASE_PATIENCE_MS : WITHDRAW_PATIENCE_MS, outcome, "late");
  }

  extend(_: number, of: number, holdMs: number) {
    return this.#whileHeld(of, (claim, wanted) => claim.extend(holdMs, wanted));
  }

  setGrantValue(_: number, of: number, value: string, untilReleased: boolean) {
    return this.#whileHeld(of, (claim, wanted) => claim.setValue(value, untilReleased, wanted));
  }

  setValue(_: number, path: string, data: string, ifVersion?: string) {
    return this.#routed(path, (link, wantedHere, wanted) => setValue(this.session(link), { path, data, ifVersion }, wanted, wantedHere));
  }

  getValue(_: number, path: string) {
    return this.#routed(path, (link, wanted) => getValue(link, path, wanted));
  }

  explain(_: number, path: string) {
    return this.#routed(path, (link, wanted) => explain(link, path, wanted));
  }

  async watch(id: number, path: string, recursive: boolean) {
    this.#watches.set(id, new Merge(this, [path, recursive]));
  }

  async next(_: number, of: number) {
    return this.#watches.get(of)?.next() ?? [];
  }

  async close(id: number, keep: number[], flag?: Int32Array) {
    clearInterval(this.#sweeper);
    const [kept, used] = [new Set(keep), new Set(keep.map((of) => this.claims.get(of)?.session))];
    const ending = [
      ...[...this.#watches.keys()].map((of) => this.release(id, of)),
      ...[...this.claims.values()].filter((claim) => !kept.has(claim.id)).map((claim) => claim.end()),
      ...this.#sessions.filter((session) => !used.has(session)).map((session) => session.end()),
    ];
    await within(RELEASE_PATIENCE_MS, Promise.all(ending), []);
    if (!flag) return this.router.close();
    Atomics.store(flag, 0, 1);
    Atomics.notify(flag, 0);
  }

  #wakeRequests(): void {
    for (const { granted, holding } of this.claims.values()) if (!granted && !holding.queued) holding.changed.notify();
  }

  #routed<T>(path: string, request: (link: Link, wantedHere: Wanted, wanted: Wanted) => Promise<T>): Promise<T> {
    const target = new Target(this.router, path);
    return this.#inTime(target, (wanted) => target.call((link, wantedHere) => request(link, wantedHere, wanted), wanted));
  }

  async #inTime<T>(target: Target, request: (wanted: Wanted) => Promise<T>): Promise<T> {
    let wanted = true;
    const answered = request(() => wanted).then((result) => ({ result }));
    const answer = await within(this.settings.timeoutMs, answered, undefined);
    wanted = false;
    if (!answer) throw target.unavailable();
    return answer.result;
  }

  async #whileHeld<T>(of: number, request: (claim: Claim, wanted: Wanted) => Promise<T>): Promise<T> {
    const claim = this.claims.get(of);
    if (!claim?.wanted()) throw new RejectedError("the lock has ended", "not_holder");
    return this.#inTime(claim.target, (wanted) => request(claim, () => wanted() && claim.wanted() && claim.timeLeft() > 0));
  }

  #endIdleSessions(): void {
    this.#sessions = this.#sessions.filter((session) => !session.over);
    const idle = this.#sessions.filter((session) => !(session.holdings.size || session.writing) || isStale(session));
    const counts = new Map<Link, number>();
    for (const session of idle.sort((a, b) => b.idleSince - a.idleSince)) {
      const rank = counts.get(session.link) ?? 0;
      counts.set(session.link, rank + 1);
      if (rank >= MAX_IDLE_SESSIONS || now() - session.idleSince > IDLE_LASTS_MS || isStale(session)) void session.end();
    }
  }
}
