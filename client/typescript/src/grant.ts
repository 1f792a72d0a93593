// Delivers locks to the application, either as a Grant or through a callback.

import { AsyncLocalStorage } from "node:async_hooks";
import type { WorkerChannel } from "./channel.js";
import { LockLostError, LockstepError, RejectedError } from "./errors.js";
import { checkOptions, encodeValue, flag, LOCK_OPTIONS } from "./options.js";
import { type CallFrame, overlaps } from "./owner.js";
import type { LockSpec } from "./protocol.js";
import type { Fence, Grant, Work } from "./types.js";

const framesByGrant = new WeakMap<Grant, CallFrame>();

/** The enclosing blocks. Job queues leak async context between callers, so it must never decide what is nested or released. */
const blockContext = new AsyncLocalStorage<CallFrame[]>();
export const openBlocks = () => blockContext.getStore()?.filter((frame) => frame.isOpenBlock) ?? [];

/** The reference is weak because a frame can reach its grant, through a listener or a stack trace. */
const droppedGrants = new FinalizationRegistry<{ ref: WeakRef<CallFrame>; site: string }>(({ ref, site }) => {
  const frame = ref.deref();
  frame?.markDropped();
  if (!frame || frame.invalidError()) return;
  frame.held.channel.warn(`the grant for ${frame.held.paths[0]} was dropped but is still held. It was acquired\n${site}`);
});

export function frameOf(grant: Grant, channel: WorkerChannel): CallFrame {
  const frame = framesByGrant.get(grant);
  if (frame?.held.channel !== channel) throw new RejectedError("`within` must be a grant of the same client", "invalid");
  return frame;
}

/** Handles the error of a release whose caller does not report losses. */
export function ignoreLoss(error: unknown): void {
  if (!(error instanceof LockLostError)) throw error;
}

/** Reading a disposer opens a block, so copying the object must not read it. */
export function hideDisposer<T extends AsyncDisposable>(handle: T): T {
  return Object.defineProperty(handle, Symbol.asyncDispose, { enumerable: false });
}

export function warnOfSelfWait(channel: WorkerChannel, frame: CallFrame, spec: LockSpec): void {
  for (const { held, owner } of openBlocks()) {
    const compatible = spec.mode.mode !== "MODE_EXCLUSIVE" && spec.mode.mode === held.granted.mode.mode;
    if (!spec.waitMs || compatible || owner === frame.owner || held.channel !== channel || !overlaps(held, spec)) continue;
    channel.warn(`${spec.paths[0]} may wait for itself: if the block that holds ${held.paths[0]} awaits this call, pass within: grant`);
  }
}

/** Waits for the locks and runs the callback, or returns the grant if there is no callback. */
export async function runOrReturnGrant(
  acquired: Promise<CallFrame | null>,
  work: Work<unknown> | undefined,
  spec?: LockSpec,
): Promise<unknown> {
  const site = work ? "" : String(new Error().stack).split("\n").slice(2).join("\n");
  const frame = await acquired;
  if (!frame) return null;
  if (frame.invalidError()) await frame.release(); // rejects with the loss
  const grant = newGrant(frame, spec?.paths ?? frame.held.paths, !!spec?.value);
  if (!work) {
    droppedGrants.register(grant, { ref: new WeakRef(frame), site });
    return grant;
  }
  frame.inBlock = true;
  frame.keepProcessAlive(true);
  let result;
  try {
    result = await blockContext.run([...openBlocks(), frame], work, grant);
  } catch (error) {
    await frame.exitBlock(error).catch(() => {});
    throw error;
  }
  await frame.release();
  return result;
}

/** The methods can be destructured. Each one keeps the grant alive, so a grant is only dropped once nothing can release it. */
function newGrant(granted: CallFrame, paths: string[], hasValue: boolean): Grant {
  const frame = () => framesByGrant.get(grant)!;
  const { held } = granted;
  const path = paths[0]!;
  const fences = new Map<string, Fence>();
  for (const path of paths) {
    const { token, floor } = held.granted.grants.find((lock) => lock.path === path)!;
    fences.set(path, { token: BigInt(token), floor: BigInt(floor) });
  }
  const { token, floor } = fences.get(path)!;
  let signal: AbortSignal | undefined;
  const grant: Grant = {
    path,
    token,
    floor,
    fences,
    get signal() {
      const current = frame().signal();
      signal ??= current; // the frame lets go of it after a loss
      return signal;
    },
    check() {
      const problem = frame().invalidError();
      if (problem) throw problem;
    },
    remainingMs: () => frame().remainingMs(),
    release: () => frame().release(),
    // `await using` reads this property at the declaration, which opens a block.
    get [Symbol.asyncDispose]() {
      frame().inBlock = true;
      blockContext.enterWith([...new Set(openBlocks()).add(frame())]);
      return () => frame().exitBlock();
    },
    async extend(holdMs) {
      LOCK_OPTIONS.holdMs(holdMs, "holdMs");
      grant.check();
      await whileHeld(frame(), () => held.channel.call("extend", held.id, holdMs));
    },
    async setValue(value, options = {}) {
      const data = encodeValue(value);
      const { untilReleased = hasValue } = checkOptions(options, { untilReleased: flag });
      return whileHeld(frame(), () => held.channel.call("setGrantValue", held.id, path, data, untilReleased));
    },
  };
  hideDisposer(grant);
  Object.defineProperty(grant, "toJSON", { value: () => ({ path, token: `${grant.token}`, floor: `${grant.floor}` }) });
  framesByGrant.set(grant, granted);
  return grant;
}

/** Allows requests during the margin too, so that the work can record its progress. */
async function whileHeld<T>(frame: CallFrame, request: () => Promise<T>): Promise<T> {
  if (!frame.remainingMs()) throw frame.invalidError();
  try {
    return await request();
  } catch (error) {
    if (error instanceof LockstepError && error.reason === "not_holder") {
      frame.held.update({ ended: true, stopCause: frame.held.granted.state.stopCause ?? ["it was force-released", "broken"] });
    }
    throw frame.invalidError() ?? error;
  }
}
