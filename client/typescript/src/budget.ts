import { now } from "./clock.js";

/** Returns a function that allows ten things at once, and then one each second. */
export function budget(): () => boolean {
  let fullAt = 0;
  return () => {
    if (fullAt > now() + 9000) return false;
    fullAt = Math.max(fullAt, now()) + 1000;
    return true;
  };
}
