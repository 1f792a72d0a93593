// Manages a session's heartbeats, sequenced requests and grants. See docs/internals/protocol.md.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Countdown, HOLD_DRIFT_FACTOR, now, startCountdown, timeLeft } from "../clock.js";
import { ConfigError, DeadlockError, DeniedError, LockstepError, NotAcquiredError, RejectedError, UnavailableError } from "../errors.js";
import { escapeControl } from "../errors.js";
import type { WorkerMessage, WorkerSettings } from "../protocol.js";
import type { AcquireRecord } from "./acquire-record.js";
import { type Json, nanoseconds, parseEnum, POOL_SIZE, positionKey } from "./http.js";
import { type ClusterLink, reasonOf, RPC_TIMEOUT_MS, type WantedCheck } from "./link.js";
import { Condition, Semaphore } from "./sync.js";

const SEQUENCE_WINDOW = 64;
const GRACE_FRACTION = 0.05; // fraction of the TTL; 1% clock drift requires at least 2%
const KEEPALIVE_MS = 500;
const MAX_HEARTBEAT_INTERVAL_MS = 10_000;
const TICK_INTERVAL_MS = 250; // timers don't account for system suspend
const IDLE_SESSION_TIMEOUT_MS = 60_000;
const SESSION_GONE_REASONS = ["session_unknown", "session_expired", "wrong_credential"];
export const WAIT_TIMED_OUT_ERROR = new NotAcquiredError("timed out waiting for the lock", "timed_out");
const WAIT_ERRORS: Record<string, Error> = {
  wait_timed_out: WAIT_TIMED_OUT_ERROR,
  deadlock: new DeadlockError("deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
  wounded: new DeadlockError("an older request needs the lock first: release your locks, then try again", "deadlock"),
  forbidden: new DeniedError("permission denied: access was removed or revoked while waiting", "forbidden"),
  moved: new RejectedError("the lock is moving to another cluster", "moving"), // the retry is redirected to the new owner
};

/** Urgent requests keep or release locks, and do not wait behind the others. */
type SendPriority = "ordinary" | "urgent";

const alwaysWanted = () => true;

let lastLocalID = 0;

export class Session {
  readonly localID = ++lastLocalID;
  readonly ttlMs: number;
  /** The ID that the cluster assigned, or "" until the session is open. */
  id = "";
  validity = startCountdown();
  lastFrameAt = -Infinity;
  #isEnded = false;
  #endResult?: Promise<void>;
  #usedAt = now();
  #pendingWrites = 0;
  readonly #records = new Set<AcquireRecord>();
  /** The releases and withdrawals in flight. */
  readonly #releasesByOwner = new Map<number, Promise<unknown>>();
  readonly #changed = new Condition();
  readonly #openSequences = new Set<number>();
  readonly #sendSlots = { ordinary: new Semaphore(POOL_SIZE), urgent: new Semaphore(POOL_SIZE) };
  readonly #recordsBySequence = new Map<number, AcquireRecord>();
  readonly #recordsByToken = new Map<string, AcquireRecord>();
  #openError?: unknown;
  #authHeader = "";
  #streamAborter = new AbortController();
  #appliedPosition: Json = {};
  /** Acknowledged, but ahead of the events. */
  #pendingHeartbeat?: { requiredPosition: bigint; validity: Countdown };
  #lastSequence = 0;

  constructor(
    readonly link: ClusterLink,
    settings: WorkerSettings,
    readonly postMessage: (message: WorkerMessage) => void,
  ) {
    this.ttlMs = settings.ttlMs;
    void this.#run(settings);
  }

  /** An idle session that may have expired is replaced, because a write in it would have an unknown outcome. */
  isUsable(): boolean {
    return !this.#isEnded && (this.#isBusy() || timeLeft(this.validity) > 0);
  }

  /** `isWantedHere` only applies until the write is sent. Rerouting it after that could apply it twice. */
  async setValue(body: Json, isWanted: WantedCheck, isWantedHere = isWanted): Promise<bigint> {
    this.#pendingWrites++;
    try {
      while (!this.#isEnded && !this.#authHeader) {
        if (!isWantedHere()) throw this.link.unavailableError();
        await this.#changed.wait(TICK_INTERVAL_MS);
      }
      return BigInt((await this.#sendSequenced("ordinary", "LockService/SetValue", body, isWanted)).valueSet.version ?? 0);
    } finally {
      this.#pendingWrites--;
    }
  }

  async extend(record: AcquireRecord, holdMs: number, isWanted: WantedCheck): Promise<void> {
    const hold = startCountdown(holdMs * HOLD_DRIFT_FACTOR);
    const holdNs = nanoseconds(holdMs);
    for (const path of record.paths)
      await this.#sendSequenced("urgent", "LockService/Extend", { ...record.grantRef(path), holdNs }, isWanted);
    if (timeLeft(hold) > timeLeft(record.state.hold)) record.update({ hold });
  }

  /**
   * Sends a request with at-most-once semantics. Throws UnavailableError if the session terminates or the caller
   * gives up. A later request then cancels this one.
   */
  #sendSequenced(priority: SendPriority, method: string, body: Json, isWanted: WantedCheck): Promise<Json> {
    return this.#withSequence(priority, isWanted, (header) => this.call(method, { ...body, header }, isWanted));
  }

  async call(method: string, body: Json, isWanted: WantedCheck): Promise<Json> {
    try {
      return await this.link.call(method, body, () => !this.#isEnded && isWanted(), this.#authHeader);
    } catch (error) {
      if (!SESSION_GONE_REASONS.includes(reasonOf(error))) throw error;
      this.#markEnded();
      throw new UnavailableError("the session has ended");
    }
  }

  /** Requests locks and records the outcome in `record`. */
  async acquire(record: AcquireRecord, body: () => Json): Promise<void> {
    const isWanted = () => !record.settled;
    this.#records.add(record);
    await this.#releasesByOwner.get(record.owner); // otherwise the request could re-enter a grant that is being released
    try {
      await this.#withSequence("ordinary", isWanted, (header) => this.#sendAcquire(record, { ...body(), header }));
    } catch (error) {
      this.#settle(record, error instanceof UnavailableError ? undefined : error);
    }
  }

  /** Withdraws a request or releases its grants, and returns whether the grants were all still held. */
  async release(record: AcquireRecord): Promise<boolean> {
    const released = Promise.all([this.#withdrawAndRelease(record), this.#releasesByOwner.get(record.owner)]);
    this.#releasesByOwner.set(record.owner, released);
    const [intact] = await released;
    if (this.#releasesByOwner.get(record.owner) === released) this.#releasesByOwner.delete(record.owner);
    return intact;
  }

  async #withdrawAndRelease(record: AcquireRecord): Promise<boolean> {
    let intact = true;
    if (!record.sequence) record.settle(); // it was never sent
    while (!record.settled && !record.queued) await record.changed.wait();
    if (!record.settled) {
      const response = await this.#sendUntilDecided("LockService/Cancel", { targetSequence: record.sequence });
      if (response?.cancelled?.outcome === "OUTCOME_WITHDRAWN") this.#settle(record); // otherwise the event stream has the outcome
    }
    while (!record.settled) await record.changed.wait();
    for (const path of record.fences.keys()) if (!(await this.#releaseGrant(record, path))) intact = false;
    this.#records.delete(record);
    return intact;
  }

  #releaseGrant(record: AcquireRecord, path: string): Promise<Json> {
    this.#recordsByToken.delete(record.grantRef(path).token);
    return this.#sendUntilDecided("LockService/Release", record.grantRef(path));
  }

  /** Closes the session and releases its locks, which must no longer be in use. Retries through outages, which pause expiry. */
  end = () => (this.#endResult ??= this.#end());

  async #end(): Promise<void> {
    if (this.#isEnded) return;
    const header = { sequence: this.#lastSequence + 1, ackedThrough: this.#lastSequence };
    this.#markEnded();
    if (this.#authHeader)
      await this.link.call("SessionService/EndSession", { header }, () => !this.link.removed, this.#authHeader).catch(() => {});
  }

  #isBusy(): boolean {
    return this.#records.size > 0 || this.#pendingWrites > 0;
  }

  readonly #isNeeded = () => this.#isBusy() || now() - this.#usedAt < IDLE_SESSION_TIMEOUT_MS;

  #withSequence<T>(priority: SendPriority, isWanted: WantedCheck, send: (header: Json) => Promise<T>): Promise<T> {
    return this.#sendSlots[priority].run(async () => {
      while (!this.#isEnded && (!this.#authHeader || this.#lastSequence - this.#ackedThrough() >= SEQUENCE_WINDOW))
        await this.#changed.wait();
      if (this.#isEnded) throw this.#openError ?? new UnavailableError("the session has ended");
      if (!isWanted()) throw this.link.unavailableError();
      const sequence = ++this.#lastSequence;
      this.#openSequences.add(sequence);
      try {
        return await send({ sequence, ackedThrough: this.#ackedThrough(), eventsSeenThrough: this.#appliedPosition });
      } finally {
        this.#markResponded(sequence);
      }
    });
  }

  /** Sends an idempotent request, retrying even after authentication errors. Returns null if it is rejected. */
  async #sendUntilDecided(method: string, body: Json): Promise<Json> {
    while (!this.#isEnded) {
      try {
        return await this.#sendSequenced("urgent", method, body, alwaysWanted);
      } catch (error) {
        if (error instanceof RejectedError && !(error instanceof DeniedError)) return null;
        if (!this.#isEnded) await sleep(1000);
      }
    }
    return {};
  }

  /** Retries a lock request until its outcome is known, so that no grant is leaked. */
  async #sendAcquire(record: AcquireRecord, body: Json): Promise<void> {
    const isOpen = () => this.#openSequences.has(record.sequence);
    record.sequence = body.header.sequence;
    record.sinceSent = startCountdown();
    this.#recordsBySequence.set(record.sequence, record);
    while (isOpen()) {
      try {
        await this.call("LockService/Acquire", body, isOpen);
        while (isOpen()) await this.#changed.wait(); // successes are applied in event stream order
      } catch (error) {
        if (!isOpen()) break;
        if (!(error instanceof ConfigError) && reasonOf(error) !== "unauthenticated") throw error;
        record.failCaller(error); // an earlier attempt may still have succeeded
        await sleep(1000);
      }
    }
  }

  #ackedThrough(): number {
    return (this.#openSequences.values().next().value ?? this.#lastSequence + 1) - 1;
  }

  #markResponded(sequence: number): void {
    if (!this.#openSequences.delete(sequence)) return;
    this.#usedAt = now();
    this.link.progressAt = now();
    this.#changed.notify();
  }

  #settle(record: AcquireRecord, error?: unknown): void {
    this.#recordsBySequence.delete(record.sequence);
    record.settle(error);
  }

  #markEnded(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    for (const record of this.#records) {
      record.markEnded("its session has ended", "session_expired");
      this.#settle(record, this.#openError);
    }
    this.#pendingHeartbeat = undefined;
    this.validity = startCountdown();
    this.postMessage({ kind: "session", id: this.localID });
    this.#openSequences.clear();
    this.#streamAborter.abort();
    this.#changed.notify();
  }

  #setValidity(validity: Countdown): void {
    this.validity = validity;
    this.postMessage({ kind: "session", id: this.localID, validity, suspect: timeLeft(validity) <= this.ttlMs / 2 });
  }

  async #run({ label, host }: WorkerSettings): Promise<void> {
    const [secret, sent] = [randomBytes(18), startCountdown(this.ttlMs * (1 - GRACE_FRACTION))];
    const body = { secret: secret.toString("base64"), ttlNs: nanoseconds(this.ttlMs), graceNs: nanoseconds(this.ttlMs * GRACE_FRACTION) };
    try {
      const { session } = (await this.call("SessionService/OpenSession", { ...body, label, host }, this.#isNeeded)).sessionOpened;
      this.id = session;
      this.link.log("debug", `opened session ${session} with a TTL of ${this.ttlMs} ms`);
      this.#authHeader = `${session}.${secret.toString("hex")}`;
    } catch (error) {
      if (!(error instanceof UnavailableError)) this.#openError = error;
      this.#markEnded();
    }
    if (this.#isEnded) return;
    this.#setValidity(sent);
    this.#changed.notify();
    await Promise.all([this.#followEvents(), this.#heartbeatLoop(sent)]);
  }

  async #heartbeatLoop(sent: Countdown): Promise<void> {
    const interval = Math.min(this.ttlMs / 6, MAX_HEARTBEAT_INTERVAL_MS);
    for (let tries = 0; !this.#isEnded; ) {
      if (!this.#isNeeded()) return this.end();
      const dueIn = interval - (sent.durationMs - timeLeft(sent));
      if (dueIn > 0) {
        await sleep(Math.min(dueIn, TICK_INTERVAL_MS));
        continue;
      }
      if (!tries && timeLeft(this.validity) <= this.ttlMs / 2) this.#setValidity(this.validity); // the machine may have been suspended
      const next = startCountdown(sent.durationMs);
      if (await this.#sendHeartbeat(next).catch((error) => this.#handleError(error))) [sent, tries] = [next, 0];
      else await this.link.backOff(++tries);
    }
  }

  async #sendHeartbeat(validity: Countdown): Promise<boolean> {
    const timeoutMs = Math.min(Math.max(this.ttlMs / 5, 1000), RPC_TIMEOUT_MS);
    const [result] = (await this.link.callOnce("SessionService/SendHeartbeats", {}, this.#authHeader, timeoutMs)).heartbeatReply.results;
    if (result.state === "STATE_GONE") this.#markEnded();
    if (result.state === "STATE_NOT_BOUND") this.#streamAborter.abort(); // reconnect to rebind the session or get the error
    if (result.state !== "STATE_ALIVE" || this.#isEnded) return false;
    this.#pendingHeartbeat = { requiredPosition: positionKey(result.lastGrantChange), validity };
    this.#advancePosition(this.#appliedPosition);
    return true;
  }

  #handleError(error: unknown): void {
    if (!(error instanceof LockstepError)) throw error;
    if (SESSION_GONE_REASONS.includes(error.reason)) this.#markEnded();
    else if (error instanceof ConfigError || error instanceof DeniedError) for (const record of this.#records) record.failCaller(error);
  }

  /** Applies a heartbeat only after all earlier grant events have been received. */
  #advancePosition(position: Json): void {
    if (positionKey(position) > positionKey(this.#appliedPosition)) this.#appliedPosition = position;
    if (!this.#pendingHeartbeat || this.#pendingHeartbeat.requiredPosition > positionKey(this.#appliedPosition)) return;
    this.#setValidity(this.#pendingHeartbeat.validity);
    this.#pendingHeartbeat = undefined;
  }

  async #followEvents(): Promise<void> {
    const request = { method: "SessionService/Follow", body: { keepaliveMs: KEEPALIVE_MS }, session: this.#authHeader };
    for (let tries = 0; !this.#isEnded; await this.link.backOff(++tries)) {
      this.#streamAborter = new AbortController();
      try {
        for await (const message of this.link.openStream({ ...request, timeoutMs: RPC_TIMEOUT_MS, signal: this.#streamAborter.signal })) {
          this.#applyFrame(message);
          [this.lastFrameAt, tries] = [now(), 0];
        }
      } catch (error) {
        this.#handleError(error);
      }
    }
  }

  #applyFrame({ response, sessionState, sessionEvents }: Json): void {
    if (response) {
      this.#applyResponse(response);
      this.#advancePosition(Object.values<Json>(response).find((body) => body.position)?.position);
    }
    if (sessionState) {
      this.#applyState(sessionState);
      this.#advancePosition(sessionState.position);
    }
    for (const event of sessionEvents?.events ?? []) {
      this.#applyEvent(event);
      this.#advancePosition(event.position);
    }
  }

  #applyResponse({ sequence, rejection, granted }: Json): void {
    const record = this.#recordsBySequence.get(Number(sequence));
    if (!record || rejection) return; // rejections are handled by the request's caller
    this.#markResponded(record.sequence);
    if (!granted) {
      record.queued = true;
      record.changed.notify();
      return;
    }
    if (granted.holdRemainingNs)
      record.update({ hold: { ...record.sinceSent!, durationMs: (granted.holdRemainingNs / 1e6) * HOLD_DRIFT_FACTOR } });
    for (const grant of [granted.grant, ...(granted.additionalGrants ?? [])]) this.#addGrant(record, grant);
  }

  #addGrant(record: AcquireRecord, grant: Json): void {
    record.addGrant(grant);
    this.#recordsByToken.set(grant.token, record);
    if (record.fences.size === record.paths.length) this.#settle(record);
  }

  #applyEvent(event: Json): void {
    const [kind, waiting, held] = [
      parseEnum(event.kind),
      this.#recordsBySequence.get(Number(event.sequence)),
      this.#recordsByToken.get(event.token),
    ];
    if (kind === "granted" && waiting) this.#addGrant(waiting, event);
    else if (kind === "wait_ended" && waiting) this.#settle(waiting, WAIT_ERRORS[parseEnum(event.reason)]);
    else if (kind === "revoking") held?.markRevoked(describeGrantEnd(event));
    else if (kind === "grant_ended") held?.markEnded(describeGrantEnd(event), parseEnum(event.reason));
    else if (["session_expired", "session_ended", "session_deleted"].includes(kind)) this.#markEnded();
  }

  /** Applies a session snapshot to catch up on events missed while disconnected. */
  #applyState(state: Json): void {
    if (state.session.state === "SESSION_STATE_KIND_EXPIRED") return this.#markEnded();
    for (const response of state.responses ?? []) this.#applyResponse(response);
    const grants = new Map<string, Json>(state.grants?.map(({ grant }: Json) => [grant.token, grant]));
    for (const outcome of state.waitOutcomes ?? []) {
      const record = this.#recordsBySequence.get(Number(outcome.sequence));
      if (!record) continue;
      for (let i = 0n; outcome.token && i < record.paths.length; i++) {
        const grant = grants.get(String(BigInt(outcome.token) + i));
        if (grant) this.#addGrant(record, grant);
      }
      this.#settle(record, WAIT_ERRORS[parseEnum(outcome.reason)]);
    }
    for (const [token, record] of this.#recordsByToken) {
      if (!grants.has(token)) record.markEnded("it was lost while the client was disconnected", "not_holder");
      else if (grants.get(token).revocationNumber) record.markRevoked("it is being revoked");
    }
  }
}

function describeGrantEnd({ revoker, reason }: Json): string {
  if (revoker) return escapeControl(`it was revoked by ${revoker.principal} (${revoker.reason ?? "no reason given"})`);
  return `it was released by the server: ${parseEnum(reason).replaceAll("_", " ")}`;
}
