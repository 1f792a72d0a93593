/** How to reach a cluster. */
export interface Config {
  /** Addresses of nodes, as host:port. */
  readonly endpoints: readonly string[];
  /** The name that the nodes must confirm, or empty. */
  readonly cluster: string;
  /** The cluster's authority: a PEM file, or its text. */
  readonly ca: string;
  /** The client's certificate: a PEM file, or its text. */
  readonly cert: string;
  /** Its key: a PEM file, or its text. */
  readonly key: string;
  /** Replaces cert and key. */
  readonly password: string;
  /** The name to ask for in TLS and HTTP, or empty. The certificate of the server must have it. */
  readonly serverName: string;
  /** Ignore the addresses that nodes tell, as behind a balancer or an ingress. */
  readonly onlyEndpoints: boolean;
}

/** `console`, pino and winston fit. */
export type Logger = Record<"debug" | "info" | "warn", (message: string) => unknown>;

/** The client looks for missing ones in variables and files, as the command `lockstep` does. */
export interface ClientOptions extends Partial<Omit<Config, "ca" | "cert" | "key">> {
  ca?: string | Uint8Array;
  cert?: string | Uint8Array;
  key?: string | Uint8Array;
  /** The data directory of `lockstepd dev`. */
  data?: string;
  /** A file to read instead of the usual configuration files. */
  config?: string;
  /** What listings show. The default names program, process and host. */
  label?: string;
  /** How long locks outlast a crash of this process: from 3,000 to a day. The default is 30,000. */
  ttlMs?: number;
  /** The default for locks: none unless it is set here. */
  holdMs?: number;
  /** A request fails with an UnavailableError if no node serves it for so long. The default is 30,000. */
  timeoutMs?: number;
  /**
   * Once the service has been down for about 3 seconds, a request whose `waitMs` is below `timeoutMs`
   * fails at once, with an UnavailableError whose reason is "circuit_open". The default is true.
   */
  circuitBreaker?: boolean;
  /** By default, warnings are process warnings, and NODE_DEBUG=lockstep shows the rest. */
  logger?: Logger;
}

/** The terms of a request for locks. */
export interface LockOptions {
  /** How long to wait before a NotAcquiredError. The default is forever, and 0 does not wait. */
  waitMs?: number;
  /** The longest hold. The locks end after this time, even if the process lives. */
  holdMs?: number;
  /** How long the work needs to stop. The default is a sixth of ttlMs or holdMs, and the maximum a half. */
  marginMs?: number;
  /** Admit other shared holders. */
  shared?: boolean;
  /** For a counting lock: the number of permits to take, by default 1. */
  permits?: number;
  /** For a counting lock: its total number of permits. */
  of?: number;
  /** The value of the first lock while it is held. */
  value?: string | Uint8Array;
  /** The http or https URL of your job or trace, which others see while you hold the locks. */
  link?: string;
  /** Nest this call in a grant, and share its owner. A grant can have one nested call at a time. */
  within?: Grant;
  /** With `within`: if the owner already holds the locks, share that grant and its terms. */
  reentrant?: boolean;
  /** Withdraws the request. It has no effect after the grant. */
  signal?: AbortSignal;
}

/** What a resource needs to reject a late write. */
export interface Fence {
  /** The fencing token. Send it with each write to a resource that checks it. */
  readonly token: bigint;
  /** The highest token that this grant excludes. */
  readonly floor: bigint;
}

/**
 * Locks that the program holds. Path, token and floor are those of the first lock of the request. If the program drops the grant,
 * the client warns, and the locks stay held.
 */
export interface Grant extends Fence, AsyncDisposable {
  readonly path: string;
  /** Token and floor of each lock, by path. */
  readonly fences: ReadonlyMap<string, Fence>;
  /** Aborts with a LockLostError when the work must stop: at a loss, and at the release. */
  readonly signal: AbortSignal;
  /** Throws a LockLostError unless more than the margin remains. It sends nothing, and is right even while the event loop is blocked. */
  check(): void;
  /** Returns how long the program may still act, including the margin. */
  remainingMs(): number;
  /** Frees the locks, and then rejects with a LockLostError if they were lost. After 2 seconds it leaves the rest to the background. */
  release(): Promise<void>;
  /** Lets a grant with `holdMs` last for at least so long from now. Other grants need no extension. */
  extend(holdMs: number): Promise<void>;
  /**
   * Writes the value of the first lock, which must be exclusive, and returns its version. With `untilReleased`, the value ends with
   * the grant. That is the default if the request had a value, as in an election.
   */
  setValue(value: string | Uint8Array, options?: { untilReleased?: boolean }): Promise<bigint>;
}

/** Work under a lock. The lock is released when its result has settled. */
export type Work<T> = (grant: Grant) => T | PromiseLike<T>;

/** Locks that belong to whoever knows the secret. Nothing extends them until a process adopts them. */
export interface Lease extends Fence {
  readonly path: string;
  /** It is not enumerable, so that logs leave it out. */
  readonly secret: string;
}

/** What a lock stores. Without a value, it is empty and has the version 0. */
export interface Value {
  readonly data: Uint8Array;
  /** The data as UTF-8. */
  readonly text: string;
  readonly version: bigint;
  /** The token of the grant with which the value ends, or 0 if it stays. */
  readonly token: bigint;
}

/** The winner of an election. Each later leader has a higher token. */
export interface Leader {
  readonly name: string;
  readonly token: bigint;
}

/** A holder or a waiter. */
export interface Party {
  readonly label: string;
  readonly principal: string;
  readonly mode: string;
  /** For how long it has held the lock, or waited. */
  readonly ms: number;
  /** The URL that a holder has given for its job, or "". */
  readonly link: string;
  /** 0 for a waiter. */
  readonly token: bigint;
}

/** A lock at one moment. The waiters are the first 100, in the order in which they will be served. */
export interface LockState {
  readonly holders: Party[];
  readonly waiters: Party[];
  readonly value: Value;
}

/** A change of a lock. */
export interface LockEvent {
  /**
   * A word such as "granted", "grant_ended", "value_set" or "value_cleared". "reset" comes first, and again if events were missed.
   * It is followed by "listed" for each lock in use, with the token of its first holder, and "current".
   */
  readonly kind: string;
  readonly path: string;
  readonly token: bigint;
  readonly value: Value;
  readonly reason: string;
}

/** Describes when your scheduler starts a job. The run ID is the most recent scheduled time. */
export interface Schedule {
  /** Five fields, such as "0 2 * * *", or a name such as "@daily". */
  cron: string;
  /** The scheduler's IANA time zone, such as "Europe/Berlin" or "UTC". */
  timeZone: string;
  /** When the scheduler started the job. The default is the time of the call. Set it if you retry calls. */
  start?: Date;
}

/** A name, a scheduled time, or a schedule. All spellings of one instant are the same run. */
export type RunId = string | Date | Schedule;

/** The work of one run. It gets the normalized run ID, and succeeds unless it throws or rejects. */
export type Job = (grant: Grant, runId: string) => unknown;

export interface OnceOptions extends Pick<LockOptions, "waitMs" | "within" | "holdMs" | "marginMs" | "signal"> {
  /** Run again if the last attempt failed or never finished. The job must be safe to repeat. */
  retry?: boolean;
  /** Run again even after a success. Every call with this option runs the job. */
  rerun?: boolean;
  /** Delete the record this long after the run ends. A named ID can then run again. */
  retentionMs?: number;
}

/** The record of a run ID. It describes the latest attempt. */
export interface Run {
  readonly path: string;
  readonly id: string;
  readonly state: "running" | "succeeded" | "failed" | "unfinished";
  readonly attempts: number;
  readonly token: bigint;
  readonly principal: string;
  readonly host: string;
  /** From the server's wall clock. For display only. */
  readonly start: Date;
  /** 0 while the run is running. */
  readonly durationMs: number;
}

/** The settings of a token bucket, which refills with `rate` permits per period. */
export interface Rate {
  rate: number;
  periodMs: number;
  /** The bucket's size. The default is `rate`. */
  burst?: number;
}

export interface RateOptions {
  /** Deny the request immediately if its turn would come later. The default is 0, or forever for `wait`. */
  waitMs?: number;
  /** Withdraws the request. */
  signal?: AbortSignal;
}

/** The decision on a request. Check `allowed`, because the object itself is always truthy. */
export interface RateResult {
  /** Whether the permits were charged. A denied request charges nothing. */
  readonly allowed: boolean;
  /** The permits available to the next caller, at the tightest limiter. */
  readonly remaining: number;
  /** When a denied request would be allowed, unless other callers come first. */
  readonly retryAfterMs: number;
}

/** A number of permits of one limiter. `RateLimiter.cost` creates it. */
export interface Charge {
  readonly limiter: RateLimiter;
  readonly permits: number;
}

/** A handle for one token bucket. By default, a call charges one permit. */
export interface RateLimiter {
  /** Returns a limiter with the same settings and a separate bucket. The key may be untrusted input. */
  forKey(key: string): RateLimiter;
  /** Charges the permits if they are available now. */
  allow(permits?: number): Promise<boolean>;
  /** Like `allow`, but returns the full result, and can wait. */
  take(permits?: number, options?: RateOptions): Promise<RateResult>;
  /** Waits in arrival order for the permits. It rejects with a NotAcquiredError as soon as `waitMs` is too short. */
  wait(permits?: number, options?: RateOptions): Promise<void>;
  /** Returns a charge for `Client.takeAll`. */
  cost(permits: number): Charge;
  /** Makes the whole burst available again. It does not affect other keys. */
  reset(): Promise<void>;
}
