/** Connection settings for a cluster. */
export interface Config {
  /** Node addresses, as host:port. */
  readonly endpoints: readonly string[];
  /** The expected cluster name. If empty, it is not checked. */
  readonly cluster: string;
  /** The CA certificate, as a file path or PEM text. */
  readonly ca: string;
  /** The client certificate, as a file path or PEM text. */
  readonly cert: string;
  /** The client private key, as a file path or PEM text. */
  readonly key: string;
  /** A password to use instead of `cert` and `key`. */
  readonly password: string;
  /** An optional TLS and HTTP host name. It must match the server certificate. */
  readonly serverName: string;
  /** Ignore advertised node addresses. Use this behind a load balancer or ingress. */
  readonly onlyEndpoints: boolean;
}

/** Compatible with `console`, pino and winston. */
export type Logger = Record<"debug" | "info" | "warn", (message: string) => unknown>;

/** Unset options are read from the same environment variables and configuration files as the `lockstep` CLI. */
export interface ClientOptions extends Partial<Omit<Config, "ca" | "cert" | "key">> {
  ca?: string | Uint8Array;
  cert?: string | Uint8Array;
  key?: string | Uint8Array;
  /** The data directory of `lockstepd dev`. */
  data?: string;
  /** A file to read instead of the usual configuration files. */
  config?: string;
  /** The client name shown in listings. Defaults to the program name, process ID and host. */
  label?: string;
  /** How long locks remain held if this process crashes, from 3,000 ms to 1 day. Defaults to 30,000. */
  ttlMs?: number;
  /** The default hold limit for locks. Unlimited if unset. */
  holdMs?: number;
  /** How long to retry a request before failing with UnavailableError. Defaults to 30,000. */
  timeoutMs?: number;
  /**
   * After about 3 seconds of outage, fail requests immediately if `waitMs` is less than `timeoutMs`. They reject
   * with UnavailableError and the reason "circuit_open". Defaults to true.
   */
  circuitBreaker?: boolean;
  /** By default, warnings are emitted as process warnings. Set NODE_DEBUG=lockstep to see other messages. */
  logger?: Logger;
}

/**
 * Whether the configured cluster is serving a client. It is "disconnected" once the cluster has not served a check for
 * 3 seconds, or has rejected the client.
 */
export type ConnectionState = "connecting" | "connected" | "disconnected" | "closed";

/** Options for acquiring locks. */
export interface LockOptions {
  /** How long to wait before failing with NotAcquiredError. Waits indefinitely by default, and not at all if 0. */
  waitMs?: number;
  /** The maximum hold time. The locks expire after this even if the process is still running. */
  holdMs?: number;
  /** How long your code needs to stop. Defaults to one sixth of ttlMs or holdMs, and can be at most half. */
  marginMs?: number;
  /** Acquire the locks in shared mode. */
  shared?: boolean;
  /** The number of semaphore permits to acquire. Defaults to 1. */
  permits?: number;
  /** The total number of permits in the semaphore. */
  totalPermits?: number;
  /** The queue priority, from 0 (the default) to 1,000. Higher is served first if the namespace's policy uses priorities. */
  priority?: number;
  /**
   * Keeps the locks unavailable for this long, up to 1 hour, after they expire or an operator breaks them. It also
   * extends the margin of a grant without a block that is closed, or lost and garbage collected. If the process exits
   * first, the grant is left to expire.
   */
  lockDelayMs?: number;
  /** The value of the first lock while it is held. */
  value?: string | Uint8Array;
  /** An HTTP(S) URL for your job or trace, shown to other users while you hold the locks. */
  link?: string;
  /** Nest this call in a grant, and share its owner. A grant can have one nested call at a time. */
  within?: Grant;
  /** With `within`: if the owner already holds the locks, reuse that grant and its options. */
  reentrant?: boolean;
  /** Cancels the request. Has no effect once the locks are granted. */
  signal?: AbortSignal;
}

/** The values that a resource uses to reject stale writes. */
export interface Fence {
  /** The fencing token. Send it with each write to a resource that checks it. */
  readonly token: bigint;
  /** The fencing floor. The resource can safely reject writes with tokens at or below it. */
  readonly floor: bigint;
}

/**
 * A handle to held locks. `path`, `token` and `floor` refer to the first lock in the request. If the grant is
 * garbage collected while valid, the locks remain held and a warning is logged. After a loss or a revocation, they stay
 * held until the block exits, or the grant is released or garbage collected. `close` releases a grant without a block
 * after `marginMs`.
 */
export interface Grant extends Fence, AsyncDisposable {
  readonly path: string;
  /** The fencing token and floor for each path. */
  readonly fences: ReadonlyMap<string, Fence>;
  /** Aborts with a LockLostError when the locks are lost or released. Outside a block, it does not keep the process alive. */
  readonly signal: AbortSignal;
  /**
   * Throws LockLostError unless the grant is valid for longer than the margin. The check is local, and is accurate
   * even if the event loop has been blocked.
   */
  check(): void;
  /** Returns the remaining validity, including the margin. */
  remainingMs(): number;
  /** Releases the locks, then rejects with LockLostError if they were lost. After 2 seconds, the release continues in the background. */
  release(): Promise<void>;
  /** Extends the hold limit to at least `holdMs` from now. Only needed for grants acquired with `holdMs`. */
  extend(holdMs: number): Promise<void>;
  /**
   * Sets the value of the first lock, which must be exclusive, and returns the new version. With `untilReleased`,
   * the value is cleared on release. This is the default if the lock was acquired with a value, as in an election.
   */
  setValue(value: string | Uint8Array, options?: { untilReleased?: boolean }): Promise<bigint>;
}

/** A callback that runs with the lock held. The lock is released when its result settles. */
export type Work<T> = (grant: Grant) => T | PromiseLike<T>;

export interface LeaseOptions extends Pick<LockOptions, "priority" | "lockDelayMs" | "link" | "signal"> {
  /** How long the lease lasts unless a process adopts it, from 1,000 ms to 30 days. */
  ttlMs: number;
  /** How long to wait before failing with NotAcquiredError. Defaults to 0. */
  waitMs?: number;
}

/** Locks that are controlled by a secret instead of a session. They are not renewed until a process adopts them. */
export interface Lease extends Fence {
  readonly path: string;
  /** Non-enumerable, to keep it out of logs. */
  readonly secret: string;
}

/** The value stored in a lock. If none is set, the data is empty and the version is 0. */
export interface Value {
  readonly data: Uint8Array;
  /** The data as UTF-8. */
  readonly text: string;
  readonly version: bigint;
  /** The token of the grant that the value is tied to, or 0 if the value is persistent. */
  readonly token: bigint;
}

/** An elected leader. Each new leader has a higher token. */
export interface Leader {
  readonly name: string;
  readonly token: bigint;
}

/** A holder or a waiter. */
export interface Party {
  readonly label: string;
  readonly principal: string;
  readonly mode: string;
  /** The time spent holding or waiting for the lock. */
  readonly ms: number;
  /** The job URL provided by the holder, or "". */
  readonly link: string;
  /** 0 for a waiter. */
  readonly token: bigint;
}

/** A snapshot of a lock, including the first 100 waiters in queue order. */
export interface LockState {
  readonly holders: Party[];
  readonly waiters: Party[];
  readonly value: Value;
}

/** A lock change event. */
export interface LockEvent {
  /**
   * The event type, such as "granted", "grant_ended", "value_set" or "value_cleared". A "reset" event is sent at
   * the start and whenever events were missed. It is followed by a "listed" event for each lock in use, with the
   * first holder's token, and then by "current".
   */
  readonly kind: string;
  readonly path: string;
  readonly token: bigint;
  /** The tokens of all holders. Only set in a "listed" event. */
  readonly holderTokens?: readonly bigint[];
  readonly value: Value;
  readonly reason: string;
}

/** Describes when your scheduler starts a job. The run ID is the most recent scheduled time. */
export interface Schedule {
  /** A five-field cron expression, such as "0 2 * * *", or a shorthand such as "@daily". */
  cron: string;
  /** The scheduler's IANA time zone, such as "Europe/Berlin" or "UTC". */
  timeZone: string;
  /** When the scheduler started the job. The default is the time of the call. Set it if you retry calls. */
  start?: Date;
}

/** A name, scheduled time or schedule. Timestamps for the same instant identify the same run. */
export type RunId = string | Date | Schedule;

/** A job callback. It receives the normalized run ID, and succeeds unless it throws or rejects. */
export type Job = (grant: Grant, runId: string) => unknown;

export interface OnceOptions
  extends Pick<LockOptions, "waitMs" | "within" | "holdMs" | "marginMs" | "priority" | "lockDelayMs" | "signal"> {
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
  /** 0 while the run is in progress. */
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
  /** Deny the request immediately if it would wait longer than this. Defaults to 0, or to no limit for `wait`. */
  waitMs?: number;
  /** Withdraws the request. */
  signal?: AbortSignal;
}

/** The result of a rate limit request. Check `allowed`, because the object itself is always truthy. */
export interface RateResult {
  /** Whether the permits were charged. A denied request charges nothing. */
  readonly allowed: boolean;
  /** The number of permits left in the most constrained limiter. */
  readonly remaining: number;
  /** The time until a denied request could succeed, assuming no other callers. */
  readonly retryAfterMs: number;
}

/** A number of permits to consume from a limiter. Created by `RateLimiter.cost`. */
export interface Charge {
  readonly limiter: RateLimiter;
  readonly permits: number;
}

/** A handle for one token bucket. By default, a call charges one permit. */
export interface RateLimiter {
  /**
   * Returns a limiter with the same settings and a separate bucket. The key can be any string.
   *
   * Each bucket counts toward a quota until it has refilled. A flood of invented keys can therefore make
   * calls for other keys reject with ExhaustedError, but does not affect limiters without a key.
   */
  forKey(key: string): RateLimiter;
  /** Consumes permits if they are available immediately. */
  allow(permits?: number): Promise<boolean>;
  /** Like `allow`, but returns the full result, and can wait. */
  take(permits?: number, options?: RateOptions): Promise<RateResult>;
  /** Waits for permits, in order of arrival at the cluster. Rejects with NotAcquiredError once `waitMs` is sure to be exceeded. */
  wait(permits?: number, options?: RateOptions): Promise<void>;
  /** Returns a charge for `Client.takeAll`. */
  cost(permits: number): Charge;
  /** Returns whether one permit is available and how many remain, without consuming any or creating a bucket. */
  peek(): Promise<RateResult>;
  /** Refills the bucket. Other keys and periods are not affected. */
  reset(): Promise<void>;
}
