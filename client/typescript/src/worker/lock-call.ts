// Call ordering, deadlines and cleanup shared by locks, leases, adoptions and rate limits.

import { now, timeLeft } from "../clock.js";
import { DeadlockError, LockstepError, NotAcquiredError, UnavailableError } from "../errors.js";
import { type LockSpec, MIN_DEADLINE_MS, type WorkerSettings } from "../protocol.js";
import { AcquireRecord } from "./acquire-record.js";
import { describeBlocker } from "./blocker.js";
import type { ClusterLink } from "./link.js";
import { type Router, RouteTarget } from "./router.js";
import { sortPaths } from "./routes.js";
import type { OrderedCall, SendOrder, SendTicket } from "./send-order.js";
import { WAIT_TIMED_OUT_ERROR } from "./session-grants.js";
import type { Session } from "./session.js";
import { Condition, type Semaphore } from "./sync.js";

const RESPONSE_ALLOWANCE_MS = 1000; // how long a healthy cluster may need to respond
const EXPLAIN_TIMEOUT_MS = 250; // how long an error may be delayed to name the blocker
const MAX_SLEEP_MS = 2500;
const CATCH_UP_MS = 3000;
const PROCESS_PAUSE_THRESHOLD_MS = 1000;

let lastCallNumber = 0;

/** State shared by all of a client's calls. */
export interface CallContext {
  readonly settings: WorkerSettings;
  readonly router: Router;
  readonly sendOrder: SendOrder<LockCall>;
  /** Limits how many waits poll the same rate limiters. */
  readonly pollLimiters: Map<string, { slots: Semaphore; refCount: number }>;
  session(link: ClusterLink): Session;
  mayExplain(): boolean;
}

/** Tracks an application call from request to release. It may span several server requests. */
export abstract class LockCall implements OrderedCall {
  readonly startedAt = now();
  readonly changed = new Condition();
  readonly target: RouteTarget;
  /** The current server request. */
  record: AcquireRecord;
  session?: Session;
  granted = false;
  protected attemptStartedAt = this.startedAt;
  readonly callNumber = ++lastCallNumber;
  /** Set while the call holds back later ones. */
  #sendTickets?: SendTicket<LockCall>[];
  #endResult?: Promise<boolean>;
  #timer?: NodeJS.Timeout;
  #catchUpUntil = -Infinity;

  constructor(
    readonly context: CallContext,
    readonly spec: LockSpec,
    private queueKeys = spec.paths,
  ) {
    this.record = new AcquireRecord(spec, this.changed);
    this.target = new RouteTarget(context.router, sortPaths(spec.paths)[0]!);
  }

  /** Waits until the locks are granted or the request is withdrawn. */
  protected abstract acquire(): Promise<void>;

  /** Releases or withdraws the current request. It returns false if the server had already ended a grant. */
  protected abstract release(): Promise<boolean>;

  /** Called every few seconds while the call is waiting. */
  protected onStillWaiting(): void {}

  readonly isWanted = () => !this.#endResult;

  get isShared(): boolean {
    return this.spec.mode.mode === "MODE_SHARED";
  }

  /** Acquires the locks, throwing on failure or timeout. The caller must call `end` either way. */
  async begin(): Promise<void> {
    this.updateSendQueues();
    try {
      this.#checkBreaker();
      await new Promise<void>((resolve, reject) => {
        this.acquire().then(resolve, reject);
        this.#failAtDeadline(reject);
      });
      if (!this.isWanted()) throw new LockstepError("the request was withdrawn");
      this.granted = true;
      this.target.rejection = undefined;
    } catch (error) {
      if (!(error instanceof LockstepError)) throw error;
      throw new (error.constructor as typeof LockstepError)(`${this.spec.paths[0]}: ${error.message}`, error.reason);
    } finally {
      clearTimeout(this.#timer);
      this.leaveSendQueues();
    }
  }

  /** Releases the locks, or withdraws the request. It returns false if a lock was removed before it expired. */
  end(): Promise<boolean> {
    this.#endResult ??= this.release().then((intact) => intact || !this.validMs());
    this.changed.notify();
    return this.#endResult;
  }

  validMs(): number {
    const { lease, hold } = this.record.state;
    return Math.min(timeLeft(this.session?.stream.validity ?? lease), timeLeft(hold));
  }

  /** The remaining wait time, which may be negative. */
  protected waitLeftMs(): number {
    return this.startedAt + this.spec.waitMs - now();
  }

  /** Returns the earliest call that must reach the server first, or this one if it is its turn. */
  protected firstInSendOrder(): LockCall {
    return this.context.sendOrder.firstBefore(this, this.queueKeys);
  }

  /** Holds back later calls for the same paths, unless the server has queued the current request. */
  protected updateSendQueues(isUnqueued = !this.record.queued || !!this.record.state.ended): void {
    if (isUnqueued === !!this.#sendTickets) return;
    const { sendOrder } = this.context;
    for (const ticket of this.#sendTickets ?? []) sendOrder.remove(ticket);
    this.#sendTickets = isUnqueued ? this.queueKeys.map((key) => sendOrder.add(key, this)) : undefined;
  }

  protected leaveSendQueues(): void {
    this.updateSendQueues(false /* isUnqueued */);
    this.queueKeys = [];
  }

  /** Adds the blocking holder to the error for a lock that was not available. Other errors are unchanged. */
  protected async withBlocker(error: unknown): Promise<unknown> {
    if (!(error instanceof NotAcquiredError) || error instanceof DeadlockError || !this.context.mayExplain()) return error;
    this.leaveSendQueues();
    return new NotAcquiredError(error.message + (await this.describeBlocker(EXPLAIN_TIMEOUT_MS)), error.reason);
  }

  protected describeBlocker(ms: number): Promise<string> {
    const { owner, blockerPath } = this.record;
    return describeBlocker(this.target.link, { spec: this.spec, session: this.session?.stream.id, owner, blockerPath }, ms);
  }

  #checkBreaker(): void {
    const { circuitBreaker, timeoutMs } = this.context.settings;
    const { link } = this.target;
    if (!circuitBreaker || !link.breaker.isOpen || this.spec.waitMs >= timeoutMs) return;
    throw new UnavailableError(`cluster unavailable (circuit breaker is open): ${link.unavailableError().message}`, "circuit_open");
  }

  /** The cluster that this call is waiting on. */
  #blockingTarget(): RouteTarget {
    return this.record.queued ? this.target : this.firstInSendOrder().target;
  }

  /** Returns the last time the cluster made progress on this client's requests. */
  #lastProgressAt(): number {
    return Math.max(
      this.attemptStartedAt,
      this.record.queued && this.session ? this.session.stream.lastFrameAt : this.#blockingTarget().link.progressAt,
    );
  }

  /** The server enforces the wait limit. This deadline is a fallback in case it does not respond. */
  #deadline(): number {
    const { timeoutMs } = this.context.settings;
    const { link, rejection } = this.#blockingTarget();
    let limit = this.startedAt + Math.max(this.spec.waitMs + RESPONSE_ALLOWANCE_MS, MIN_DEADLINE_MS);
    // The request may be behind thousands of others in this process.
    if (!this.record.queued && !rejection) limit = Math.max(limit, Math.min(link.progressAt + RESPONSE_ALLOWANCE_MS, limit + timeoutMs));
    return this.spec.waitsOutOutages ? limit : Math.min(limit, this.#lastProgressAt() + timeoutMs);
  }

  #timeoutError(): Error {
    // Elections and moves count as waiting, although the server does not count them.
    if (this.record.queued && now() - this.#lastProgressAt() < RESPONSE_ALLOWANCE_MS) return WAIT_TIMED_OUT_ERROR;
    const error = this.#blockingTarget().unavailableError();
    return error.reason === "moving" && this.spec.waitMs ? new NotAcquiredError(error.message, error.reason) : error;
  }

  #failAtDeadline(fail: (error: Error) => void): void {
    const checkedAt = now();
    const ms = Math.min(Math.max(this.#deadline(), this.#catchUpUntil) - checkedAt, MAX_SLEEP_MS);
    if (ms <= 0) return fail(this.#timeoutError());
    const checkAgain = () => {
      // After a process pause, the session first gets time to catch up.
      const wasPaused = now() - checkedAt - ms > PROCESS_PAUSE_THRESHOLD_MS;
      if (wasPaused && now() - this.#catchUpUntil > CATCH_UP_MS) this.#catchUpUntil = now() + CATCH_UP_MS;
      this.onStillWaiting();
      this.#failAtDeadline(fail);
    };
    this.#timer = setTimeout(checkAgain, Math.ceil(ms) + 1);
  }
}
