// The requests of a session: acquiring, extending and releasing locks, and writing values.

import { HOLD_DRIFT_FACTOR, now, startCountdown, timeLeft } from "../clock.js";
import { DeniedError, type LockstepError, UnavailableError } from "../errors.js";
import type { Acquire, ClientFrame, NodeFrame, RequestHeader, SetValue, Validate, Validated } from "../messages.js";
import type { WorkerMessage, WorkerSettings } from "../protocol.js";
import { markOutcomeUnknown } from "../unknown-outcome.js";
import type { AcquireRecord } from "./acquire-record.js";
import { errorFromResponse, nanoseconds, reasonOf } from "./frames.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import type { SequencedRequest } from "./sequence-window.js";
import { SESSION_GONE_REASONS, SessionStream, type StreamOwner } from "./session-stream.js";

const IDLE_SESSION_TIMEOUT_MS = 60_000;
const ROUTE_CHECK_INTERVAL_MS = 250;
const DENIED_RETRY_INTERVAL_MS = 1000;

type FrameBuilder = (header: RequestHeader) => ClientFrame;

const alwaysWanted = () => true;

export class Session implements StreamOwner {
  readonly stream: SessionStream;
  readonly ttlMs: number;
  #endResult?: Promise<void>;
  #openError?: LockstepError;
  #usedAt = now();
  #pendingWrites = 0;
  readonly #records = new Set<AcquireRecord>();
  /** The releases and withdrawals in flight. */
  readonly #releasesByOwner = new Map<number, Promise<unknown>>();

  constructor(
    readonly link: ClusterLink,
    settings: WorkerSettings,
    postMessage: (message: WorkerMessage) => void,
  ) {
    this.ttlMs = settings.ttlMs;
    this.stream = new SessionStream(link, settings, postMessage, this);
    void this.stream.run();
  }

  /** An idle session that may have expired is replaced, because a write in it would have an unknown outcome. */
  isUsable(): boolean {
    return !this.stream.isEnded && (this.#isBusy() || timeLeft(this.stream.validity) > 0);
  }

  /** Requests locks and records the outcome in `record`. It is retried until its outcome is known, so no grant is leaked. */
  acquire(record: AcquireRecord, buildBody: (header: RequestHeader) => Acquire): void {
    const { window, grants } = this.stream;
    const request: SequencedRequest = {
      isUrgent: false,
      sequence: undefined,
      buildFrame: (header) => {
        if (record.spec.holdMs) record.sinceSent = startCountdown();
        return { acquire: buildBody(header), traceContext: record.spec.traceContext };
      },
      isWanted: () => !!request.sequence || !record.isWithdrawn,
      onOutcome: (response) => {
        if (response) grants.applyResponse(record, this.#recordProgress(response));
        else grants.settle(record, this.#openError);
      },
    };
    record.request = request;
    this.#records.add(record);
    const release = this.#releasesByOwner.get(record.owner);
    if (release) void release.then(() => window.submit(request)); // otherwise it could re-enter a grant that is being released
    else window.submit(request);
  }

  /** Withdraws a request or releases its grants, and returns whether the grants were all still held. */
  async release(record: AcquireRecord): Promise<boolean> {
    const earlier = this.#releasesByOwner.get(record.owner);
    const own = this.#withdrawAndRelease(record);
    const released = earlier ? earlier.then(() => own) : own;
    this.#releasesByOwner.set(record.owner, released);
    const intact = await released;
    if (this.#releasesByOwner.get(record.owner) === released) this.#releasesByOwner.delete(record.owner);
    return intact;
  }

  async extend(record: AcquireRecord, holdMs: number, isWanted: WantedCheck): Promise<void> {
    const hold = startCountdown(holdMs * HOLD_DRIFT_FACTOR);
    const [{ owner }, holdNs] = [record, nanoseconds(holdMs)];
    const extendGrant = (path: string, token: string) =>
      this.#write((header) => ({ extend: { header, owner, path, token, holdNs } }), isWanted, { isUrgent: true });
    await Promise.all(record.grants.map(({ path, token }) => extendGrant(path, token)));
    if (timeLeft(hold) > timeLeft(record.state.hold)) record.update({ hold });
  }

  /** `isWantedHere` only applies until the session is open. Rerouting a write after that could apply it twice. */
  async setValue(body: SetValue, isWanted: WantedCheck, isWantedHere = isWanted): Promise<bigint> {
    this.#pendingWrites++;
    try {
      while (!this.stream.isEnded && !this.stream.id) {
        if (!isWantedHere()) throw this.link.unavailableError();
        await this.stream.changed.wait(ROUTE_CHECK_INTERVAL_MS);
      }
      const { valueSet } = await this.#write((header) => ({ setValue: { ...body, header } }), isWanted, { isUrgent: false });
      return BigInt(valueSet!.version ?? 0);
    } finally {
      this.#pendingWrites--;
    }
  }

  async validate(body: Validate, isWanted: WantedCheck): Promise<Validated> {
    const validate = { ...body, session: this.stream.id };
    try {
      return (await this.link.call({ validate }, () => !this.stream.isEnded && isWanted())).validated!;
    } catch (error) {
      if (!SESSION_GONE_REASONS.includes(reasonOf(error))) throw error;
      this.stream.markEnded();
      throw new UnavailableError("the session has ended");
    }
  }

  /** Closes the session and releases its locks, which must no longer be in use. */
  end(): Promise<void> {
    return (this.#endResult ??= this.stream.end());
  }

  isNeeded(): boolean {
    return this.#isBusy() || now() - this.#usedAt < IDLE_SESSION_TIMEOUT_MS;
  }

  onAccessError(error: LockstepError): void {
    for (const record of this.#records) record.failCaller(record.request?.sequence ? markOutcomeUnknown(error) : error);
  }

  onEnd(openError?: LockstepError): void {
    this.#openError = openError;
    for (const record of this.#records) {
      record.markEnded("its session has ended", "session_expired");
      this.stream.grants.settle(record, openError);
    }
  }

  #isBusy(): boolean {
    return this.#records.size > 0 || this.#pendingWrites > 0;
  }

  #recordProgress(response: NodeFrame): NodeFrame {
    this.#usedAt = this.link.progressAt = now();
    return response;
  }

  async #withdrawAndRelease(record: AcquireRecord): Promise<boolean> {
    const { grants } = this.stream;
    record.isWithdrawn = true;
    if (!record.request?.sequence) record.settle(); // it was never sent
    while (!record.settled && !record.queued) await record.changed.wait();
    if (!record.settled) {
      const response = await this.#sendUntilDecided((header) => ({ cancel: { header, targetSequence: record.sequence } }));
      if (response?.cancelled?.outcome === "OUTCOME_WITHDRAWN") grants.settle(record); // otherwise an event has the outcome
    }
    while (!record.settled) await record.changed.wait();
    const releases = record.grants.map(({ path, token }) => {
      grants.forgetGrant(token);
      return this.#sendUntilDecided((header) => ({ release: { header, owner: record.owner, path, token } }));
    });
    let intact = true;
    for (const release of releases) {
      const response = await release;
      if (response && !response.released) intact = false;
    }
    this.#records.delete(record);
    return intact;
  }

  /** Sends an idempotent request, retrying even after authentication errors. There is no response if the session ends. */
  #sendUntilDecided(buildFrame: FrameBuilder): Promise<NodeFrame | undefined> {
    return new Promise((resolve) => {
      const submit = () => this.stream.window.submit({ isUrgent: true, buildFrame, isWanted: alwaysWanted, onOutcome });
      const onOutcome = (response?: NodeFrame) => {
        if (response && errorFromResponse(response) instanceof DeniedError) setTimeout(submit, DENIED_RETRY_INTERVAL_MS);
        else resolve(response && this.#recordProgress(response));
      };
      submit();
    });
  }

  /** Sends a request with at-most-once semantics. Throws UnavailableError if the session ends or the caller gives up. */
  async #write(buildFrame: FrameBuilder, isWanted: WantedCheck, { isUrgent }: { isUrgent: boolean }): Promise<NodeFrame> {
    const { stream } = this;
    const { promise, resolve: onOutcome } = Promise.withResolvers<NodeFrame | undefined>();
    const request: SequencedRequest = { isUrgent, buildFrame, isWanted: () => isWanted() && !stream.accessError, onOutcome };
    stream.window.submit(request);
    const response = await promise;
    if (!response && stream.isEnded) throw this.#openError ?? new UnavailableError("the session has ended");
    if (!response) throw (request.sequence ? markOutcomeUnknown(stream.accessError) : stream.accessError) ?? this.link.unavailableError();
    const error = errorFromResponse(this.#recordProgress(response));
    if (error) throw error;
    return response;
  }
}
