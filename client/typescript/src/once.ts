// Runs a job at most once per run ID. The cluster keeps the records and decides whether a run may start.

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import type { Channel } from "./channel.js";
import { LockLostError, type LockstepError, NotAcquiredError, RunRejectedError, UnavailableError } from "./errors.js";
import { frameOf } from "./grant.js";
import type { Hold } from "./hold.js";
import * as check from "./options.js";
import type { Terms } from "./protocol.js";
import type { Grant, Job, OnceOptions, Run, RunId } from "./types.js";
import type { Json } from "./worker/http.js";

const RESOLVE_WAIT_MS = 3_600_000; // how long to wait for a cluster that has not reported the next scheduled time yet
const LATE_START_LIMIT_MS = 10_000; // how soon a run must start if the call was made after the next scheduled time

const SCHEDULE = { cron: check.text, timeZone: check.text, start: check.date };

/** Returns the body of a GetRun request. The server resolves schedules and normalizes timestamps. */
export function queryOf(path: string, runId: RunId): Json {
  check.text(path, "a path");
  if (typeof runId === "string") return { path, id: runId };
  if (types.isDate(runId)) return { path, id: runId.toISOString() };
  if (!runId?.cron) throw new TypeError('a run ID must be a string, a Date, or a schedule with cron and timeZone');
  const { cron, timeZone, start = new Date() } = check.checkOptions(runId, SCHEDULE);
  return { path, schedule: cron, timeZone, startTime: start.toISOString() };
}

export function runOf({ path, id, state, attempts, token, principal = "", host = "", startTime, durationMs = 0 }: Json): Run {
  const times = { start: new Date(startTime), durationMs: Number(durationMs) };
  return { path, id, state: state.slice("RUN_STATE_".length).toLowerCase(), attempts, token: BigInt(token), principal, host, ...times };
}

/** Decides how long a `once` call waits. Like a campaign, a scheduled run keeps waiting during outages. */
export class RunWait {
  readonly #began = Date.now();
  readonly #terms: Terms;
  readonly #isScheduled: boolean;
  readonly #waitMs?: number;
  #startBy = Infinity;

  constructor(terms: Terms, query: Json, options: OnceOptions) {
    this.#terms = terms;
    this.#isScheduled = !!query.schedule;
    this.#waitMs = options.waitMs;
  }

  lookupTerms(): Terms {
    return this.#isScheduled ? { ...this.#terms, waitMs: this.#waitMs ?? RESOLVE_WAIT_MS, campaign: true } : this.#terms;
  }

  /** Returns the terms for the lock request, given the next scheduled time that the server has reported. */
  lockTerms(nextTime: string): Terms {
    if (!this.#isScheduled) return this.#terms;
    const waitMs = this.#waitMs ?? Math.min(Date.parse(nextTime) - this.#began, 30 * check.DAY_MS);
    if (this.#waitMs === undefined) this.#startBy = this.#began + (waitMs > 0 ? waitMs : LATE_START_LIMIT_MS);
    return { ...this.#terms, waitMs: Math.max(this.#began + waitMs - Date.now(), 0), campaign: true };
  }

  /** Reports whether a scheduled run may wait again after an error that prevented its start. */
  mayRetry(error: unknown, nextTime: string): boolean {
    return this.#isScheduled && error instanceof LockLostError && this.lockTerms(nextTime).waitMs > 0;
  }

  checkNotStale(id: string): void {
    if (Date.now() <= this.#startBy) return;
    throw new NotAcquiredError(`not running "${id}" of ${this.#terms.paths[0]}: the next scheduled time has passed`, "timed_out");
  }
}

/** The part of a `once` call that holds the lock. */
export class Attempt {
  /** Set until the job is called. */
  isStarting = true;
  readonly #nonce = randomUUID();
  /** The job's lock and the enclosing ones. */
  readonly #holds: Hold[];

  constructor(
    readonly channel: Channel,
    readonly grant: Grant,
    readonly id: string,
  ) {
    this.#holds = frameOf(grant, channel).holds();
  }

  /** Returns false if the run succeeded while this call was waiting for the lock. */
  async run(job: Job, options: OnceOptions): Promise<boolean> {
    if (!(await this.#start(options))) return false;
    this.grant.check(); // if the start was slow, the next holder may already be running
    this.isStarting = false;
    try {
      if (types.isGeneratorObject(await job(this.grant, this.id))) throw new TypeError("the job returned a generator instead of running");
    } catch (error) {
      await this.#finish("failed").catch(() => {}); // the job's error matters more
      throw error;
    }
    await this.#finish("succeeded");
    return true;
  }

  async #start({ retry, rerun, retentionMs = 0 }: OnceOptions): Promise<boolean> {
    const { channel, grant, id } = this;
    const { path, token, signal } = grant;
    const body = { path, id, token: String(token), nonce: this.#nonce, retry, rerun, retentionMs: Math.ceil(retentionMs) };
    try {
      await channel.request("startRun", [check.termsOf(path, {}, {}), body], { signals: [signal] });
      return true;
    } catch (error) {
      grant.check();
      const { message, reason } = error as LockstepError;
      if (["not_holder", "revoked"].includes(reason)) throw new LockLostError(message, reason);
      const earlier = reason === "already_run" && (await channel.call("send", "RunService/GetRun", { path, id })).run;
      if (!earlier) throw error;
      const run = runOf(earlier);
      if (run.state === "succeeded") return false;
      throw rejectionOf(run);
    }
  }

  /** Retries for as long as the grant is valid. */
  async #finish(outcome: "succeeded" | "failed"): Promise<void> {
    const { channel, grant, id } = this;
    // The job may have returned early if its lock or an enclosing lock was lost.
    const frame = frameOf(grant, channel);
    const loss = frame.problem() ?? frame.holds().find((hold) => this.#holds.includes(hold) && hold.loss())?.loss();
    if (loss) throw loss;
    const body = { path: grant.path, id, nonce: this.#nonce, outcome: `RUN_STATE_${outcome.toUpperCase()}` };
    for (;;) {
      try {
        return await channel.call("send", "RunService/FinishRun", body);
      } catch (error) {
        if (error instanceof UnavailableError && !frame.problem()) continue;
        const { constructor, message, reason } = error as LockstepError;
        throw new (constructor as typeof LockstepError)(`the job ${outcome}, but recording its outcome failed: ${message}`, reason);
      }
    }
  }
}

function rejectionOf({ path, id, state, host }: Run): RunRejectedError {
  const [reason, problem] = state === "failed" ? ["failed", "has failed"] : ["unfinished", "was started and never finished"];
  return new RunRejectedError(`not running "${id}" of ${path}: the run ${problem} on ${host}; pass retry: true to rerun`, reason);
}
