import { type Span, span } from "../clock.js";
import type { GrantState, Terms } from "../protocol.js";
import type { Fence } from "../types.js";
import type { Json } from "./http.js";
import type { Signal } from "./signal.js";

/** Client-side state for a lock request and its grants. */
export class Holding {
  readonly paths: string[];
  readonly fences = new Map<string, Fence>();
  readonly state: GrantState = {};
  /** Called synchronously, so that the application sees a loss before it sees a later heartbeat. */
  onUpdate?: () => void;
  sequence = 0;
  sent?: Span;
  queued = false;
  /** No more grants will arrive. If some are missing and there is no error, the request should be retried. */
  settled = false;
  error?: unknown;

  constructor(
    readonly terms: Terms,
    readonly changed: Signal,
    readonly owner = 0,
  ) {
    this.paths = terms.paths;
  }

  add(grant: Json): void {
    this.fences.set(grant.path, { token: BigInt(grant.token), floor: BigInt(grant.floor ?? 0) });
  }

  /** Returns the fields that identify a grant in a request. */
  identify(path: string): { owner: number; path: string; token: string } {
    return { owner: this.owner, path, token: String(this.fences.get(path)!.token) };
  }

  settle(error?: unknown): void {
    this.reject(error);
    this.settled = true;
  }

  /** Fails a waiting caller, although the outcome of its request is still unknown. */
  reject(error: unknown): void {
    if (this.settled) return;
    this.error = error;
    this.changed.notify();
  }

  /** Tells the work to stop, and calls `acknowledge` after the margin, even if the application's event loop is blocked. */
  revoke(why: string, acknowledge: () => unknown): void {
    const { mustStop = [why, "revoked"], revocation = span(this.terms.marginMs) } = this.state;
    this.update({ mustStop, revocation });
    setTimeout(acknowledge, this.terms.marginMs + 1);
  }

  end(why: string, reason: string): void {
    this.update({ mustStop: this.state.mustStop ?? [why, reason], ended: true });
  }

  update(state: GrantState): void {
    Object.assign(this.state, state);
    this.onUpdate?.();
    this.changed.notify();
  }
}
