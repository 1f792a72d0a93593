// The public types of barriers and groups.

import type { LockstepError } from "./errors.js";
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

/** A process in a group. */
export interface Member {
  readonly name: string;
  /** Shared between views, so it must not be changed. */
  readonly data: Uint8Array;
  /** The data as UTF-8. */
  readonly text: string;
  /** Increases each time a process joins under this name. */
  readonly token: bigint;
}

/** An immutable snapshot of a group. Its lists are sorted by name, in code point order. */
export interface GroupView {
  readonly size: number;
  /** All members. The list is built on first use, so a large group is cheaper to follow through the other lists. */
  readonly members: readonly Member[];
  /** The members that were not in the previous view. In the first view, these are all members. */
  readonly joined: readonly Member[];
  /** The members that have new data or a new token. */
  readonly updated: readonly Member[];
  /** The members that are gone, as they were in the previous view. */
  readonly left: readonly Member[];
}

export interface JoinOptions extends Pick<LockOptions, "marginMs" | "priority" | "lockDelayMs" | "link"> {
  /** Guarantees that only one process uses the name at a time. A strict member ends when its grant is lost, and never rejoins. */
  strict?: boolean;
  /** Limits the total wait. By default, `join` waits 40 seconds for the name, and indefinitely for a frozen group. */
  waitMs?: number;
  /**
   * Called with an error when the member is disconnected, loses its name or fails to rejoin, and with undefined when it
   * is back. It is never called for a strict member.
   */
  onStatus?: (error: LockstepError | undefined) => unknown;
  /** Cancels the request. Has no effect once the member has joined. */
  signal?: AbortSignal;
}

/** This process's membership in a group. Disposal leaves the group. */
export interface Membership extends AsyncDisposable {
  readonly name: string;
  /**
   * Aborts with a LockLostError when the member leaves or is revoked, the client is closed, another process takes over the
   * name, or a strict member loses its grant. Outside a block, it does not keep the process alive.
   */
  readonly signal: AbortSignal;
  /** The grant for the name of a strict member. Use it for fencing, and release it with `leave`. */
  readonly grant: Grant | undefined;
  /** Throws LockLostError if the membership has ended. */
  check(): void;
  /**
   * Publishes new data, and keeps it for a rejoin. Concurrent changes may be merged, and the last call wins. After an
   * UnavailableError, the data is still published once the member is back.
   */
  setData(data: string | Uint8Array): Promise<void>;
  /**
   * Removes the member from all views but keeps its name, without waiting for a freeze. The member never rejoins. It retries
   * throughout an outage, and continues in the background if the signal aborts.
   */
  withdraw(options?: { signal?: AbortSignal }): Promise<void>;
  /**
   * Ends the membership and releases the name, even after a loss. It first waits until the group is not frozen, unless the member
   * has withdrawn or is disconnected. It continues in the background if the signal aborts.
   */
  leave(options?: { signal?: AbortSignal }): Promise<void>;
}

export interface StrictMembership extends Membership {
  readonly grant: Grant;
}

export type FreezeOptions = Omit<LockOptions, "shared" | "permits" | "totalPermits" | "value">;

/** A callback that runs while a group is frozen. It can use the grant to fence its writes. */
export type FreezeWork<T> = (members: Member[], grant: Grant) => T | PromiseLike<T>;

/** A set of processes that publish data, such as their addresses, for as long as they are alive. */
export interface Group {
  /**
   * Adds this process under a name, which is one path segment without a leading dot. The data must be 1 to 4,096 bytes.
   * By default, the member stays listed during outages and rejoins if its session expires. Rejects with NotAcquiredError
   * and the reason "name_in_use" if another process has the name.
   */
  join(name: string, data: string | Uint8Array, options: JoinOptions & { strict: true }): Promise<StrictMembership>;
  join(name: string, data: string | Uint8Array, options?: JoinOptions): Promise<Membership>;
  /** Returns the members, sorted by name. */
  members(): Promise<Member[]>;
  /** Yields the current view, and then a view for each change. After a long outage, one view may combine several changes. */
  watch(options?: { signal?: AbortSignal }): AsyncGenerator<GroupView, void>;
  /** Blocks joins and leaves while it runs the callback, like `lock`. Members can still crash, withdraw or change their data. */
  freeze<T>(work: FreezeWork<T>): Promise<T>;
  freeze<T>(options: FreezeOptions, work: FreezeWork<T>): Promise<T>;
}
