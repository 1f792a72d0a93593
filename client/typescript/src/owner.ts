// The nesting rules. The server never makes an owner wait for its own grants, so an owner must be
// sequential: its calls form a stack, and only the innermost call can have a child.

import timers from "node:timers";
import { DeadlockError, type LockLostError, lossIn, RejectedError } from "./errors.js";
import type { Hold, User } from "./hold.js";
import type { Mode, Terms } from "./protocol.js";

const { setTimeout } = timers; // before a test replaces it

const covers = (upper: string, path: string) => path === upper || path.startsWith(`${upper}/`);

export const overlaps = (hold: Hold, terms: Terms) => hold.paths.some((a) => terms.paths.some((b) => covers(a, b) || covers(b, a)));

let owners = 0;

/** One lock call on its owner's stack, from the request to the release. */
export class Frame implements User {
  readonly owner: number;
  readonly #stack: Set<Frame>;
  readonly #controller = new AbortController();
  #hold?: Hold;
  /** Set while a callback or an `await using` block has the grant. */
  inBlock = false;
  #keepsProcessAlive = false;
  /** The first loss of any of the owner's locks during this call. */
  #interruption?: LockLostError;
  /** Why the grant is no longer valid, once it is released or its block has ended. */
  #ended?: LockLostError;
  #released?: Promise<LockLostError | undefined>;

  constructor(outer?: Frame) {
    this.owner = outer?.owner ?? ++owners;
    this.#stack = outer ? outer.#stack : new Set();
    this.#stack.add(this);
  }

  get granted(): boolean {
    return !!this.#hold;
  }

  get isOpenBlock(): boolean {
    return this.inBlock && !this.#ended;
  }

  /** Only valid once the locks are granted. */
  get hold(): Hold {
    return this.#hold!;
  }

  /** Returns everything that the owner holds. */
  holds(): Hold[] {
    return [...this.#stack].flatMap((frame) => frame.#hold ?? []);
  }

  /** Returns the frame of a nested call, which is already granted if it re-enters a hold. */
  nest(terms: Terms): Frame {
    const problem = this.problem();
    if (problem?.reason === "released") throw new RejectedError(`${terms.paths[0]}: the grant in \`within\` was released`, "invalid");
    if (problem) throw problem;
    if ([...this.#stack].at(-1) !== this) throw secondChild(this.hold, terms);
    const loss = this.#ownerLoss();
    if (loss) throw loss;
    const reentered = holdToReenter(this.holds(), terms);
    const child = new Frame(this);
    if (reentered) child.attach(reentered);
    return child;
  }

  attach(hold: Hold): void {
    this.#hold = hold;
    hold.users.add(this);
  }

  /** Lets the outer frame have another child. */
  leaveStack(): void {
    this.#stack.delete(this);
  }

  /** Returns an error if the locks are no longer safe to use. */
  problem(): LockLostError | undefined {
    return this.#ended ?? this.hold.loss();
  }

  remainingMs(): number {
    return this.#ended ? 0 : this.hold.remainingMs();
  }

  /** Aborts when the wait or the work must stop. */
  signal(): AbortSignal {
    if (this.granted && !this.problem()) this.keepProcessAlive(true); // the work may only be waiting for an abort event
    return this.#controller.signal;
  }

  /** Interrupts all of the owner's calls. Waiting calls are rejected so that the enclosing work can stop. */
  lose(loss: LockLostError): void {
    for (const frame of this.#stack) {
      frame.#interruption ??= loss;
      if (!frame.granted) frame.#controller.abort(loss);
    }
    this.#controller.abort(loss);
  }

  /** Releases a lost bare grant. An open block keeps its locks, but may be hung, so it must not prevent an exit. */
  endMargin(): void {
    this.keepProcessAlive(false);
    if (!this.isOpenBlock) this.release().catch(() => {});
  }

  keepProcessAlive(keep: boolean): void {
    if (keep !== this.#keepsProcessAlive) this.hold.channel.ref(keep ? 1 : -1);
    this.#keepsProcessAlive = keep;
  }

  /** Releases the locks because the work has stopped. It rejects if they were lost. */
  async release(): Promise<void> {
    const problem = this.problem();
    this.#end(problem ?? this.hold.error("it was released", "released")); // before another holder can get the lock
    this.#released ??= this.hold.leave(this).then((loss) => problem ?? loss);
    this.leaveStack();
    const loss = await this.#released;
    if (loss && loss.reason !== "released") throw loss;
  }

  /**
   * Ends a block that may have thrown. If a loss interrupted it, promises that it started can still
   * be running, so the locks stay held until the margin has passed. A disposer cannot see what its
   * block threw, so it passes no error.
   */
  async unwind(error?: unknown): Promise<void> {
    this.inBlock = false;
    const loss = this.problem();
    const cause = this.#ownerLoss() ?? this.#interruption ?? lossIn(error);
    if (this.#released || !cause || cause.reason === "released" || !this.hold.marginLeftMs()) return this.release();
    this.keepProcessAlive(false);
    if (loss) throw loss; // its margin has already begun
    this.#end(cause);
    setTimeout(() => this.release().catch(() => {}), this.hold.granted.marginMs).unref();
  }

  #end(why: LockLostError): void {
    this.#ended ??= why;
    this.#controller.abort(why);
    this.keepProcessAlive(false);
  }

  #ownerLoss(): LockLostError | undefined {
    return this.holds().find((hold) => hold.loss())?.loss();
  }
}

function secondChild(outer: Hold, terms: Terms): RejectedError {
  const problem = `${terms.paths[0]}: the grant for ${outer.paths[0]} already has a nested call`;
  const advice = "nest in the innermost grant, request the locks together with lock([a, b]), or omit `within` for independent calls";
  return new RejectedError(`${problem}: ${advice}`, "second_child");
}

/** Returns the hold that a nested call shares, if any. It throws if the call would wait for itself. */
function holdToReenter(holds: Hold[], terms: Terms): Hold | undefined {
  const selfWait = (hold: Hold, advice: string) =>
    new DeadlockError(`${terms.paths[0]}: this call is nested in ${hold.paths[0]} and would wait for itself: ${advice}`, "deadlock");
  const lease = holds.find((hold) => hold.granted.state.lease && overlaps(hold, terms));
  if (lease) throw selfWait(lease, "a lease cannot acquire more locks, and already covers the paths below it");
  const same = holds.find((hold) => terms.paths.some((path) => hold.paths.includes(path)));
  if (!same) return undefined;
  const covered = includesMode(same.granted.mode, terms.mode) && terms.paths.every((path) => same.paths.includes(path));
  if (!covered) throw selfWait(same, "that grant does not cover this request, so release it first");
  // A nested shared lock always re-enters, because it must not queue behind a waiting writer.
  if (!terms.reentrant && same.granted.mode.mode !== "MODE_SHARED") throw selfWait(same, "pass reentrant: true to share that grant");
  if ((terms.minMarginMs ?? 0) > same.granted.marginMs) {
    throw new RejectedError(`${terms.paths[0]}: the outer grant has a shorter marginMs: set the margin there`, "invalid");
  }
  return same;
}

function includesMode(held: Mode, wanted: Mode): boolean {
  if (held.mode === "MODE_EXCLUSIVE") return true;
  return held.mode === wanted.mode && held.totalPermits === wanted.totalPermits && (held.permits ?? 0) >= (wanted.permits ?? 0);
}
