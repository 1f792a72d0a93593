// The nesting rules. The server never makes an owner wait for its own grants, so an owner must be
// sequential: its calls form a stack, and only the innermost call can have a child.

import timers from "node:timers";
import { DeadlockError, type LockLostError, lossIn, RejectedError } from "./errors.js";
import type { HeldLocks, HeldLocksUser } from "./held-locks.js";
import type { LockMode, LockSpec } from "./protocol.js";

const { setTimeout } = timers; // before a test replaces it

const coversPath = (upper: string, path: string) => path === upper || path.startsWith(`${upper}/`);

export const overlaps = (held: HeldLocks, spec: LockSpec) =>
  held.paths.some((a) => spec.paths.some((b) => coversPath(a, b) || coversPath(b, a)));

let lastOwnerID = 0;

export const newOwnerID = () => ++lastOwnerID;

/** One lock call on its owner's stack, from the request to the release. */
export class CallFrame implements HeldLocksUser {
  readonly owner: number;
  readonly #stack: Set<CallFrame>;
  /** Created on demand, because most calls never use their signal. */
  #controller?: AbortController;
  #abortReason?: LockLostError;
  #held?: HeldLocks;
  /** Set while a callback or an `await using` block has the grant. */
  inBlock = false;
  #keepsProcessAlive = false;
  /** Set if a loss interrupted the block, which then keeps its locks for the margin. */
  #isInterrupted = false;
  /** Set once the grant has been garbage collected, so the application cannot release it. */
  #isDropped = false;
  /** The first loss of any of the owner's locks during this call. */
  #firstOwnerLoss?: LockLostError;
  /** Set once the grant is released or its block has ended. */
  #isEnded = false;
  /** Why the grant has ended. After a normal release it is created on demand, because capturing a stack is slow. */
  #endedError?: LockLostError;
  #releaseResult?: Promise<LockLostError | undefined>;

  constructor(outer?: CallFrame) {
    this.owner = outer?.owner ?? ++lastOwnerID;
    this.#stack = outer ? outer.#stack : new Set();
    this.#stack.add(this);
  }

  get isGranted(): boolean {
    return !!this.#held;
  }

  get isOpenBlock(): boolean {
    return this.inBlock && !this.#isEnded;
  }

  /** Only valid once the locks are granted. */
  get held(): HeldLocks {
    return this.#held!;
  }

  ownerLocks(): HeldLocks[] {
    return [...this.#stack].flatMap((frame) => frame.#held ?? []);
  }

  /** Returns the frame of a nested call, which is already granted if it re-enters held locks. */
  newNestedFrame(spec: LockSpec): CallFrame {
    const problem = this.invalidError();
    if (problem?.reason === "released") throw new RejectedError(`${spec.paths[0]}: the grant in \`within\` was released`, "invalid");
    if (problem) throw problem;
    const innermost = [...this.#stack].at(-1)!;
    if (innermost !== this) throw newSecondChildError(this.held, spec, innermost.#isInterrupted ? innermost.held : undefined);
    const loss = this.#findOwnerLoss();
    if (loss) throw loss;
    const reentered = findLocksToReenter(this.ownerLocks(), spec);
    const child = new CallFrame(this);
    if (reentered) child.attach(reentered);
    return child;
  }

  attach(held: HeldLocks): void {
    this.#held = held;
    held.users.add(this);
  }

  /** Lets the outer frame have another child. */
  leaveStack(): void {
    this.#stack.delete(this);
  }

  /** Returns an error if the locks are no longer safe to use. */
  invalidError(): LockLostError | undefined {
    if (!this.#isEnded) return this.held.lossError();
    return (this.#endedError ??= this.held.newLostError("it was released", "released"));
  }

  remainingMs(): number {
    return this.#isEnded ? 0 : this.held.remainingMs();
  }

  /** Aborts when the wait or the work must stop. */
  signal(): AbortSignal {
    // A block may only be waiting for an abort event. A bare grant may have been forgotten, so it never prevents an exit.
    if (this.isGranted && !this.invalidError() && this.isOpenBlock) this.keepProcessAlive(true);
    const reason = this.#abortReason ?? (this.#isEnded && this.invalidError());
    if (!reason) return (this.#controller ??= new AbortController()).signal;
    return this.#controller?.signal ?? AbortSignal.abort(reason);
  }

  /** Interrupts all of the owner's calls. Waiting calls are rejected so that the enclosing work can stop. */
  onLoss(loss: LockLostError): void {
    for (const frame of this.#stack) {
      frame.#firstOwnerLoss ??= loss;
      if (!frame.isGranted) frame.#abort(loss);
    }
    this.#abort(loss);
    this.#controller = undefined; // its listeners will not be called again, but may keep a dropped grant from being collected
  }

  /** Releases the locks unless the application may still be using them. It may be hung, so it must not prevent an exit. */
  onMarginEnd(mustGiveUp: boolean): void {
    const isAbandoned = this.#isDropped && !this.held.delayedMarginLeftMs();
    this.keepProcessAlive(false);
    if (!this.isOpenBlock && (mustGiveUp || this.#isInterrupted || isAbandoned)) this.release().catch(() => {});
  }

  /** A valid grant stays held, because its work may still be running. A lost one is released when its margin has ended. */
  markDropped(): void {
    this.#isDropped = true;
    this.held.update({});
  }

  keepProcessAlive(keep: boolean): void {
    if (keep !== this.#keepsProcessAlive) this.held.channel.adjustRefCount(keep ? 1 : -1);
    this.#keepsProcessAlive = keep;
  }

  /** Releases the locks because the work has stopped. It rejects if they were lost. */
  async release(): Promise<void> {
    const problem = this.#isEnded ? this.#endedError : this.held.lossError();
    this.#markEnded(problem); // before another holder can get the lock
    this.#releaseResult ??= this.held.removeUser(this).then((loss) => problem ?? loss);
    this.leaveStack();
    const loss = await this.#releaseResult;
    if (loss && loss.reason !== "released") throw loss;
  }

  /**
   * Ends a block that may have thrown. If a loss interrupted it, promises that it started can still
   * be running, so the locks stay held until the margin has passed. A disposer cannot see what its
   * block threw, so it passes no error.
   */
  async exitBlock(error?: unknown): Promise<void> {
    this.inBlock = false;
    const loss = this.invalidError();
    const cause = this.#findOwnerLoss() ?? this.#firstOwnerLoss ?? lossIn(error);
    if (this.#releaseResult || !cause || cause.reason === "released" || !this.held.marginLeftMs()) return this.release();
    this.#isInterrupted = true;
    this.keepProcessAlive(false);
    if (loss) throw loss; // its margin has already begun
    this.#markEnded(cause);
    setTimeout(() => this.release().catch(() => {}), this.held.granted.marginMs).unref();
  }

  #markEnded(loss?: LockLostError): void {
    if (!this.#isEnded) this.#endedError = loss;
    this.#isEnded = true;
    if (this.#controller) this.#abort(this.invalidError()!);
    this.keepProcessAlive(false);
  }

  #abort(reason: LockLostError): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(reason);
  }

  #findOwnerLoss(): LockLostError | undefined {
    return this.ownerLocks().find((held) => held.lossError())?.lossError();
  }
}

/** `interrupted` is set if the first child has exited, but keeps its locks for the rest of the margin. */
function newSecondChildError(outer: HeldLocks, spec: LockSpec, interrupted?: HeldLocks): RejectedError {
  const problem = `${spec.paths[0]}: the grant for ${outer.paths[0]} already has a nested call`;
  const advice = interrupted
    ? `the call for ${interrupted.paths[0]} was interrupted by a lost lock, and keeps its locks for up to ` +
      `${Math.ceil(interrupted.granted.marginMs)} ms (marginMs) in case its promises are still running, so retry after that`
    : "nest in the innermost grant, request the locks together with lock([a, b]), or omit `within` for independent calls";
  return new RejectedError(`${problem}: ${advice}`, "second_child");
}

/** Returns the locks that a nested call shares, if any. It throws if the call would wait for itself. */
function findLocksToReenter(ownerLocks: HeldLocks[], spec: LockSpec): HeldLocks | undefined {
  const selfDeadlockError = (held: HeldLocks, advice: string) =>
    new DeadlockError(`${spec.paths[0]}: this call is nested in ${held.paths[0]} and would wait for itself: ${advice}`, "deadlock");
  const lease = ownerLocks.find((held) => held.granted.state.lease && overlaps(held, spec));
  if (lease) throw selfDeadlockError(lease, "a lease cannot acquire more locks, and already covers the paths below it");
  const same = ownerLocks.find((held) => spec.paths.some((path) => held.paths.includes(path)));
  if (!same) return undefined;
  const covered = includesMode(same.granted.mode, spec.mode) && spec.paths.every((path) => same.paths.includes(path));
  if (!covered) throw selfDeadlockError(same, "that grant does not cover this request, so release it first");
  // A nested shared lock always re-enters, because it must not queue behind a waiting writer.
  if (!spec.reentrant && same.granted.mode.mode !== "MODE_SHARED")
    throw selfDeadlockError(same, "pass reentrant: true to share that grant");
  if ((spec.minMarginMs ?? 0) > same.granted.marginMs) {
    throw new RejectedError(`${spec.paths[0]}: the outer grant has a shorter marginMs: set the margin there`, "invalid");
  }
  return same;
}

function includesMode(held: LockMode, requested: LockMode): boolean {
  if (held.mode === "MODE_EXCLUSIVE") return true;
  return held.mode === requested.mode && held.totalPermits === requested.totalPermits && (held.permits ?? 0) >= (requested.permits ?? 0);
}
