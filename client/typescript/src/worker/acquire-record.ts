import type { Countdown } from "../clock.js";
import type { GrantState, LockSpec } from "../protocol.js";
import type { Fence } from "../types.js";
import type { Json } from "./http.js";
import type { Condition } from "./sync.js";

/** Client-side state for a lock request and its grants. */
export class AcquireRecord {
  readonly paths: string[];
  readonly fences = new Map<string, Fence>();
  readonly state: GrantState = {};
  /** Called synchronously, so that the application sees a loss before it sees a later heartbeat. */
  onUpdate?: () => void;
  sequence = 0;
  sinceSent?: Countdown;
  queued = false;
  /** No more grants will arrive. If some are missing and there is no error, the request should be retried. */
  settled = false;
  error?: unknown;

  constructor(
    readonly spec: LockSpec,
    readonly changed: Condition,
    readonly owner = 0,
  ) {
    this.paths = spec.paths;
  }

  addGrant(grant: Json): void {
    this.fences.set(grant.path, { token: BigInt(grant.token), floor: BigInt(grant.floor ?? 0) });
  }

  /** Returns the fields that identify a grant in a request. */
  grantRef(path: string): { owner: number; path: string; token: string } {
    return { owner: this.owner, path, token: String(this.fences.get(path)!.token) };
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
    this.update({ stopCause: this.state.stopCause ?? [detail, "revoked"] });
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
