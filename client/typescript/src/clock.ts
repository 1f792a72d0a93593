// Measures validity, by the rules of client/validity.

import { uptime } from "node:os";

/** Some systems count their uptime in whole seconds. */
const UPTIME_STEP_MS = 1000;

/**
 * Returns a function that tells the milliseconds since now. The monotonic clock stands still while the machine is suspended.
 * So the clock that has advanced most counts.
 */
export function stopwatch(): () => number {
  const [mono, wall, boot] = [performance.now(), Date.now(), uptime()];
  let elapsed = 0;
  return () => (elapsed = Math.max(elapsed, performance.now() - mono, Date.now() - wall, (uptime() - boot) * 1000 - UPTIME_STEP_MS));
}
