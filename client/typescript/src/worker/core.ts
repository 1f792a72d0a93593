// One client's state in the worker thread, and the handlers for its requests.

import { RejectedError } from "../errors.js";
import type { ClientFrame, GetRun, NodeFrame, StartRun } from "../messages.js";
import {
  type AcquireResult,
  type JoinRequest,
  type LimiterCharge,
  type LockSpec,
  RELEASE_TIMEOUT_MS,
  type WorkerMessage,
  type WorkerSettings,
} from "../protocol.js";
import { newTokenBucket } from "../token-bucket.js";
import { SessionLockCall } from "./acquire.js";
import { ConnectionMonitor } from "./connection-monitor.js";
import { LeaseAcquireCall, LeaseAdoptCall } from "./lease.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import { listRuns, listValues } from "./listings.js";
import type { CallContext, LockCall } from "./lock-call.js";
import { GroupMember } from "./member.js";
import { MergedWatch } from "./merged-watch.js";
import { explain, getValue } from "./reads.js";
import { buildPermitsRequest, parseRateDecision, TakePermitsCall, WaitingRequest } from "./request.js";
import { Router, RouteTarget } from "./router.js";
import { SendOrder } from "./send-order.js";
import { Session } from "./session.js";
import { resultOrTimeout } from "./sync.js";

const WITHDRAW_TIMEOUT_MS = 500;

/** The methods that the application's thread calls. The first argument is the request ID, which also names a new call or watch. */
export type CoreMethod = Exclude<keyof ClientCore, keyof CallContext | "postMessage">;
export type MethodArgs<M extends CoreMethod> = Parameters<ClientCore[M]> extends [number, ...infer Rest] ? Rest : never;
export type MethodResult<M extends CoreMethod> = Awaited<ReturnType<ClientCore[M]>>;

export class ClientCore implements CallContext {
  readonly router: Router;
  readonly sendOrder = new SendOrder<LockCall>();
  readonly pollLimiters: CallContext["pollLimiters"] = new Map();
  readonly mayExplain = newTokenBucket();
  readonly #callsByID = new Map<number, LockCall>();
  /** The name of a strict member is also in `#callsByID`, because the application has its grant. */
  readonly #members = new Map<number, GroupMember>();
  readonly #watches = new Map<number, MergedWatch>();
  readonly #sessions = new Map<ClusterLink, Session>();
  readonly #connectionMonitor: ConnectionMonitor;

  constructor(
    readonly settings: WorkerSettings,
    readonly postMessage: (message: WorkerMessage) => void,
  ) {
    const log: ClusterLink["log"] = (level, message) => postMessage({ kind: "log", level, message });
    this.router = new Router(settings, log, () => {
      for (const call of this.#callsByID.values()) call.changed.notify();
      for (const member of this.#members.values()) member.name.changed.notify();
    });
    this.#connectionMonitor = new ConnectionMonitor(this.router.homeLink, (state) => postMessage({ kind: "connection", state }));
  }

  session(link: ClusterLink): Session {
    const current = this.#sessions.get(link);
    if (current?.isUsable()) return current;
    void current?.end();
    const session = new Session(link, this.settings, this.postMessage);
    this.#sessions.set(link, session);
    return session;
  }

  acquire(id: number, spec: LockSpec, owner: number, outers: number[]) {
    return this.#beginCall(id, new SessionLockCall(this, spec, owner, () => outers.flatMap((outer) => this.#callsByID.get(outer) ?? [])));
  }

  adopt(id: number, secret: string, marginMs: number) {
    return this.#beginCall(id, new LeaseAdoptCall(this, secret, marginMs));
  }

  async acquireLease(id: number, spec: LockSpec, ttlMs: number) {
    const call = new LeaseAcquireCall(this, spec, ttlMs);
    const path = spec.paths[0]!;
    await this.#beginCall(id, call);
    const { token, floor } = call.record.grants[0]!;
    return { path, token: BigInt(token), floor: BigInt(floor), secret: call.secret };
  }

  /** The application has the secret, so the client must no longer release the lease. */
  async detachLease(_: number, callID: number) {
    this.#callsByID.delete(callID);
  }

  async release(_: number, targetID: number) {
    this.#watches.get(targetID)?.close();
    this.#watches.delete(targetID);
    const call = this.#members.get(targetID) ?? this.#callsByID.get(targetID);
    if (!call) return "done";
    const ended = call.end().finally(() => {
      this.#callsByID.delete(targetID);
      this.#members.delete(targetID);
    });
    const outcome = ended.then((intact) => (intact ? "done" : "broken"));
    return resultOrTimeout<"done" | "broken" | "late">(call.granted ? RELEASE_TIMEOUT_MS : WITHDRAW_TIMEOUT_MS, outcome, "late");
  }

  extend(_: number, callID: number, holdMs: number) {
    return this.#whileHeld(callID, async ({ session, record }, isWanted) => session?.extend(record, holdMs, isWanted));
  }

  /** Does a linearizable read, even if the grant is no longer valid. */
  async isHeldOnServer(_: number, callID: number) {
    const call = this.#callsByID.get(callID);
    if (!call?.session) return false;
    const { session, record, target } = call;
    const { path, token } = record.grants[0]!;
    try {
      return !!(await this.#withTimeout(target, (isWanted) => session.validate({ owner: record.owner, path, token }, isWanted))).held;
    } catch (error) {
      if (session.stream.isEnded) return false;
      throw error;
    }
  }

  setGrantValue(_: number, callID: number, path: string, data: string, untilReleased: boolean) {
    return this.#whileHeld(callID, ({ session, record, target }, isWanted) => {
      const body = { path, token: record.grantFor(path).token, data, ephemeral: untilReleased && !!data };
      return (session ?? this.session(target.link)).setValue(body, isWanted);
    });
  }

  setValue(_: number, path: string, data: string, ifVersion?: string) {
    return this.#routeRequest(path, (link, isWantedHere, isWanted) =>
      this.session(link).setValue({ path, data, ifVersion }, isWanted, isWantedHere),
    );
  }

  getValue(_: number, path: string) {
    return this.#routeRequest(path, (link, isWanted) => getValue(link, path, isWanted));
  }

  explain(_: number, path: string) {
    return this.#routeRequest(path, (link, isWanted) => explain(link, path, isWanted));
  }

  /** Sends an idempotent request to the cluster that owns its path. */
  sendRouted(_: number, path: string, frame: ClientFrame, options?: { pinOnceSent: boolean }) {
    const target = new RouteTarget(this.router, path);
    return this.#withTimeout(target, (isWanted) =>
      target.call((link, isWantedHere) => link.call(frame, isWantedHere), isWanted, options),
    );
  }

  async takePermits(id: number, spec: LockSpec, limits: LimiterCharge[]) {
    return parseRateDecision((await this.#awaitResponse(id, new TakePermitsCall(this, spec, limits))).rateDecision!);
  }

  async peekPermits(id: number, limit: LimiterCharge) {
    const takePermits = { ...buildPermitsRequest([limit]), peek: true };
    return parseRateDecision((await this.sendRouted(id, limit.path, { takePermits })).rateDecision!);
  }

  async resolveRun(id: number, spec: LockSpec, getRun: GetRun) {
    return (await this.#awaitResponse(id, new WaitingRequest(this, spec, { getRun }))).runInfo!;
  }

  /** Starts a run with no deadline. The caller withdraws the request if the lock is lost. */
  async startRun(id: number, spec: LockSpec, run: StartRun) {
    const startRun = { ...run, host: this.settings.host };
    await this.#awaitResponse(id, new WaitingRequest(this, { ...spec, waitsOutOutages: true }, { startRun }));
  }

  listRuns(_: number, prefix: string) {
    return this.#withTimeout(new RouteTarget(this.router, prefix), (isWanted) => listRuns(this.router, prefix, isWanted));
  }

  listValues(_: number, prefix: string) {
    return this.#withTimeout(new RouteTarget(this.router, prefix), (isWanted) => listValues(this.router, prefix, isWanted));
  }

  /** Returns the grant of a strict member. Other members report their status instead. */
  async join(id: number, request: JoinRequest) {
    const member = new GroupMember(this, request, (status) => this.postMessage({ kind: "member", id, status }));
    this.#members.set(id, member);
    await member.join().catch((error) => {
      void this.release(id, id);
      throw error;
    });
    if (!request.isStrict) return undefined;
    this.#callsByID.set(id, member.name);
    return this.#shareGrant(id, member.name);
  }

  /** The write continues after a timeout. */
  async setMemberData(_: number, memberID: number, data: string) {
    const member = this.#members.get(memberID);
    if (!member) throw new RejectedError("the member has left", "invalid");
    await this.#withTimeout(member.name.target, () => member.setData(data));
  }

  async withdrawMember(_: number, memberID: number) {
    await this.#members.get(memberID)?.withdraw();
  }

  async beginLeave(_: number, memberID: number) {
    await this.#members.get(memberID)?.beginLeave();
  }

  async watch(id: number, path: string, recursive: boolean, awaitsConfirmation: boolean) {
    this.#watches.set(id, new MergedWatch(this.router, [path, recursive], awaitsConfirmation));
    return id;
  }

  async nextEvents(_: number, watchID: number) {
    return this.#watches.get(watchID)?.next() ?? [];
  }

  startConnectionChecks(_id: number) {
    void this.#connectionMonitor.startChecks();
  }

  /** Closes everything except the calls in `keep` and their sessions, then sets `flag`. It may be called again. */
  async close(_: number, keep: number[], flag?: Int32Array) {
    const inUse = new Set(keep.flatMap((id) => [this.#members.get(id), this.#callsByID.get(id), this.#callsByID.get(id)?.session]));
    for (const watch of this.#watches.values()) watch.close();
    const ending = [...this.#members.values(), ...this.#callsByID.values(), ...this.#sessions.values()].filter((item) => !inUse.has(item));
    await resultOrTimeout(RELEASE_TIMEOUT_MS, Promise.all(ending.map((item) => item.end())), []);
    if (!keep.length) this.router.close();
    if (!flag) return;
    Atomics.store(flag, 0, 1);
    Atomics.notify(flag, 0);
  }

  async #beginCall(id: number, call: LockCall): Promise<AcquireResult> {
    this.#callsByID.set(id, call);
    await call.begin().catch((error) => {
      void this.release(id, id);
      throw error;
    });
    return this.#shareGrant(id, call);
  }

  /** Describes a grant to the application's thread, and forwards its updates from now on. */
  #shareGrant(id: number, { record, spec, session }: LockCall): AcquireResult {
    const { state, grants } = record; // not a copy, so the result includes every update until it is sent
    record.onUpdate = () => this.postMessage({ kind: "grant", id, state });
    const { mode, marginMs, lockDelayMs = 0 } = spec;
    return { state, grants, mode, marginMs, lockDelayMs, session: session?.stream.localID ?? 0 };
  }

  async #awaitResponse(id: number, request: WaitingRequest): Promise<NodeFrame> {
    await this.#beginCall(id, request);
    this.#callsByID.delete(id);
    return request.response;
  }

  #routeRequest<T>(path: string, request: (link: ClusterLink, isWantedHere: WantedCheck, isWanted: WantedCheck) => Promise<T>): Promise<T> {
    const target = new RouteTarget(this.router, path);
    return this.#withTimeout(target, (isWanted) => target.call((link, isWantedHere) => request(link, isWantedHere, isWanted), isWanted));
  }

  async #withTimeout<T>(target: RouteTarget, request: (isWanted: WantedCheck) => Promise<T>): Promise<T> {
    let isWanted = true;
    const responded = request(() => isWanted).then((result) => ({ result }));
    const response = await resultOrTimeout(this.settings.timeoutMs, responded, undefined);
    isWanted = false;
    if (!response) throw target.unavailableError();
    return response.result;
  }

  async #whileHeld<T>(callID: number, request: (call: LockCall, isWanted: WantedCheck) => Promise<T>): Promise<T> {
    const call = this.#callsByID.get(callID);
    if (!call?.isWanted()) throw new RejectedError("the lock is no longer held", "not_holder");
    return this.#withTimeout(call.target, (isWanted) => request(call, () => isWanted() && call.isWanted() && call.validMs() > 0));
  }
}
