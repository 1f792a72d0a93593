// Runs a job at most once per run ID. The cluster keeps the records and decides whether a run may start.

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import type { WorkerChannel } from "./channel.js";
import { type Countdown, startCountdown, timeLeft } from "./clock.js";
import { escapeControl, LockLostError, type LockstepError, NotAcquiredError, RunRejectedError, UnavailableError } from "./errors.js";
import { frameOf } from "./grant.js";
import type { HeldLocks } from "./held-locks.js";
import type { FinishRun, GetRun, Run as RunMessage } from "./messages.js";
import * as check from "./options.js";
import type { LockSpec } from "./protocol.js";
import type { Grant, Job, OnceOptions, Run, RunId } from "./types.js";
import { markOutcomeUnknown } from "./unknown-outcome.js";

const RESOLVE_TIMEOUT_MS = 3_600_000; // how long to wait for a cluster that has not reported the next scheduled time yet
const LATE_START_LIMIT_MS = 10_000; // how soon a run must start if the call was made after the next scheduled time
const RESTORE_HOST = "unknown (restore)"; // in the record of a run that a restore may have lost

const SCHEDULE_CHECKS = { cron: check.text, timeZone: check.text, start: check.date };

/** Returns the body of a GetRun request. The server resolves schedules and normalizes timestamps. */
export function buildRunQuery(path: string, runId: RunId): GetRun {
  check.text(path, "a path");
  if (typeof runId === "string") return { path, id: runId };
  if (types.isDate(runId)) return { path, id: runId.toISOString() };
  if (!runId?.cron) throw new TypeError('a run ID must be a string, a Date, or a schedule with cron and timeZone');
  const { cron, timeZone, start = new Date() } = check.checkOptions(runId, SCHEDULE_CHECKS);
  return { path, schedule: cron, timeZone, startTime: start.toISOString() };
}

export function parseRun(message: RunMessage): Run {
  const { path, id, attempts, token, principal = "", host = "", startTime, durationMs = 0 } = message as Required<RunMessage>;
  const state = message.state!.slice("RUN_STATE_".length).toLowerCase() as Run["state"];
  const times = { start: new Date(startTime), durationMs: Number(durationMs) };
  return { path, id, state, attempts, token: BigInt(token), principal, host, ...times };
}

/** Decides how long a `once` call waits. Like an election, a scheduled run keeps waiting during outages. */
export class RunWaitPolicy {
  readonly #startedAt = Date.now();
  readonly #spec: LockSpec;
  readonly #isScheduled: boolean;
  readonly #waitMs?: number;
  #startDeadline = Infinity;

  constructor(spec: LockSpec, query: GetRun, options: OnceOptions) {
    this.#spec = spec;
    this.#isScheduled = !!query.schedule;
    this.#waitMs = options.waitMs;
  }

  lookupSpec(): LockSpec {
    return this.#isScheduled ? { ...this.#spec, waitMs: this.#waitMs ?? RESOLVE_TIMEOUT_MS, waitsOutOutages: true } : this.#spec;
  }

  /** Returns the spec for the lock request, given the next scheduled time that the server has reported. */
  lockSpec(nextTime: string): LockSpec {
    if (!this.#isScheduled) return this.#spec;
    const waitMs = this.#waitMs ?? Math.min(Date.parse(nextTime) - this.#startedAt, 30 * check.DAY_MS);
    if (this.#waitMs === undefined) this.#startDeadline = this.#startedAt + (waitMs > 0 ? waitMs : LATE_START_LIMIT_MS);
    return { ...this.#spec, waitMs: Math.max(this.#startedAt + waitMs - Date.now(), 0), waitsOutOutages: true };
  }

  /** Reports whether a scheduled run may wait again after an error that prevented its start. */
  mayRetry(error: unknown, nextTime: string): boolean {
    return this.#isScheduled && error instanceof LockLostError && this.lockSpec(nextTime).waitMs > 0;
  }

  checkNotStale(id: string): void {
    if (Date.now() <= this.#startDeadline) return;
    throw new NotAcquiredError(`not running "${id}" of ${this.#spec.paths[0]}: the next scheduled time has passed`, "timed_out");
  }
}

/** The part of a `once` call that holds the lock. */
export class RunAttempt {
  /** Set until the job is called. */
  isStarting = true;
  readonly #nonce = randomUUID();
  /** The job's lock and the enclosing ones. */
  readonly #heldLocks: HeldLocks[];

  constructor(
    readonly channel: WorkerChannel,
    readonly grant: Grant,
    readonly id: string,
  ) {
    this.#heldLocks = frameOf(grant, channel).ownerLocks();
  }

  /** Returns false if the run succeeded while this call was waiting for the lock. */
  async run(job: Job, options: OnceOptions): Promise<boolean> {
    if (!(await this.#startRun(options))) return false;
    this.grant.check(); // if the start was slow, the next holder may already be running
    this.isStarting = false;
    try {
      if (types.isGeneratorObject(await job(this.grant, this.id))) throw new TypeError("the job returned a generator instead of running");
    } catch (error) {
      await this.#finishRun("failed").catch(() => {}); // the job's error matters more
      throw error;
    }
    await this.#finishRun("succeeded");
    return true;
  }

  async #startRun({ retry, rerun, retentionMs = 0 }: OnceOptions): Promise<boolean> {
    const { channel, grant, id } = this;
    const { path, token, signal } = grant;
    const body = { path, id, token: String(token), nonce: this.#nonce, retry, rerun, retentionMs: Math.ceil(retentionMs) };
    try {
      await channel.request("startRun", [check.buildLockSpec(path, {}, {}), body], { signals: [signal] });
      return true;
    } catch (error) {
      grant.check();
      const { message, reason } = error as LockstepError;
      if (["not_holder", "revoked"].includes(reason)) throw new LockLostError(message, reason);
      const earlier = reason === "already_run" && (await channel.call("sendRouted", path, { getRun: { path, id } })).runInfo!.run;
      if (!earlier) throw error;
      const run = parseRun(earlier);
      if (run.state === "succeeded") return false;
      throw newRunRejectedError(run);
    }
  }

  /** Retries for as long as the grant is valid. */
  async #finishRun(outcome: "succeeded" | "failed"): Promise<void> {
    const { channel, grant, id } = this;
    // The job may have returned early if its lock or an enclosing lock was lost.
    const frame = frameOf(grant, channel);
    const validity = startCountdown(frame.remainingMs());
    const loss = frame.invalidError() ?? frame.ownerLocks().find((held) => this.#heldLocks.includes(held) && held.lossError())?.lossError();
    if (loss) throw loss;
    const state = outcome === "failed" ? "RUN_STATE_FAILED" : "RUN_STATE_SUCCEEDED";
    const finishRun: FinishRun = { path: grant.path, id, nonce: this.#nonce, outcome: state };
    let needsValidation = outcome === "succeeded";
    let mayBeRecorded = false;
    for (;;) {
      try {
        if (needsValidation) await this.#checkNotForceReleased(frame.held, validity);
        needsValidation = false;
        return void (await channel.call("sendRouted", grant.path, { finishRun }));
      } catch (error) {
        mayBeRecorded ||= error instanceof UnavailableError && !needsValidation;
        if (error instanceof UnavailableError && !frame.invalidError()) continue;
        const { constructor, message, reason } = (mayBeRecorded ? markOutcomeUnknown(error) : error) as LockstepError;
        throw new (constructor as typeof LockstepError)(`the job ${outcome}, but recording its outcome failed: ${message}`, reason);
      }
    }
  }

  /** Asks the server, because the event that reports a forced release may not have arrived yet. */
  async #checkNotForceReleased(held: HeldLocks, validityAtJobEnd: Countdown): Promise<void> {
    try {
      if (await this.channel.call("isHeldOnServer", held.id)) return;
    } catch (error) {
      // A response no longer matters once the grant may have expired, and only finishRun can overdraw the request quota.
      if (!(error instanceof UnavailableError) || timeLeft(validityAtJobEnd)) throw error;
    }
    const mayHaveExpired = !timeLeft(validityAtJobEnd) && held.granted.state.stopCause?.[1] !== "broken";
    if (!mayHaveExpired) throw held.newLostError("it was force-released", "broken");
  }
}

function newRunRejectedError({ path, id, state, host }: Run): RunRejectedError {
  if (host === RESTORE_HOST) {
    const problem = "the run counts as unfinished, because it may have started before the cluster was restored";
    return new RunRejectedError(`not running "${id}" of ${path}: ${problem}; pass retry: true to rerun`, "unfinished");
  }
  const [reason, problem] = state === "failed" ? ["failed", "has failed"] : ["unfinished", "was started and never finished"];
  return new RunRejectedError(`not running "${id}" of ${path}: the run ${problem} on ${escapeControl(host)}; pass retry: true to rerun`, reason);
}
