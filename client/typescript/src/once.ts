// Runs each tick of a job once. client/DESIGN.md describes the record, which the clients of all languages share.

import { hostname } from "node:os";
import { TickRefusedError } from "./errors.js";
import * as check from "./options.js";
import type { Grant, Value, Work } from "./types.js";

const HEADER = "lockstep ticks 1";
const MAX_TICKS = 32;
const MAX_HOST = 32;
const ID = /^[!-~]{1,80}$/;
const HOST = /^[!-~]{1,32}$/;
const STATE = /^(started|done|failed)$/;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/;

/** The value of a job's lock. */
class TickRecord {
  readonly #path: string;
  /** In the order of the first start. */
  readonly #ticks = new Map<string, { state: string; host: string }>();
  #forgotten = "";

  constructor(path: string, data: Uint8Array) {
    this.#path = path;
    const [header, ...lines] = (Buffer.from(data).toString("latin1") || HEADER).replace(/\n$/, "").split("\n");
    const foreign = (hint: string) => new TickRefusedError(`${path}: the value of the lock is not a record of ticks: ${hint}`, "no_record");
    if (header !== HEADER) throw foreign("give the job a path of its own");
    for (const [i, line] of lines.entries()) {
      const words = line.split(" ");
      const [state = "", tick = "", host = ""] = words;
      const isTick = words.length === 3 && STATE.test(state) && ID.test(tick) && HOST.test(host);
      if (i === 0 && words.length === 2 && state === "forgotten" && TIME.test(tick)) this.#forgotten = tick;
      else if (isTick && !this.#ticks.has(tick) && this.#ticks.size < MAX_TICKS) this.#ticks.set(tick, { state, host });
      else throw foreign(`correct or remove line ${i + 2}`);
    }
  }

  isDue(tick: string, retry: boolean): boolean {
    const { state, host } = this.#ticks.get(tick) ?? {};
    const refusal = (why: string, reason: string) => new TickRefusedError(`not running ${tick} of ${this.#path}: the tick ${why}`, reason);
    if (!state && TIME.test(tick) && tick <= this.#forgotten) {
      throw refusal("is older than the record, and may have run: check the clocks of the hosts", "too_old");
    }
    const rest = `on host ${host}; the option retry runs it again`;
    if (state === "failed" && !retry) throw refusal(`has run and failed, ${rest}`, "failed");
    if (state === "started" && !retry) throw refusal(`was started and never finished, ${rest}`, "unfinished");
    return state !== "done";
  }

  /** Sets the state of a tick, and returns the new value of the lock. */
  mark(tick: string, state: "started" | "done" | "failed"): string {
    const host = hostname().slice(0, MAX_HOST);
    this.#ticks.set(tick, { state, host: HOST.test(host) ? host : "unknown" });
    if (this.#ticks.size > MAX_TICKS) this.#dropFirst();
    const lines = this.#forgotten ? [HEADER, `forgotten ${this.#forgotten}`] : [HEADER];
    for (const [id, run] of this.#ticks) lines.push(`${run.state} ${id} ${run.host}`);
    return `${lines.join("\n")}\n`;
  }

  #dropFirst(): void {
    const [dropped = "", ...kept] = this.#ticks.keys();
    this.#ticks.delete(dropped);
    // A tick that ran before an earlier one may come from a clock in the future. It must not block all ticks up to its time.
    const ahead = kept.some((tick) => TIME.test(tick) && tick < dropped);
    if (TIME.test(dropped) && !ahead && dropped > this.#forgotten) this.#forgotten = dropped;
  }
}

export function checkTick(tick: string): void {
  check.text(tick, "a tick");
  if (!ID.test(tick)) throw new RangeError("a tick must have 1 to 80 printable ASCII characters, and no space");
}

/** Runs the job if the tick is due, and returns whether it was. The value must have been read under the grant. */
export async function runTick(grant: Grant, value: Value, tick: string, retry: boolean, job: Work<unknown>): Promise<boolean> {
  const record = new TickRecord(grant.path, value.data);
  if (!record.isDue(tick, retry)) return false;
  await grant.setValue(record.mark(tick, "started"));
  try {
    grant.check();
    await job(grant);
  } catch (error) {
    await grant.setValue(record.mark(tick, "failed")).catch(() => {}); // the job's error matters more
    throw error;
  }
  await grant.setValue(record.mark(tick, "done"));
  return true;
}
