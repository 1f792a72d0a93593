import { now } from "./clock.js";

/** Returns a rate limiter that allows a burst of ten calls, then one per second. */
export function newTokenBucket(): () => boolean {
  let fullAt = 0;
  return () => {
    if (fullAt > now() + 9000) return false;
    fullAt = Math.max(fullAt, now()) + 1000;
    return true;
  };
}
