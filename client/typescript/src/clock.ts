// Measures validity, by the rules of client/validity. All threads of a process read the same clocks.

import { uptime } from "node:os";
import { runInThisContext } from "node:vm";

/** Some systems count their uptime in whole seconds. */
const UPTIME_STEP_MS = 1000;

/** The part of a hold that is certain, if each clock is off by up to 1 %. */
export const HOLD_FACTOR = 0.98;

// Test runners replace the clocks, later or only in their own context.
const [hrtime, wall] = runInThisContext("[process.hrtime.bigint, Date.now]") as [() => bigint, () => number];

export const now = () => Number(hrtime()) / 1e6;

/** A time in milliseconds that began at a reading of three clocks. */
export interface Span {
  readonly start: readonly [number, number, number];
  readonly length: number;
}

export const span = (length = 0): Span => ({ start: [now(), wall(), uptime()], length });

/** The monotonic clock stands still while the machine is suspended. So the clock that has advanced most counts. */
export function left(of: Span | undefined): number {
  if (!of) return Infinity;
  const elapsed = Math.max(now() - of.start[0], wall() - of.start[1], (uptime() - of.start[2]) * 1000 - UPTIME_STEP_MS);
  return Math.max(of.length - elapsed, 0);
}
