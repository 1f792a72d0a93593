// One client's state in the worker thread, and the handlers for its requests.

import { budget } from "../budget.js";
import { RejectedError } from "../errors.js";
import { type Granted, type Limit, type Message, RELEASE_PATIENCE_MS, type Settings, type Terms } from "../protocol.js";
import { SessionClaim } from "./acquire.js";
import type { Claim, Context } from "./claim.js";
import type { Json } from "./http.js";
import { Adoption, LeaseRequest } from "./lease.js";
import type { Link, Wanted } from "./link.js";
import { Merge } from "./merge.js";
import { explain, getValue } from "./reads.js";
import { Take, WaitingRequest } from "./request.js";
import { Router, Target } from "./router.js";
import { listRuns } from "./runs.js";
import { Session } from "./session.js";
import { within } from "./signal.js";

const WITHDRAW_PATIENCE_MS = 500;

/** The methods that the application's thread calls. The first argument is the request ID, which also names a new claim or watch. */
export type Method = Exclude<keyof Core, keyof Context | "announce">;
export type Args<M extends Method> = Parameters<Core[M]> extends [number, ...infer Rest] ? Rest : never;
export type Result<M extends Method> = Awaited<ReturnType<Core[M]>>;

export class Core implements Context {
  readonly router: Router;
  readonly sendQueues: Context["sendQueues"] = new Map();
  readonly pollers: Context["pollers"] = new Map();
  readonly mayExplain = budget();
  readonly #claims = new Map<number, Claim>();
  readonly #watches = new Map<number, Merge>();
  readonly #sessions = new Map<Link, Session>();

  constructor(
    readonly settings: Settings,
    readonly announce: (message: Message) => void,
  ) {
    const log: Link["log"] = (level, message) => announce({ kind: "log", level, message });
    this.router = new Router(settings, log, () => this.#claims.forEach((claim) => claim.changed.notify()));
  }

  session(link: Link): Session {
    const current = this.#sessions.get(link);
    if (current?.isUsable()) return current;
    void current?.end();
    const session = new Session(link, this.settings, this.announce);
    this.#sessions.set(link, session);
    return session;
  }

  acquire(id: number, terms: Terms, owner: number, outers: number[]) {
    return this.#begin(id, new SessionClaim(this, terms, owner, () => outers.flatMap((outer) => this.#claims.get(outer) ?? [])));
  }

  adopt(id: number, secret: string, marginMs: number) {
    return this.#begin(id, new Adoption(this, secret, marginMs));
  }

  async acquireLease(id: number, terms: Terms, ttlMs: number) {
    const claim = new LeaseRequest(this, terms, ttlMs);
    const path = terms.paths[0]!;
    await this.#begin(id, claim);
    return { path, ...claim.holding.fences.get(path)!, secret: claim.secret };
  }

  /** The application has the secret, so the client must no longer release the lease. */
  async keepLease(_: number, claim: number) {
    this.#claims.delete(claim);
  }

  async release(_: number, of: number) {
    this.#watches.get(of)?.close();
    this.#watches.delete(of);
    const claim = this.#claims.get(of);
    if (!claim) return "done";
    const ended = claim.end().finally(() => this.#claims.delete(of));
    const outcome = ended.then((intact) => (intact ? "done" : "broken"));
    return within<"done" | "broken" | "late">(claim.granted ? RELEASE_PATIENCE_MS : WITHDRAW_PATIENCE_MS, outcome, "late");
  }

  extend(_: number, of: number, holdMs: number) {
    return this.#whileHeld(of, async ({ session, holding }, wanted) => session?.extend(holding, holdMs, wanted));
  }

  setGrantValue(_: number, of: number, path: string, data: string, untilReleased: boolean) {
    return this.#whileHeld(of, ({ session, holding, target }, wanted) => {
      const body = { path, token: holding.identify(path).token, data, ephemeral: untilReleased && !!data };
      return (session ?? this.session(target.link)).setValue(body, wanted);
    });
  }

  setValue(_: number, path: string, data: string, ifVersion?: string) {
    return this.#routed(path, (link, wantedHere, wanted) => this.session(link).setValue({ path, data, ifVersion }, wanted, wantedHere));
  }

  getValue(_: number, path: string) {
    return this.#routed(path, (link, wanted) => getValue(link, path, wanted));
  }

  explain(_: number, path: string) {
    return this.#routed(path, (link, wanted) => explain(link, path, wanted));
  }

  /** Sends an idempotent request to the cluster that owns its path. */
  send(_: number, method: string, body: Json, options?: { stays: boolean }) {
    const target = new Target(this.router, body.path);
    return this.#inTime(target, (wanted) => target.call((link, wantedHere) => link.call(method, body, wantedHere), wanted, options));
  }

  take(id: number, terms: Terms, limits: Limit[]) {
    return this.#responseTo(id, new Take(this, terms, limits));
  }

  resolveRun(id: number, terms: Terms, query: Json) {
    return this.#responseTo(id, new WaitingRequest(this, terms, "RunService/GetRun", query));
  }

  /** Starts a run with no deadline. The caller withdraws the request if the lock is lost. */
  startRun(id: number, terms: Terms, run: Json) {
    const body = { ...run, host: this.settings.host };
    return this.#responseTo(id, new WaitingRequest(this, { ...terms, campaign: true }, "RunService/StartRun", body));
  }

  listRuns(_: number, prefix: string) {
    return this.#inTime(new Target(this.router, prefix), (wanted) => listRuns(this.router, prefix, wanted));
  }

  async watch(id: number, path: string, recursive: boolean) {
    this.#watches.set(id, new Merge(this.router, [path, recursive]));
    return id;
  }

  async next(_: number, of: number) {
    return this.#watches.get(of)?.next() ?? [];
  }

  /** Closes everything except the claims in `keep` and their sessions, then sets `flag`. It may be called again. */
  async close(_: number, keep: number[], flag?: Int32Array) {
    const inUse = new Set(keep.flatMap((id) => [this.#claims.get(id), this.#claims.get(id)?.session]));
    for (const watch of this.#watches.values()) watch.close();
    const ending = [...this.#claims.values(), ...this.#sessions.values()].filter((one) => !inUse.has(one));
    await within(RELEASE_PATIENCE_MS, Promise.all(ending.map((one) => one.end())), []);
    if (!keep.length) this.router.close();
    if (!flag) return;
    Atomics.store(flag, 0, 1);
    Atomics.notify(flag, 0);
  }

  async #begin(id: number, claim: Claim): Promise<Granted> {
    this.#claims.set(id, claim);
    await claim.begin().catch((error) => {
      void this.release(id, id);
      throw error;
    });
    const { holding, terms, session } = claim;
    const { state, fences } = holding; // not a copy, so the result includes every update until it is sent
    holding.onUpdate = () => this.announce({ kind: "grant", id, state });
    return { state, fences, mode: terms.mode, marginMs: terms.marginMs, session: session?.number ?? 0 };
  }

  async #responseTo(id: number, request: WaitingRequest): Promise<Json> {
    await this.#begin(id, request);
    this.#claims.delete(id);
    return request.response;
  }

  #routed<T>(path: string, request: (link: Link, wantedHere: Wanted, wanted: Wanted) => Promise<T>): Promise<T> {
    const target = new Target(this.router, path);
    return this.#inTime(target, (wanted) => target.call((link, wantedHere) => request(link, wantedHere, wanted), wanted));
  }

  async #inTime<T>(target: Target, request: (wanted: Wanted) => Promise<T>): Promise<T> {
    let wanted = true;
    const responded = request(() => wanted).then((result) => ({ result }));
    const response = await within(this.settings.timeoutMs, responded, undefined);
    wanted = false;
    if (!response) throw target.unavailable();
    return response.result;
  }

  async #whileHeld<T>(of: number, request: (claim: Claim, wanted: Wanted) => Promise<T>): Promise<T> {
    const claim = this.#claims.get(of);
    if (!claim?.wanted()) throw new RejectedError("the lock is no longer held", "not_holder");
    return this.#inTime(claim.target, (wanted) => request(claim, () => wanted() && claim.wanted() && claim.validMs() > 0));
  }
}
