// Acquires locks in the client's session, across session expiry and moves.

import { estimateTimeLeft, HOLD_DRIFT_FACTOR, now, startCountdown, timeLeft } from "../clock.js";
import { RejectedError } from "../errors.js";
import type { Acquire, RequestHeader } from "../messages.js";
import type { LockSpec } from "../protocol.js";
import { isOutage } from "../unknown-outcome.js";
import { AcquireRecord } from "./acquire-record.js";
import { nanoseconds, reasonOf } from "./frames.js";
import { type CallContext, LockCall } from "./lock-call.js";
import { isMoveError } from "./router.js";
import { sortPaths } from "./routes.js";
import type { Session } from "./session.js";

const LONG_WAIT_THRESHOLD_MS = 10_000;
const POLL_INTERVAL_MS = 50;

export class SessionLockCall extends LockCall {
  #nextWaitLogAt: number;

  constructor(
    context: CallContext,
    spec: LockSpec,
    readonly owner: number,
    readonly enclosingCalls: () => LockCall[],
  ) {
    super(context, spec);
    this.#nextWaitLogAt = spec.waitsOutOutages ? Infinity : this.startedAt + LONG_WAIT_THRESHOLD_MS;
  }

  protected async acquire(): Promise<void> {
    try {
      while (!(await this.#tryAcquire()) && this.isWanted()) {
        const { error } = this.record;
        void this.release(); // in the background, because that cluster may never respond
        this.session = undefined;
        this.record = new AcquireRecord(this.spec, this.changed);
        this.updateSendQueues();
        this.attemptStartedAt = now();
        if (isMoveError(error)) await this.target.followMove(error);
        if (this.spec.failsIfMoved && this.target.isOutdated()) throw new RejectedError("the lock has moved to another cluster", "moved");
      }
    } catch (error) {
      throw await this.withBlocker(error);
    }
  }

  protected release(): Promise<boolean> {
    return this.session?.release(this.record) ?? Promise.resolve(true);
  }

  protected override onStillWaiting(): void {
    if (this.isWanted() && now() >= this.#nextWaitLogAt) void this.#logLongWait();
  }

  /** Makes one server request. It returns false if the call needs another one. */
  async #tryAcquire(): Promise<boolean> {
    // Earlier calls may be blocked by a move, which may be waiting for the outer grant.
    const nested = this.enclosingCalls().length > 0;
    while (this.isWanted() && this.firstInSendOrder() !== this && !(nested && this.firstInSendOrder().target.rejection)) {
      await this.changed.wait(nested ? POLL_INTERVAL_MS : Infinity);
    }
    this.target.resolveLink();
    if (nested) await this.#checkSameCluster();
    if (this.waitLeftMs() <= 0) this.leaveSendQueues(); // no need to queue
    if (!this.isWanted()) return false;
    const session = this.context.session(this.target.link);
    const record = new AcquireRecord(this.spec, this.changed, this.owner);
    this.session = session;
    this.record = record;
    record.onUpdate = () => this.updateSendQueues(); // if the session expires, before any call starts over
    session.acquire(record, (header) => this.#requestBody(header));
    while (this.isWanted() && !record.settled && !record.error && (record.queued || !this.target.isOutdated())) {
      this.updateSendQueues();
      await this.changed.wait();
    }
    if (record.error && !isMoveError(record.error)) throw record.error;
    return this.isWanted() && record.grants.length === record.paths.length && this.#awaitValidGrant(session);
  }

  /** Requires a wait limit for nested calls across clusters, where deadlocks cannot be detected. */
  async #checkSameCluster(): Promise<void> {
    const findCrossClusterOuter = () => this.enclosingCalls().find((outer) => outer.isWanted() && outer.target.link !== this.target.link);
    const suspect = this.spec.waitMs === Infinity && findCrossClusterOuter();
    if (!suspect) return;
    await this.context.router.fetchTable(suspect.target.link); // the table may be outdated
    const { cluster } = this.target.resolveLink();
    const outer = findCrossClusterOuter();
    if (!outer) return;
    const where = `this call is nested in ${outer.spec.paths[0]} of cluster ${outer.target.link.cluster}`;
    throw new RejectedError(`${where}, and a deadlock with cluster ${cluster} cannot be detected: set waitMs`, "cross_shard");
  }

  #requestBody(header: RequestHeader): Acquire {
    const { paths, mode, waitMs, holdMs, priority, lockDelayMs, link } = this.spec;
    const [path, ...others] = sortPaths(paths);
    return {
      header,
      owner: this.owner,
      path,
      mode: mode.mode,
      permits: mode.permits,
      totalPermits: mode.totalPermits,
      additionalLocks: others.length ? others.map((other) => ({ path: other, ...mode })) : undefined,
      waitNs: waitMs === Infinity ? -1 : waitMs && nanoseconds(Math.max(this.waitLeftMs(), 1)),
      holdNs: holdMs && nanoseconds(holdMs),
      priority,
      lockDelayNs: lockDelayMs && nanoseconds(lockDelayMs),
      link,
    };
  }

  /** Makes sure that the application has time to start working under the grants. */
  async #awaitValidGrant(session: Session): Promise<boolean> {
    const { record, spec, owner, isWanted } = this;
    const { path, token } = record.grantFor(spec.paths[0]!);
    try {
      // The grant event may have been delayed for any length of time.
      if (spec.holdMs && !record.state.hold) {
        const sent = startCountdown();
        const { holdRemainingNs = 0 } = await session.validate({ owner, path, token, forHoldTime: true }, isWanted);
        record.update({ hold: { ...sent, durationMs: (Number(holdRemainingNs) / 1e6) * HOLD_DRIFT_FACTOR } });
      }
      if (spec.value) await session.setValue({ path, token, data: spec.value, ephemeral: true }, isWanted);
    } catch (error) {
      if (isOutage(error) || ["not_holder", "revoked"].includes(reasonOf(error))) return false;
      throw error;
    }
    const enough = spec.marginMs + session.ttlMs / 6;
    while (isWanted() && !record.state.stopCause && estimateTimeLeft(session.stream.validity) <= enough) {
      await this.changed.wait(POLL_INTERVAL_MS);
    }
    return !record.state.stopCause && timeLeft(record.state.hold) > spec.marginMs;
  }

  async #logLongWait(): Promise<void> {
    const waitedMs = now() - this.startedAt;
    this.#nextWaitLogAt = now() + 2 * waitedMs;
    if (!this.context.mayExplain()) return;
    const moving = this.target.rejection && !this.record.queued;
    const cause = moving ? `; ${this.target.unavailableError().message}` : await this.describeBlocker(2000);
    this.target.link.log("warn", `still waiting for ${this.spec.paths.join(", ")} after ${Math.round(waitedMs / 1000)} s${cause}`);
  }
}
