// What the holder of a lock sees. All signals of a loss read the state that is kept here, in the program's thread.

import timers from "node:timers";
import type { Channel } from "./channel.js";
import { left, type Span, span } from "./clock.js";
import { LockLostError, LockstepError } from "./errors.js";
import { base64, checkOptions, flag, LOCK } from "./options.js";
import type { Granted, GrantState } from "./protocol.js";
import type { Grant } from "./types.js";

const { setTimeout, clearTimeout } = timers; // before a test replaces them
const MAX_SLEEP_MS = 30_000;

export class Hold {
  readonly path: string;
  /** Settles when the program has stopped its work, or has had its margin. */
  readonly stopped: Promise<void>;
  #stop!: () => void;
  #loss?: { error: LockLostError; margin: Span };
  #released?: Promise<void>;
  #timer?: NodeJS.Timeout;
  #controller?: AbortController;
  #pinned?: object;

  constructor(
    readonly channel: Channel,
    readonly id: number,
    readonly granted: Granted,
    readonly enclosing: Hold[],
  ) {
    this.path = granted.fences[0]![0];
    this.stopped = new Promise((resolve) => (this.#stop = resolve));
    channel.holds.set(id, this);
    this.#watch(Math.min(this.#left() - granted.marginMs, MAX_SLEEP_MS));
  }

  update(state: GrantState): void {
    Object.assign(this.granted, state);
    this.#watch(0);
  }

  /** Keeps the process alive, and the grant from counting as dropped, until the work must stop. */
  pin(grant: object): void {
    if (this.#pinned || this.#released) return;
    this.#pinned = grant;
    this.channel.ref(1);
  }

  signal(): AbortSignal {
    this.#controller ??= new AbortController();
    const problem = this.problem();
    if (problem) this.#controller.abort(problem);
    return this.#controller.signal;
  }

  /** Reads the clocks, and returns why the program must not rely on the locks. */
  problem(): LockLostError | undefined {
    this.channel.drain();
    const { mustStop, hold, marginMs } = this.granted;
    if (mustStop) this.lose(...mustStop);
    else if (left(hold) <= marginMs) this.lose("its longest hold is over", "hold_expired");
    else if (this.#left() <= marginMs) this.lose("it could not be extended in time", "not_extended");
    return this.#loss?.error ?? (this.#released && this.#error("it was released", "released"));
  }

  remainingMs(): number {
    this.problem();
    return this.#released ? 0 : Math.min(this.#left(), left(this.#loss?.margin));
  }

  /** Tells the program to stop. Unless it releases the locks, the client does so after the margin. */
  lose(why: string, reason: string): void {
    if (this.#loss || this.#released) return;
    const error = this.#error(why, reason);
    this.#loss = { error, margin: span(this.granted.marginMs) };
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.release().catch(() => {}), this.granted.marginMs + 1).unref();
    if (reason !== "closed") this.channel.warn(error.message);
    this.#controller?.abort(error);
  }

  async release(): Promise<void> {
    this.problem();
    if (!this.#released) {
      this.#released = Promise.resolve().then(() => this.#giveBack());
      this.channel.holds.delete(this.id);
      this.#controller?.abort(this.problem()); // before the lock can pass on
    }
    await this.#released;
    if (this.#loss) throw this.#loss.error;
  }

  async #giveBack(): Promise<void> {
    clearTimeout(this.#timer);
    this.enclosing.length = 0;
    if (this.#pinned) this.channel.ref(-1);
    this.#stop();
    const outcome = await this.channel.call("release", this.id).catch(() => "done");
    if (outcome === "taken") this.#loss ??= { error: this.#error("it was taken away", "broken"), margin: span() };
    if (outcome === "late" && !this.#loss) this.channel.warn(`${this.path} stays taken until a node answers, or until its TTL is over`);
  }

  /** Within the margin, the program may still record how far it has come. */
  async whileHeld<T>(request: () => Promise<T>): Promise<T> {
    if (!this.remainingMs()) throw this.problem();
    try {
      return await request();
    } catch (error) {
      if (error instanceof LockstepError && error.reason === "not_holder") {
        this.update({ ended: true, mustStop: this.granted.mustStop ?? ["it was taken away", "broken"] });
      }
      throw this.problem() ?? error;
    }
  }

  #left(): number {
    const { ended, lease, session, hold } = this.granted;
    const validity = lease ?? this.channel.validities.get(session);
    return ended || !validity ? 0 : Math.min(left(validity), left(hold));
  }

  #watch(ms: number): void {
    if (this.#loss || this.#released) return;
    clearTimeout(this.#timer);
    const look = () => this.problem() || this.#watch(Math.min(this.#left() - this.granted.marginMs, MAX_SLEEP_MS));
    this.#timer = setTimeout(look, Math.max(ms, 0)).unref();
  }

  #error(why: string, reason: string): LockLostError {
    return new LockLostError(`stop working under the lock ${this.path}: ${why}`, reason);
  }
}

/** It also keeps the client of each grant alive. */
export const grants = new WeakMap<Grant, { hold: Hold; client: object }>();

const dropped = new FinalizationRegistry<Hold>((hold) => {
  hold.lose("the program has dropped its grant without a release, so the client releases it; use a callback or `await using`", "dropped");
});

/** The methods work without `this`, and each keeps the grant alive. */
export function newGrant(client: object, of: Hold, hasValue: boolean): Grant {
  const hold = () => grants.get(grant)!.hold;
  const fences = new Map(of.granted.fences);
  const grant: Grant = {
    path: of.path,
    ...fences.get(of.path)!,
    fences,
    get signal() {
      hold().pin(grant); // a listener may be all that is left of the work
      return hold().signal();
    },
    check() {
      const problem = hold().problem();
      if (problem) throw problem;
    },
    remainingMs: () => hold().remainingMs(),
    release: () => hold().release(),
    [Symbol.asyncDispose]: () => hold().release(),
    async extend(holdMs) {
      LOCK.holdMs(holdMs, "holdMs");
      await hold().whileHeld(() => of.channel.call("extend", of.id, holdMs));
    },
    async setValue(value, options = {}) {
      const [data, { untilReleased = hasValue }] = [base64(value), checkOptions(options, { untilReleased: flag })];
      return hold().whileHeld(() => of.channel.call("setGrantValue", of.id, data, untilReleased));
    },
  };
  Object.defineProperty(grant, "toJSON", { value: () => ({ path: of.path, token: `${grant.token}`, floor: `${grant.floor}` }) });
  grants.set(grant, { hold: of, client });
  dropped.register(grant, of);
  return grant;
}
