// The lock that a group member holds in shared mode to join or leave, and that a freeze holds exclusively.

import { now } from "../clock.js";
import { DeadlockError, NotAcquiredError, UnavailableError } from "../errors.js";
import { AcquireRecord } from "./acquire-record.js";
import { nanoseconds, reasonOf } from "./frames.js";
import type { WantedCheck } from "./link.js";
import { backOff } from "./router.js";
import type { Session } from "./session.js";
import type { Condition } from "./sync.js";

const FIRST_ROUND_MS = 2000;
const MAX_ROUND_MS = 3_600_000;
export const MEMBER_POLL_INTERVAL_MS = 250;

/** Uses the session of the member's name, so a process that has lost the gate can no longer change the group. */
export class GroupGate {
  #held?: AcquireRecord;

  constructor(
    readonly session: Session,
    readonly path: string,
    readonly owner: number,
    readonly changed: Condition,
  ) {}

  /**
   * Waits until the group is not frozen. It waits in rounds, because the server cannot see one deadlock: a request for
   * the whole group waits for the member's name, and the gate request queues behind it. It then fails with "held".
   */
  async acquire(deadline: number, isWanted: WantedCheck): Promise<void> {
    for (let tries = 1, startedAt = now(); ; await backOff(tries++)) {
      const waitMs = Math.max(Math.min(FIRST_ROUND_MS + now() - startedAt, MAX_ROUND_MS, deadline - now()), 1);
      const { error } = await this.request(waitMs, isWanted);
      if (!error) return;
      if (reasonOf(error) !== "timed_out" && !(error instanceof DeadlockError)) throw error;
      if (!(await this.isInUse(isWanted)) && (await this.#tryOrDetectDeadlock(isWanted))) return;
      if (now() >= deadline) throw new NotAcquiredError(`${this.path}: timed out waiting for the group to be unfrozen`, "timed_out");
    }
  }

  /** Makes one request, which does not follow a move. The gate is held unless the result has an error. */
  async request(waitMs: number, isWanted: WantedCheck): Promise<{ error?: unknown; blockerPath?: string }> {
    const { session, path, owner, changed } = this;
    const record = new AcquireRecord({ paths: [path], mode: { mode: "MODE_SHARED" }, waitMs, marginMs: 0 }, changed, owner);
    if (isWanted()) session.acquire(record, (header) => ({ header, owner, path, mode: "MODE_SHARED", waitNs: nanoseconds(waitMs) }));
    while (isWanted() && !record.settled && !record.error) await changed.wait(MEMBER_POLL_INTERVAL_MS);
    if (isWanted() && record.grants.length && !record.state.stopCause) {
      this.#held = record;
      return {};
    }
    void session.release(record);
    return { error: record.error ?? session.link.unavailableError(), blockerPath: record.blockerPath };
  }

  async release(): Promise<void> {
    const held = this.#held;
    this.#held = undefined;
    if (held) await this.session.release(held);
  }

  /** Reports whether a freeze may be running or waiting. It also returns true while the cluster is unavailable. */
  async isInUse(isWanted: WantedCheck): Promise<boolean> {
    try {
      const { lock } = (await this.session.link.call({ getLock: { path: this.path } }, isWanted)).lockInfo!;
      return !!(lock?.holders?.length || lock?.lockDelays?.length);
    } catch (error) {
      return error instanceof UnavailableError;
    }
  }

  /** Returns whether it acquired the gate. */
  async #tryOrDetectDeadlock(isWanted: WantedCheck): Promise<boolean> {
    const { error, blockerPath } = await this.request(0, isWanted);
    if (!error) return true;
    if (reasonOf(error) !== "held") throw error;
    if (blockerPath === this.path || (await this.isInUse(isWanted))) return false;
    throw new NotAcquiredError(`${this.path}: another request is waiting to lock the whole group`, "held");
  }
}
