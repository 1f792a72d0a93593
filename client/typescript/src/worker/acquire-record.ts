import type { Countdown } from "../clock.js";
import type { Grant, Revoker } from "../messages.js";
import type { GrantedLock, GrantState, LockSpec } from "../protocol.js";
import type { SequencedRequest } from "./sequence-window.js";
import type { Condition } from "./sync.js";

/** Client-side state for a lock request and its grants. */
export class AcquireRecord {
  readonly paths: string[];
  readonly grants: GrantedLock[] = [];
  readonly state: GrantState = {};
  /** Called synchronously, so that the application sees a loss before it sees a later heartbeat. */
  onUpdate?: () => void;
  request?: SequencedRequest;
  /** Set once the request is queued. */
  sequence = 0;
  sinceSent?: Countdown;
  queued = false;
  isWithdrawn = false;
  /** No more grants will arrive. If some are missing and there is no error, the request should be retried. */
  settled = false;
  error?: unknown;
  /** The path of the grant that the request conflicted with, if it was rejected without waiting. */
  blockerPath?: string;
  revoker?: Revoker;

  constructor(
    readonly spec: LockSpec,
    readonly changed: Condition,
    readonly owner = 0,
  ) {
    this.paths = spec.paths;
  }

  addGrant({ path, token, floor = "0" }: Grant): void {
    this.grants.push({ path: path!, token: String(token), floor: String(floor) });
  }

  grantFor(path: string): GrantedLock {
    return this.grants.find((grant) => grant.path === path)!;
  }

  settle(error?: unknown): void {
    this.failCaller(error);
    this.settled = true;
  }

  /** Fails a waiting caller, although the outcome of its request is still unknown. */
  failCaller(error: unknown): void {
    if (this.settled) return;
    this.error = error;
    this.changed.notify();
  }

  markRevoked(detail: string): void {
    this.update({ stopCause: this.state.stopCause ?? [detail, "revoked"], isRevoked: true });
  }

  markEnded(detail: string, reason: string): void {
    this.update({ stopCause: this.state.stopCause ?? [detail, reason], ended: true });
  }

  update(state: GrantState): void {
    Object.assign(this.state, state);
    this.onUpdate?.();
    this.changed.notify();
  }
}
