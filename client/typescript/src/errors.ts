/** Keeps text from other clients, such as a label, from forging log lines or terminal output. */
export function escapeControl(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Base class for Lockstep errors. */
export class LockstepError extends Error {
  /** A machine-readable code such as "timed_out". May be empty. */
  readonly reason: string;

  constructor(message: string, reason = "") {
    super(message);
    this.name = new.target.name;
    this.reason = reason;
  }
}

/** The configuration or certificates are invalid, or belong to a different cluster. */
export class ConfigError extends LockstepError {}

/**
 * The cluster did not respond in time, so a write may have taken effect. If the reason is "unknown_outcome", access was
 * denied before the client could learn the outcome.
 */
export class UnavailableError extends LockstepError {}

/** The client is closed. */
export class ClosedError extends LockstepError {}

/** The lock was lost. The application must stop using the protected resource. */
export class LockLostError extends LockstepError {}

/** The server rejected the request. */
export class RejectedError extends LockstepError {}

/** The lock or permits were not available within the wait time. A retry may succeed. */
export class NotAcquiredError extends RejectedError {}

/** The request would deadlock, either with its own caller or with other clients. */
export class DeadlockError extends NotAcquiredError {}

/** The job's history prevents the run. The reason is "failed", "unfinished" or "run_too_old". */
export class RunRejectedError extends RejectedError {}

/** The value's version does not match the expected version. */
export class ValueChangedError extends RejectedError {}

/** Authentication failed, or the principal does not have the required permission. */
export class DeniedError extends RejectedError {}

/** The request exceeds a quota or a limit. */
export class ExhaustedError extends RejectedError {}

/**
 * Returns the LockLostError wrapped in an error, if any. Use this instead of `instanceof` with `await using`,
 * which throws a SuppressedError when both the block and the release fail.
 */
export function lossIn(error: unknown): LockLostError | undefined {
  const errors = new Set([error]); // causes can form a cycle
  for (const item of errors) {
    if (item instanceof LockLostError) return item;
    if (typeof item !== "object" || !item) continue; // under Jest, Node.js errors fail instanceof Error
    if ("error" in item && "suppressed" in item) errors.add(item.error).add(item.suppressed);
    else errors.add((item as Error).cause);
    if ("errors" in item && Array.isArray(item.errors)) for (const member of item.errors) errors.add(member); // from Promise.any
  }
}
