// Applies a session's responses and events to its lock requests. See docs/internals/protocol.md.

import { HOLD_DRIFT_FACTOR } from "../clock.js";
import { DeadlockError, DeniedError, escapeControl, NotAcquiredError, RejectedError } from "../errors.js";
import type { Event, Grant, Int64, NodeFrame, SessionState } from "../messages.js";
import type { AcquireRecord } from "./acquire-record.js";
import { errorFromResponse, parseEnum } from "./frames.js";

export const WAIT_TIMED_OUT_ERROR = new NotAcquiredError("timed out waiting for the lock", "timed_out");
const WAIT_ERRORS: Record<string, Error> = {
  wait_timed_out: WAIT_TIMED_OUT_ERROR,
  deadlock: new DeadlockError("deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
  wounded: new DeadlockError("an older request needs the lock first: release your locks, then try again", "deadlock"),
  forbidden: new DeniedError("permission denied: access was removed or revoked while waiting", "forbidden"),
  moved: new RejectedError("the lock is moving to another cluster", "moving"), // the retry is redirected to the new owner
};

export class SessionGrants {
  readonly #waitersBySequence = new Map<number, AcquireRecord>();
  readonly #holdersByToken = new Map<Int64, AcquireRecord>();

  settle(record: AcquireRecord, error?: unknown): void {
    this.#waitersBySequence.delete(record.sequence);
    record.settle(error);
  }

  /** Stops tracking a grant that is being released. */
  forgetGrant(token: string): void {
    this.#holdersByToken.delete(token);
  }

  applyResponse(record: AcquireRecord, response: NodeFrame): void {
    const { granted, queued } = response;
    if (queued) {
      record.sequence = Number(response.sequence);
      record.queued = true;
      this.#waitersBySequence.set(record.sequence, record);
      record.changed.notify();
      return;
    }
    record.blockerPath = response.rejection?.holder?.path;
    if (!granted) return this.settle(record, errorFromResponse(response));
    if (granted.holdRemainingNs) {
      record.update({ hold: { ...record.sinceSent!, durationMs: (Number(granted.holdRemainingNs) / 1e6) * HOLD_DRIFT_FACTOR } });
    }
    this.#addGrant(record, granted.grant!);
    for (const grant of granted.additionalGrants ?? []) this.#addGrant(record, grant);
  }

  applyEvent(event: Event): void {
    const waiter = this.#waitersBySequence.get(Number(event.sequence));
    const holder = this.#holdersByToken.get(event.token ?? "");
    if (holder && event.revoker) holder.revoker = event.revoker;
    if (event.kind === "EVENT_KIND_GRANTED" && waiter) this.#addGrant(waiter, event);
    else if (event.kind === "EVENT_KIND_WAIT_ENDED" && waiter) this.settle(waiter, WAIT_ERRORS[parseEnum(event.reason)]);
    else if (event.kind === "EVENT_KIND_REVOKING") holder?.markRevoked(describeGrantEnd(event));
    else if (event.kind === "EVENT_KIND_GRANT_ENDED") holder?.markEnded(describeGrantEnd(event), parseEnum(event.reason));
  }

  /** Catches up on missed events. The state's responses must be applied first, because their grants may have ended. */
  applyState(state: SessionState): void {
    const grants = new Map(state.grants?.map(({ grant }) => [grant!.token!, grant!]));
    for (const outcome of state.waitOutcomes ?? []) {
      const record = this.#waitersBySequence.get(Number(outcome.sequence));
      if (!record) continue;
      for (let i = 0n; outcome.token && i < record.paths.length; i++) {
        const grant = grants.get(String(BigInt(outcome.token) + i));
        if (grant) this.#addGrant(record, grant);
      }
      this.settle(record, WAIT_ERRORS[parseEnum(outcome.reason)]);
    }
    for (const [token, record] of this.#holdersByToken) {
      const grant = grants.get(token);
      if (!grant) record.markEnded("it was lost while the client was disconnected", "not_holder");
      else if (grant.revocationNumber) record.markRevoked("it is being revoked");
    }
  }

  #addGrant(record: AcquireRecord, grant: Grant | Event): void {
    record.addGrant(grant);
    this.#holdersByToken.set(grant.token!, record);
    if (record.grants.length === record.paths.length) this.settle(record);
  }
}

function describeGrantEnd({ revoker, reason }: Event): string {
  if (revoker) return escapeControl(`it was revoked by ${revoker.principal} (${revoker.reason ?? "no reason given"})`);
  return `it was released by the server: ${parseEnum(reason).replaceAll("_", " ")}`;
}
