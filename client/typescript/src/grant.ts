/** The terms of a request for locks. */
export interface LockOptions {
  /** How long the locks outlast a crash of this process: at least 1,000, by default 30,000. */
  ttlMs?: number;
  /** How long to wait before a NotAcquiredError. The default is forever, and 0 does not wait. */
  waitMs?: number;
  /** How long before the end of the validity the program is told to stop. The default is ttlMs/6, the maximum ttlMs/2. */
  marginMs?: number;
  /** Admit other shared holders. */
  shared?: boolean;
  /** For a counting lock: the number of permits to take, by default 1. */
  permits?: number;
  /** For a counting lock: its total number of permits. */
  of?: number;
  /** The value of the first lock while it is held. */
  value?: string;
  /** What listings show. The default names program, process and host. */
  label?: string;
  /** Withdraws the request. It has no effect after the grant. */
  signal?: AbortSignal;
}

/** What a resource needs to refuse a late write. */
export interface Fence {
  /** The fencing token. Send it with each write to a resource that checks it. */
  readonly token: bigint;
  /** The highest token that this grant excludes. */
  readonly floor: bigint;
}

/** Locks that the program holds. Path, token and floor are those of the first lock of the request. */
export interface Grant extends Fence, AsyncDisposable {
  readonly path: string;
  /** Token and floor of each lock, by path. */
  readonly fences: ReadonlyMap<string, Fence>;
  /** Aborts with a LockLostError when the work must stop: at a loss, and at the release. */
  readonly signal: AbortSignal;
  /** Throws a LockLostError unless more than the margin remains. It reads the clocks, and sends nothing. */
  check(): void;
  /** Returns how long the program may still act, including the margin. */
  remainingMs(): number;
  /** Frees the locks, and then rejects with a LockLostError if they were lost. `await using` calls it. */
  release(): Promise<void>;
}
