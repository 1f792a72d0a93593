// Delivers locks to the application, either as a Grant or through a callback.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Channel } from "./channel.js";
import { LockstepError, RejectedError } from "./errors.js";
import { base64, checkOptions, flag, LOCK } from "./options.js";
import { type Frame, overlaps } from "./owner.js";
import type { Terms } from "./protocol.js";
import type { Grant, Work } from "./types.js";

const frames = new WeakMap<Grant, Frame>();

/** The enclosing blocks. Job queues leak async context between callers, so it must never decide what is nested or released. */
const blocks = new AsyncLocalStorage<Frame[]>();
export const openBlocks = () => blocks.getStore()?.filter((frame) => frame.isOpenBlock) ?? [];

/** The reference is weak because a frame can reach its grant, through a listener or a stack trace. */
const dropped = new FinalizationRegistry<{ ref: WeakRef<Frame>; site: string }>(({ ref, site }) => {
  const frame = ref.deref();
  if (!frame || frame.problem()) return;
  frame.hold.channel.warn(`the grant for ${frame.hold.paths[0]} was dropped but is still held. It was acquired\n${site}`);
});

export function frameOf(grant: Grant, channel: Channel): Frame {
  const frame = frames.get(grant);
  if (frame?.hold.channel !== channel) throw new RejectedError("`within` must be a grant of the same client", "invalid");
  return frame;
}

export function warnOfSelfWait(channel: Channel, frame: Frame, terms: Terms): void {
  for (const { hold, owner } of openBlocks()) {
    const compatible = terms.mode.mode !== "MODE_EXCLUSIVE" && terms.mode.mode === hold.granted.mode.mode;
    if (!terms.waitMs || compatible || owner === frame.owner || hold.channel !== channel || !overlaps(hold, terms)) continue;
    channel.warn(`${terms.paths[0]} may wait for itself: if the block that holds ${hold.paths[0]} awaits this call, pass within: grant`);
  }
}

/** Waits for the locks and runs the callback, or returns the grant if there is no callback. */
export async function deliver(acquired: Promise<Frame | null>, work: Work<unknown> | undefined, terms?: Terms): Promise<unknown> {
  const site = work ? "" : String(new Error().stack).split("\n").slice(2).join("\n");
  if (!work) blocks.enterWith(openBlocks()); // before Node.js 24, the caller's `await` only gets its own context if tracking is on
  const frame = await acquired;
  if (!frame) return null;
  if (frame.problem()) await frame.release(); // rejects with the loss
  const grant = newGrant(frame, terms?.paths ?? frame.hold.paths, !!terms?.value);
  if (!work) {
    dropped.register(grant, { ref: new WeakRef(frame), site });
    return grant;
  }
  frame.inBlock = true;
  frame.keepProcessAlive(true);
  let result;
  try {
    result = await blocks.run([...openBlocks(), frame], work, grant);
  } catch (error) {
    await frame.unwind(error).catch(() => {});
    throw error;
  }
  await frame.release();
  return result;
}

/** The methods can be destructured. Each one keeps the grant alive, which avoids a false warning about a dropped grant. */
function newGrant(granted: Frame, paths: string[], hasValue: boolean): Grant {
  const frame = () => frames.get(grant)!;
  const { hold } = granted;
  const path = paths[0]!;
  const fences = new Map(paths.map((path) => [path, hold.granted.fences.get(path)!]));
  const grant: Grant = {
    path,
    ...fences.get(path)!,
    fences,
    get signal() {
      return frame().signal();
    },
    check() {
      const problem = frame().problem();
      if (problem) throw problem;
    },
    remainingMs: () => frame().remainingMs(),
    release: () => frame().release(),
    // `await using` reads this property at the declaration, which opens a block.
    get [Symbol.asyncDispose]() {
      frame().inBlock = true;
      blocks.enterWith([...new Set(openBlocks()).add(frame())]);
      return () => frame().unwind();
    },
    async extend(holdMs) {
      LOCK.holdMs(holdMs, "holdMs");
      grant.check();
      await whileHeld(frame(), () => hold.channel.call("extend", hold.id, holdMs));
    },
    async setValue(value, options = {}) {
      const data = base64(value);
      const { untilReleased = hasValue } = checkOptions(options, { untilReleased: flag });
      return whileHeld(frame(), () => hold.channel.call("setGrantValue", hold.id, path, data, untilReleased));
    },
  };
  Object.defineProperty(grant, Symbol.asyncDispose, { enumerable: false }); // copying a grant opens no block
  Object.defineProperty(grant, "toJSON", { value: () => ({ path, token: `${grant.token}`, floor: `${grant.floor}` }) });
  frames.set(grant, granted);
  return grant;
}

/** Allows requests during the margin too, so that the work can record its progress. */
async function whileHeld<T>(frame: Frame, request: () => Promise<T>): Promise<T> {
  if (!frame.remainingMs()) throw frame.problem();
  try {
    return await request();
  } catch (error) {
    if (error instanceof LockstepError && error.reason === "not_holder") {
      frame.hold.update({ ended: true, mustStop: frame.hold.granted.state.mustStop ?? ["it was force-released", "broken"] });
    }
    throw frame.problem() ?? error;
  }
}
