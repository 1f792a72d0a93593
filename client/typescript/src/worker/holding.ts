import { left, type Span } from "../clock.js";
import type { GrantState } from "../protocol.js";
import type { Fence } from "../types.js";
import type { Json } from "./http.js";
import { Signal } from "./signal.js";

/** What the client knows of one request for locks in the service, and of its grants. Reentrant claims share one. */
export class Holding {
  readonly changed = new Signal();
  readonly fences = new Map<string, Fence>();
  readonly state: GrantState = {};
  /** They are called at once, so that the program hears of an end before it hears of a later heartbeat. */
  readonly listeners = new Set<() => void>();
  users = 1;
  sequence = 0;
  sent?: Span;
  waitUntil = 0;
  queued = false;
  /** The request will get no further grant. If it lacks some and has no error, it should be made again. */
  settled = false;
  error?: unknown;

  constructor(
    readonly paths: string[],
    readonly owner = 0,
  ) {}

  get holdLeft(): number {
    return left(this.state.hold);
  }

  add(grant: Json): void {
    this.fences.set(grant.path, { token: BigInt(grant.token), floor: BigInt(grant.floor ?? 0) });
  }

  /** Names a grant in a request. */
  names(path: string): { owner: number; path: string; token: string } {
    return { owner: this.owner, path, token: String(this.fences.get(path)!.token) };
  }

  settle(error?: unknown): void {
    this.reject(error);
    this.settled = true;
  }

  /** Lets a waiting caller fail, although the outcome of its request is open. */
  reject(error: unknown): void {
    if (this.settled) return;
    this.error = error;
    this.changed.notify();
  }

  revoke(why: string): void {
    this.update({ mustStop: this.state.mustStop ?? [why, "revoked"] });
  }

  end(why: string, reason: string): void {
    this.update({ mustStop: this.state.mustStop ?? [why, reason], ended: true });
  }

  update(state: GrantState): void {
    Object.assign(this.state, state);
    for (const listener of this.listeners) listener();
    this.changed.notify();
  }
}
