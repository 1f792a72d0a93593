// The public types of barriers and groups.

import type { Grant, LockOptions } from "./types.js";

export interface WaitOptions {
  /** How long to wait before failing with NotAcquiredError and the reason "timed_out". Waits indefinitely by default. */
  waitMs?: number;
  /** Cancels the wait. */
  signal?: AbortSignal;
}

/** Blocks callers while it is closed. It starts out open, and stays closed even if the process that closed it dies. */
export interface Gate {
  /** Closes the gate. It has no effect on a closed gate. */
  close(): Promise<void>;
  /** Opens the gate for all current and future waiters. */
  open(): Promise<void>;
  /** Waits until the gate is open. */
  wait(options?: WaitOptions): Promise<void>;
}

/** Lets a number of processes start and finish a task together. Each participant holds a shared lock. */
export interface DoubleBarrier {
  /**
   * Waits until enough participants have arrived, including the caller. If it fails, the caller is removed from the
   * barrier. Rejects with LockLostError if the lock is lost, or with UnavailableError and the reason "compacted" if the
   * client was disconnected for too long to tell whether the barrier opened.
   */
  enter(options?: WaitOptions & Pick<LockOptions, "marginMs">): Promise<Participant>;
}

/**
 * A participant that has entered a double barrier. Disposal leaves the barrier without waiting for the others, because it
 * cannot tell whether the block threw. Call `leave` at the end of the block to wait for them.
 */
export interface Participant extends AsyncDisposable {
  /** The participant's lock. Once it is lost, the others may stop waiting for this participant. */
  readonly grant: Grant;
  /** Leaves the barrier, and waits until every participant of the same round has left or died. It can be retried. */
  leave(options?: WaitOptions): Promise<void>;
}
