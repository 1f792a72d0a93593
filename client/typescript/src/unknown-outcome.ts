// These are not in errors.ts, because the package exports all of that file.

import { DeniedError, UnavailableError } from "./errors.js";

/** Returns the error for a write that may have taken effect. A denial would imply that it did not. */
export function markOutcomeUnknown<T>(error: T): T | UnavailableError {
  if (!(error instanceof DeniedError)) return error;
  return new UnavailableError(`the request may have taken effect before access was denied: ${error.message}`, "unknown_outcome");
}

/** Reports whether a retry may succeed. After `markOutcomeUnknown`, it would only be denied. */
export const isOutage = (error: unknown) => error instanceof UnavailableError && error.reason !== "unknown_outcome";
