// Runs a job once per run ID. client/DESIGN.md describes the record, which the clients of all languages share.

import { hostname } from "node:os";
import { RunRejectedError } from "./errors.js";
import * as check from "./options.js";
import type { Grant, Value, Work } from "./types.js";

const HEADER = "lockstep runs 1";
const MAX_RUNS = 32;
const MAX_HOST = 32;
const ID = /^[!-~]{1,80}$/;
const HOST = /^[!-~]{1,32}$/;
const STATE = /^(started|done|failed)$/;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/;

/** The value of a job's lock. */
class RunRecord {
  readonly #path: string;
  /** In the order of the first start. */
  readonly #runs = new Map<string, { state: string; host: string }>();
  #forgotten = "";

  constructor(path: string, data: Uint8Array) {
    this.#path = path;
    const [header, ...lines] = (Buffer.from(data).toString("latin1") || HEADER).replace(/\n$/, "").split("\n");
    const foreign = (hint: string) =>
      new RunRejectedError(`${path}: the value of the lock is not a record of run IDs: ${hint}`, "no_record");
    if (header !== HEADER) throw foreign("give the job a path of its own");
    for (const [i, line] of lines.entries()) {
      const words = line.split(" ");
      const [state = "", runId = "", host = ""] = words;
      const isRun = words.length === 3 && STATE.test(state) && ID.test(runId) && HOST.test(host);
      if (i === 0 && words.length === 2 && state === "forgotten" && TIME.test(runId)) this.#forgotten = runId;
      else if (isRun && !this.#runs.has(runId) && this.#runs.size < MAX_RUNS) this.#runs.set(runId, { state, host });
      else throw foreign(`correct or remove line ${i + 2}`);
    }
  }

  isDue(runId: string, retry: boolean): boolean {
    const { state, host } = this.#runs.get(runId) ?? {};
    const rejection = (why: string, reason: string) =>
      new RunRejectedError(`not running ${runId} of ${this.#path}: the run ${why}`, reason);
    if (!state && TIME.test(runId) && runId <= this.#forgotten) {
      throw rejection("is older than the record, and may have run: check the clocks of the hosts", "too_old");
    }
    const rest = `on host ${host}; the option retry runs it again`;
    if (state === "failed" && !retry) throw rejection(`has failed, ${rest}`, "failed");
    if (state === "started" && !retry) throw rejection(`was started and never finished, ${rest}`, "unfinished");
    return state !== "done";
  }

  /** Sets the state of a run ID, and returns the new value of the lock. */
  mark(runId: string, state: "started" | "done" | "failed"): string {
    const host = hostname().slice(0, MAX_HOST);
    this.#runs.set(runId, { state, host: HOST.test(host) ? host : "unknown" });
    if (this.#runs.size > MAX_RUNS) this.#dropFirst();
    const lines = this.#forgotten ? [HEADER, `forgotten ${this.#forgotten}`] : [HEADER];
    for (const [id, run] of this.#runs) lines.push(`${run.state} ${id} ${run.host}`);
    return `${lines.join("\n")}\n`;
  }

  #dropFirst(): void {
    const [dropped = "", ...kept] = this.#runs.keys();
    this.#runs.delete(dropped);
    // A run that ran before an earlier one may come from a clock in the future. It must not block all run IDs up to its time.
    const ahead = kept.some((runId) => TIME.test(runId) && runId < dropped);
    if (TIME.test(dropped) && !ahead && dropped > this.#forgotten) this.#forgotten = dropped;
  }
}

export function checkRunId(runId: string): void {
  check.text(runId, "a run ID");
  if (!ID.test(runId)) throw new RangeError("a run ID must have 1 to 80 printable ASCII characters, and no space");
}

/** Runs the job if the run is due, and returns whether it was. The value must have been read under the grant. */
export async function runOnce(grant: Grant, value: Value, runId: string, retry: boolean, job: Work<unknown>): Promise<boolean> {
  const record = new RunRecord(grant.path, value.data);
  if (!record.isDue(runId, retry)) return false;
  await grant.setValue(record.mark(runId, "started"));
  try {
    grant.check();
    await job(grant);
  } catch (error) {
    await grant.setValue(record.mark(runId, "failed")).catch(() => {}); // the job's error matters more
    throw error;
  }
  await grant.setValue(record.mark(runId, "done"));
  return true;
}
