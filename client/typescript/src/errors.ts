/** The base of all errors. */
export class LockstepError extends Error {
  /** The service's word for the error, such as "timed_out", or empty. */
  readonly reason: string;

  constructor(message: string, reason = "") {
    super(message);
    this.name = new.target.name;
    this.reason = reason;
  }
}

/** Options, variables, files or certificates are unusable, or belong to another cluster. */
export class ConfigError extends LockstepError {}

/** No node has served the request in time. */
export class UnavailableError extends LockstepError {}

/** The client is closed. */
export class ClosedError extends LockstepError {}

/** The program must not rely on the lock any longer. */
export class LockLostError extends LockstepError {}

/** The service has rejected the request. */
export class RejectedError extends LockstepError {}

/** Others have the lock or the permits, and the wait is over. A later attempt may succeed. */
export class NotAcquiredError extends RejectedError {}

/** The request would wait forever: for its own caller, or for others that wait for the caller. */
export class DeadlockError extends NotAcquiredError {}

/** The job's history prevents the run. The reason is "failed", "unfinished" or "run_too_old". */
export class RunRejectedError extends RejectedError {}

/** The value no longer has the version that the write expects. */
export class ValueChangedError extends RejectedError {}

/** The credentials are not valid, or their principal lacks a permission. */
export class DeniedError extends RejectedError {}

/** The request exceeds a quota or a limit. */
export class ExhaustedError extends RejectedError {}

/**
 * Returns the loss that an error reports, if any. If a block with `await using` throws after a loss, JavaScript wraps the errors of
 * the block and of the release in a SuppressedError, which `instanceof` does not see through.
 */
export function lossIn(error: unknown): LockLostError | undefined {
  const errors = new Set([error]); // causes can form a cycle
  for (const one of errors) {
    if (one instanceof LockLostError) return one;
    if (typeof one !== "object" || !one) continue; // under Jest, the errors of Node.js are no instances of Error
    if ("error" in one && "suppressed" in one) errors.add(one.error).add(one.suppressed);
    else errors.add((one as Error).cause);
    if ("errors" in one && Array.isArray(one.errors)) for (const member of one.errors) errors.add(member); // from Promise.any
  }
}
