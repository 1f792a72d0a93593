// The application's side of a group membership. The worker thread runs the protocol.

import { inspect } from "node:util";
import { type MemberListener, onAbort, rebuildError, type WorkerChannel } from "./channel.js";
import { ClosedError, LockLostError } from "./errors.js";
import { hideDisposer, ignoreLoss, runOrReturnGrant } from "./grant.js";
import { HeldLocks } from "./held-locks.js";
import * as check from "./options.js";
import { CallFrame, newOwnerID } from "./owner.js";
import type { AcquireResult, JoinRequest, MemberStatus } from "./protocol.js";
import type { JoinOptions, Membership } from "./recipe-types.js";
import type { Grant } from "./types.js";

/** Tracks whether a membership has ended. For a strict member, this is its grant. */
type Lifetime = Pick<Grant, "signal" | "check" | "release" | typeof Symbol.asyncDispose>;

export function encodeMemberData(data: string | Uint8Array): string {
  const encoded = check.encodeValue(data);
  if (!encoded) throw new RangeError("a member's data must not be empty");
  return encoded;
}

export async function joinGroup(
  channel: WorkerChannel,
  name: string,
  request: Omit<JoinRequest, "owner" | "gateOwner">,
  { signal, onStatus }: JoinOptions,
): Promise<Membership> {
  const frame = new CallFrame();
  let memberID = 0;
  let lifetime: Lifetime | undefined;
  const onResult = (granted: AcquireResult | undefined, id: number) => {
    memberID = id;
    if (granted) frame.attach(new HeldLocks(channel, id, granted));
    else lifetime = new RejoiningLifetime(channel, id, request.spec.paths[0]!, onStatus);
  };
  await channel.request("join", [{ ...request, owner: frame.owner, gateOwner: newOwnerID() }], { signals: [signal], onResult });
  if (lifetime) return newMembership(channel, memberID, name, lifetime, undefined);

  const grant = (await runOrReturnGrant(Promise.resolve(frame), undefined, { ...request.spec, value: request.data })) as Grant;
  // The application may still be working, so a loss only unlists the member. If that fails, the data ends with the grant.
  const withdraw = () => {
    if (frame.invalidError()?.reason !== "released") channel.post("withdrawMember", memberID);
  };
  const lost = grant.signal;
  if (lost.aborted) withdraw();
  else lost.addEventListener("abort", withdraw);
  return newMembership(channel, memberID, name, grant, grant);
}

function newMembership(channel: WorkerChannel, id: number, name: string, lifetime: Lifetime, grant: Grant | undefined): Membership {
  let leaveBegun: Promise<void> | undefined;
  const leave = async (release: () => PromiseLike<void>) => {
    await (leaveBegun ??= channel.call("beginLeave", id).catch(ignoreClose));
    await Promise.resolve(release()).catch(ignoreLoss);
  };
  return hideDisposer<Membership>({
    name,
    grant,
    get signal() {
      return lifetime.signal;
    },
    check: () => lifetime.check(),
    async setData(data) {
      const encoded = encodeMemberData(data);
      lifetime.check();
      await channel.call("setMemberData", id, encoded).catch((error) => {
        lifetime.check();
        throw error;
      });
    },
    withdraw: (options) => awaitUnlessAborted(() => channel.call("withdrawMember", id).catch(ignoreClose), options),
    leave: (options) => awaitUnlessAborted(() => leave(() => lifetime.release()), options),
    // `await using` reads this property at the declaration, which opens a block.
    get [Symbol.asyncDispose]() {
      const exitBlock = lifetime[Symbol.asyncDispose];
      return () => leave(exitBlock);
    },
  });
}

/** Closing the client ends its memberships anyway. */
function ignoreClose(error: unknown): void {
  if (!(error instanceof ClosedError)) throw error;
}

/** The signal only stops the wait, so the task starts even if it has already aborted. */
async function awaitUnlessAborted(start: () => Promise<void>, options: { signal?: AbortSignal } = {}): Promise<void> {
  const { signal } = check.checkOptions(options, { signal: check.LOCK_OPTIONS.signal });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  start().then(resolve, reject);
  if (signal?.aborted) reject(signal.reason);
  const stopListening = signal && onAbort(signal, () => reject(signal.reason));
  await promise.finally(stopListening);
}

/** The lifetime of a member that is not strict. It spans any number of grants, which the application never sees. */
class RejoiningLifetime implements Lifetime, MemberListener {
  readonly #controller = new AbortController();
  #isInBlock = false;
  #keepsProcessAlive = false;
  #released?: Promise<unknown>;

  constructor(
    readonly channel: WorkerChannel,
    readonly id: number,
    readonly path: string,
    readonly onStatus: JoinOptions["onStatus"],
  ) {
    channel.members.set(id, this);
  }

  get signal(): AbortSignal {
    this.channel.drainMessages();
    this.#keepProcessAlive(this.#isInBlock && !this.#controller.signal.aborted); // a block may only be waiting for the abort event
    return this.#controller.signal;
  }

  get [Symbol.asyncDispose](): () => Promise<void> {
    this.#isInBlock = true;
    return () => this.release();
  }

  check(): void {
    this.channel.drainMessages();
    this.#controller.signal.throwIfAborted();
  }

  async release(): Promise<void> {
    await this.#end(new LockLostError(`member ${this.path} has left`, "released"));
  }

  update({ error, hasEnded }: MemberStatus): void {
    const problem = error && rebuildError(error);
    if (problem && hasEnded) {
      void this.#end(problem);
      return this.channel.warn(problem.message);
    }
    this.channel.log("info", problem?.message ?? `member ${this.path} is back in its group`);
    const logError = (error: unknown) => this.channel.warn(`onStatus failed for member ${this.path}: ${inspect(error)}`);
    Promise.resolve(problem).then(this.onStatus).catch(logError); // after the current messages have been handled
  }

  markClosed(detail: string): void {
    void this.#end(new LockLostError(`member ${this.path} has left: ${detail}`, "closed"));
  }

  #end(cause: Error): Promise<unknown> {
    this.channel.members.delete(this.id);
    this.#released ??= this.channel.call("release", this.id).catch(() => {});
    this.#keepProcessAlive(false);
    this.#controller.abort(cause);
    return this.#released;
  }

  #keepProcessAlive(keep: boolean): void {
    if (keep !== this.#keepsProcessAlive) this.channel.adjustRefCount(keep ? 1 : -1);
    this.#keepsProcessAlive = keep;
  }
}
