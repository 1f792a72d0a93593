import { hostname } from "node:os";
import { basename } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { debuglog, inspect } from "node:util";
import { type BarrierClient, newDoubleBarrier, newGate } from "./barrier.js";
import { logSafely, onAbort, openChannels, WorkerChannel } from "./channel.js";
import { findClustersSharingCA, resolveConfig } from "./config.js";
import { ConnectionListeners } from "./connection-listeners.js";
import { ClosedError, NotAcquiredError } from "./errors.js";
import { type Follow, FollowedValue, selectConfirmedUpdates, VALUE_EVENT_KINDS } from "./follow.js";
import { frameOf, openBlocks, runOrReturnGrant, warnOfSelfWait } from "./grant.js";
import { type GroupClient, newGroup } from "./group.js";
import { HeldLocks } from "./held-locks.js";
import { CallMetrics, registerInstruments } from "./metrics.js";
import { buildRunQuery, parseRun, RunAttempt, RunWaitPolicy } from "./once.js";
import * as check from "./options.js";
import { CallFrame } from "./owner.js";
import type { AcquireResult, LockSpec } from "./protocol.js";
import { RateLimiterFactory } from "./rate.js";
import type { DoubleBarrier, Gate, Group } from "./recipe-types.js";
import { traceAcquire } from "./trace.js";
import type { ClientOptions, Config, Grant, Leader, Lease, LockEvent, LockOptions, LockState, Logger, Value, Work } from "./types.js";
import type { Charge, Job, OnceOptions, Rate, RateLimiter, RateOptions, RateResult, Run, RunId } from "./types.js";
import type { ConnectionState, LeaseOptions } from "./types.js";

const MAX_HOST_BYTES = 64;

type Paths = string | readonly string[];
type TryOptions = Omit<LockOptions, "waitMs">;
type ElectOptions = Pick<LockOptions, "within" | "marginMs" | "priority" | "lockDelayMs" | "signal">;
type WatchOptions = { recursive?: boolean; confirm?: boolean; signal?: AbortSignal };
type AdoptOptions = Pick<LockOptions, "marginMs">;

const { waitMs, ...TRY_LOCK_CHECKS } = check.LOCK_OPTIONS;
const { within, holdMs, marginMs, priority, lockDelayMs, link, signal } = check.LOCK_OPTIONS;
const ELECT_CHECKS = { within, marginMs, priority, lockDelayMs, signal };
const RUN_CHECKS = { retry: check.flag, rerun: check.flag, retentionMs: check.msBetween(1, check.DECADE_MS) };

const debug = debuglog("lockstep");
const DEFAULT_LOGGER: Logger = {
  debug: (message) => debug("%s", message),
  info: (message) => debug("%s", message),
  warn: (message) => process.emitWarning(message, "LockstepWarning"),
};

const droppedClients = new FinalizationRegistry<WorkerChannel>((channel) => channel.closeWhenIdle());

/** A Lockstep client. Its locks share one session and a few connections. An idle client does not keep the process alive. */
export class Client implements AsyncDisposable {
  readonly #options: ClientOptions;
  readonly #rateLimits = new RateLimiterFactory(() => this.#ensureChannel());
  readonly #connectionListeners = new ConnectionListeners((error) =>
    logSafely(this.#options.logger ?? DEFAULT_LOGGER, "warn", `a connection state listener failed: ${inspect(error)}`),
  );
  readonly #metricNamespaces = new Set<string>();
  #config?: Config;
  #channel?: WorkerChannel;
  #closed = false;

  constructor(options: ClientOptions = {}) {
    this.#options = { ...check.checkOptions(options, check.CLIENT_OPTIONS) };
  }

  /** The resolved configuration. Throws ConfigError if it is invalid. */
  get config(): Config {
    this.#config ??= resolveConfig(this.#options);
    return this.#config;
  }

  /**
   * Whether the cluster is serving this client. The first read starts a check every 2 seconds. Use it for readiness
   * checks, never to decide whether you hold a lock. Throws ConfigError if the configuration is invalid.
   */
  get connectionState(): ConnectionState {
    return this.#closed ? "closed" : this.#ensureChannel().readConnectionState();
  }

  /**
   * Calls the listener with the current state and then with each change, until the result is disposed. It does not keep
   * the process or the client alive. Its errors are logged. Throws ConfigError if the configuration is invalid.
   */
  onConnectionState(listener: (state: ConnectionState) => unknown): Disposable {
    check.callback(listener, "a listener");
    return this.#connectionListeners.add(listener, this.connectionState);
  }

  /**
   * Acquires the locks atomically, runs the callback, and releases them. Rejects with the callback's error if it
   * throws, or with LockLostError if the locks were lost while it ran. A loss or `close` does not release them early.
   */
  lock<T>(paths: Paths, work: Work<T>): Promise<T>;
  lock<T>(paths: Paths, options: LockOptions, work: Work<T>): Promise<T>;
  /** Acquires the locks atomically. Without `await using`, release them even after a loss. `close` releases them after `marginMs`. */
  lock(paths: Paths, options?: LockOptions): Promise<Grant>;
  async lock(paths: Paths, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.splitOptionsAndWork<LockOptions, Work<unknown>>(args, check.LOCK_OPTIONS);
    const spec = check.buildLockSpec(paths, options, this.#options);
    return await runOrReturnGrant(this.#acquire(spec, options), work, spec);
  }

  /** Like `lock`, but returns null immediately, without running the callback, if the locks are unavailable. */
  tryLock<T>(paths: Paths, work: Work<T>): Promise<T | null>;
  tryLock<T>(paths: Paths, options: TryOptions, work: Work<T>): Promise<T | null>;
  tryLock(paths: Paths, options?: TryOptions): Promise<Grant | null>;
  async tryLock(paths: Paths, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.splitOptionsAndWork<LockOptions, Work<unknown>>(args, TRY_LOCK_CHECKS);
    const spec = check.buildLockSpec(paths, { ...options, waitMs: 0 }, this.#options);
    const acquired = this.#acquire(spec, options).catch((error) => {
      if (error instanceof NotAcquiredError) return null;
      throw error;
    });
    return await runOrReturnGrant(acquired, work, spec);
  }

  /** Campaigns for leadership and publishes `name` to `leader` and `observe`. Candidates keep waiting during outages. */
  elect<T>(path: string, name: string, work: Work<T>): Promise<T>;
  elect<T>(path: string, name: string, options: ElectOptions, work: Work<T>): Promise<T>;
  elect(path: string, name: string, options?: ElectOptions): Promise<Grant>;
  async elect(path: string, name: string, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.splitOptionsAndWork<LockOptions, Work<unknown>>(args, ELECT_CHECKS);
    if (!name || typeof name !== "string") throw new TypeError("a candidate name is required, such as the process's address");
    const spec = check.buildLockSpec(path, { ...options, value: name }, { ttlMs: this.#options.ttlMs });
    return await runOrReturnGrant(this.#acquire({ ...spec, waitsOutOutages: true }, options), work, spec);
  }

  /**
   * Runs the job under the lock and returns true, or returns false if the run has already succeeded.
   * If the last attempt failed or never finished, it rejects with a RunRejectedError.
   *
   * With a schedule, `waitMs` also applies to outages. It defaults to the next scheduled time, or one hour if the
   * cluster is unavailable from the start. A run that is delayed past that time rejects with a NotAcquiredError.
   */
  once(path: string, runId: RunId, job: Job): Promise<boolean>;
  once(path: string, runId: RunId, options: OnceOptions, job: Job): Promise<boolean>;
  async once(path: string, runId: RunId, ...args: unknown[]): Promise<boolean> {
    const [options, job] = check.splitOptionsAndWork<OnceOptions, Job>(args, { ...RUN_CHECKS, waitMs, holdMs, ...ELECT_CHECKS });
    if (!job) throw new TypeError("once requires a job callback");
    const query = buildRunQuery(path, runId);
    const spec = check.buildLockSpec(path, options, this.#options);
    if (this.#closed) await nextTurn();
    const channel = this.#ensureChannel();
    const wait = new RunWaitPolicy(spec, query, options);
    const signals = [options.signal, options.within?.signal];
    const { id = "", run, nextTime = "", skipWarning } = await channel.request("resolveRun", [wait.lookupSpec(), query], { signals });
    let ran = false;
    for (let isDue = !run || parseRun(run).state !== "succeeded" || options.rerun; isDue; ) {
      let attempt: RunAttempt | undefined;
      const work = async (grant: Grant) => {
        wait.checkNotStale(id);
        attempt = new RunAttempt(channel, grant, id);
        ran = await attempt.run(job, options);
      };
      isDue = false;
      await runOrReturnGrant(this.#acquire(wait.lockSpec(nextTime), options), work, spec).catch((error) => {
        isDue = !!attempt?.isStarting && wait.mayRetry(error, nextTime);
        if (!ran && !isDue) throw error; // it is harmless to lose the lock after the job returns
      });
    }
    if (!ran && skipWarning) channel.warn(`${path}: ${skipWarning}`);
    return ran;
  }

  /** Returns the record for a run ID, if it exists. */
  async getRun(path: string, runId: RunId): Promise<Run | null> {
    const { run } = (await this.#ensureChannel().call("sendRouted", path, { getRun: buildRunQuery(path, runId) })).runInfo!;
    return run ? parseRun(run) : null;
  }

  /** Returns the runs at and below a path. A job's named runs come first, then its scheduled runs, oldest first. */
  async listRuns(prefix: string): Promise<Run[]> {
    check.text(prefix, "a path");
    return (await this.#ensureChannel().call("listRuns", prefix)).map(parseRun);
  }

  /** Deletes a run record so that the ID can run again, and returns whether it existed. Requires the force permission. */
  async deleteRun(path: string, runId: RunId): Promise<boolean> {
    const run = await this.getRun(path, runId);
    // The token keeps a delayed retry from deleting a later attempt.
    if (run) await this.#ensureChannel().call("sendRouted", path, { deleteRun: { path, id: run.id, token: String(run.token) } });
    return !!run;
  }

  /** Returns a distributed token bucket. To change a limit, use new settings with the same path. */
  rateLimiter(path: string, rate: Rate): RateLimiter {
    return this.#rateLimits.create(path, rate);
  }

  /** Like `RateLimiter.take`, for up to 8 limiters in one cluster. It applies all charges or none. */
  takeAll(charges: readonly Charge[], options?: RateOptions): Promise<RateResult> {
    return this.#rateLimits.takeAll(charges, options);
  }

  /** Returns the gate at a path. */
  gate(path: string): Gate {
    return newGate(this.#recipeClient(), path);
  }

  /** Returns the double barrier at a path, which opens for `count` participants. */
  doubleBarrier(path: string, count: number): DoubleBarrier {
    return newDoubleBarrier(this.#recipeClient(), path, count);
  }

  /** Returns the group at a path. */
  group(path: string): Group {
    return newGroup(this.#recipeClient(), path);
  }

  #recipeClient(): BarrierClient & GroupClient {
    return {
      ttlMs: this.#options.ttlMs,
      getChannel: () => this.#ensureChannel(),
      lock: this.lock.bind(this),
      follow: this.#follow,
      watch: this.watch.bind(this),
      setValue: this.setValue.bind(this),
      lockUnlessMoved: async (path, options) => {
        const spec = { ...check.buildLockSpec(path, options, this.#options), failsIfMoved: true };
        return (await runOrReturnGrant(this.#acquire(spec, options), undefined, spec)) as Grant;
      },
    };
  }

  /** Returns the current leader of an election. */
  async leader(path: string): Promise<Leader | null> {
    return leaderFromValue(await this.getValue(path));
  }

  /** Yields the current leader, or null, and then yields again on every change. */
  observe(path: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<Leader | null, void> {
    let leader: Leader | null = null;
    return this.#watch(path, check.checkOptions(options, { signal }), ({ kind, value }) => {
      if (VALUE_EVENT_KINDS.includes(kind)) leader = leaderFromValue(value);
      return ["current", "value_set", "value_cleared"].includes(kind) ? [leader] : [];
    });
  }

  /**
   * Yields the current state of a lock or subtree, followed by every change. Watches share one connection and
   * resume after outages. With `confirm`, it also yields "confirmed" about every 3 seconds while up to date, and
   * "unconfirmed" when it may be stale.
   */
  watch(path: string, options: WatchOptions = {}): AsyncGenerator<LockEvent, void> {
    const select = (event: LockEvent) => (options.confirm || !["confirmed", "unconfirmed"].includes(event.kind) ? [event] : []);
    return this.#watch(path, check.checkOptions(options, { recursive: check.flag, confirm: check.flag, signal }), select);
  }

  /**
   * Yields the current value of a lock, and then each change. An absent value has version 0. It resumes after outages,
   * and may then skip changes, but never goes back to an older value unless the cluster is restored from a backup.
   */
  followValue(path: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<Value, void> {
    return this.#follow(path, check.checkOptions(options, { signal }), new FollowedValue());
  }

  readonly #follow: Follow = (path, options, state) =>
    this.#watch(path, { ...options, awaitsConfirmation: true }, selectConfirmedUpdates(state));

  #watch<T>(
    path: string,
    options: WatchOptions & { awaitsConfirmation?: boolean },
    select: (event: LockEvent) => T[],
  ): AsyncGenerator<T, void> {
    check.text(path, "a path");
    let stop = async () => {};
    async function* read(client: Client): AsyncGenerator<T, void> {
      const channel = client.#ensureChannel();
      const started = channel.call("watch", path, options.recursive ?? false, options.awaitsConfirmation ?? false);
      stop = () => started.then((id) => channel.call("release", id)).then(ignore, ignore);
      const stopListening = options.signal && onAbort(options.signal, stop); // the generator may never be resumed
      try {
        for (;;) {
          const events = await client.#ensureChannel().request("nextEvents", [await started], { signals: [options.signal] });
          if (!events.length) return;
          for (const event of events.flatMap(select)) {
            options.signal?.throwIfAborted();
            if (client.#closed) break;
            yield event;
          }
        }
      } finally {
        stopListening?.();
        await stop();
      }
    }
    // A plain generator would not stop until its next event.
    const events = read(this);
    const [finish, fail] = [events.return.bind(events), events.throw.bind(events)];
    events.return = (value) => stop().then(() => finish(value));
    events.throw = (error) => stop().then(() => fail(error));
    return events;
  }

  /** Returns a lock's holders and waiters. */
  async explain(path: string): Promise<LockState> {
    check.text(path, "a path");
    return await this.#ensureChannel().call("explain", path);
  }

  /** Returns the value of a lock. */
  async getValue(path: string): Promise<Value> {
    check.text(path, "a path");
    return await this.#ensureChannel().call("getValue", path);
  }

  /**
   * Sets the value of a free lock (up to 4,096 bytes) and returns the new version. An empty value clears it.
   *
   * Rejects with NotAcquiredError if the lock is held, or ValueChangedError if the version does not match
   * `ifVersion` (0 means no value). After an UnavailableError, the write may still have been applied.
   */
  async setValue(path: string, value: string | Uint8Array, options: { ifVersion?: bigint } = {}): Promise<bigint> {
    check.text(path, "a path");
    check.checkOptions(options, { ifVersion: check.version });
    return await this.#ensureChannel().call("setValue", path, check.encodeValue(value), options.ifVersion?.toString());
  }

  /**
   * Acquires exclusive locks on behalf of another process, which must call `adopt` with the secret within `ttlMs`.
   * Does not wait by default.
   */
  async acquireLease(paths: Paths, options: LeaseOptions): Promise<Lease> {
    const leaseTTL = check.msBetween(1000, 30 * check.DAY_MS);
    leaseTTL(check.checkOptions(options, { ttlMs: leaseTTL, waitMs, priority, lockDelayMs, link, signal }).ttlMs, "ttlMs");
    const spec = check.buildLockSpec(paths, { ...options, waitMs: options.waitMs ?? 0 }, {});
    return await traceAcquire(spec, (traced) => this.#requestLease(traced, options.ttlMs, options.signal));
  }

  async #requestLease(spec: LockSpec, ttlMs: number, signal?: AbortSignal): Promise<Lease> {
    const channel = this.#ensureChannel();
    const onResult = (_: Lease, id: number) => void channel.call("detachLease", id).catch(ignore);
    const lease = await channel.request("acquireLease", [spec, ttlMs], { signals: [signal], onResult });
    return Object.defineProperty(lease, "secret", { enumerable: false });
  }

  /**
   * Takes over a lease, gives it this client's `ttlMs`, and renews it until released. Rejects with
   * NotAcquiredError if the lease was already adopted, or LockLostError if it is no longer held.
   */
  adopt<T>(secret: string, work: Work<T>): Promise<T>;
  adopt<T>(secret: string, options: AdoptOptions, work: Work<T>): Promise<T>;
  adopt(secret: string, options?: AdoptOptions): Promise<Grant>;
  async adopt(secret: string, ...args: unknown[]): Promise<unknown> {
    const ttl = this.#options.ttlMs ?? check.DEFAULT_TTL_MS;
    const [options, work] = check.splitOptionsAndWork<LockOptions, Work<unknown>>(args, { marginMs: check.msBetween(0, ttl / 2) });
    check.text(secret, "the lease secret");
    const channel = this.#ensureChannel();
    const frame = new CallFrame();
    const adopted = channel.request("adopt", [secret, options.marginMs ?? ttl / 6], { onResult: attachTo(frame, channel) });
    return await runOrReturnGrant(adopted.then(() => frame), work);
  }

  /**
   * Signals all holders to stop. Other calls reject with ClosedError. Waits up to `marginMs` for the holders, except
   * the caller's own block, and up to 2 seconds for the cluster. Open blocks keep their locks until they exit.
   */
  async close(): Promise<void> {
    this.#closed = true;
    this.#connectionListeners.publish("closed");
    await this.#channel?.close(openBlocks().flatMap((frame) => frame.ownerLocks()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Reports whether any client in this thread still relies on a grant. */
  static reliesOnGrant(path: string, token: bigint): boolean {
    const all = [...openChannels].flatMap((channel) => [...channel.holders.values()]);
    return all.some((held) => held.granted.grants.some((lock) => lock.path === path && lock.token === `${token}`) && !held.lossError());
  }

  /** @internal Makes the client reload its configuration. */
  async reset(): Promise<void> {
    await this.close();
    this.#config = this.#channel = undefined;
    this.#closed = false;
  }

  #acquire(spec: LockSpec, options: LockOptions): Promise<CallFrame> {
    const instruments = registerInstruments();
    if (!instruments) return this.#requestLocks(spec, options);
    const metrics = new CallMetrics(instruments, this.#metricNamespaces, spec.paths[0]!);
    return this.#requestLocks(spec, options, metrics).catch((error) => {
      metrics.onFailure(error, options.signal);
      throw error;
    });
  }

  async #requestLocks(spec: LockSpec, { within, signal }: LockOptions, metrics?: CallMetrics): Promise<CallFrame> {
    if (this.#closed) await nextTurn(); // a loop that retries must not starve the event loop
    const channel = this.#ensureChannel();
    signal?.throwIfAborted();
    const frame = within ? frameOf(within, channel).newNestedFrame(spec) : new CallFrame();
    if (frame.isGranted) return frame;
    warnOfSelfWait(channel, frame, spec);
    const outers = within ? frame.ownerLocks().map((held) => held.id) : [];
    const signals = [signal, within && frame.signal()]; // only the loss of an enclosing grant can abort the frame
    const hooks = { signals, onResult: attachTo(frame, channel, metrics), onWithdraw: () => frame.leaveStack() };
    try {
      await traceAcquire(spec, (traced) => channel.request("acquire", [traced, frame.owner, outers], hooks));
    } catch (error) {
      frame.leaveStack();
      throw error;
    }
    return frame;
  }

  #ensureChannel(): WorkerChannel {
    if (this.#closed) throw new ClosedError("the client is closed", "closed");
    registerInstruments(); // a client that acquires no locks still reports its connection state
    if (this.#channel?.isOpen) return this.#channel;
    const { ttlMs = check.DEFAULT_TTL_MS, timeoutMs = 30_000, circuitBreaker = true, logger = DEFAULT_LOGGER } = this.#options;
    const label = this.#options.label || `node ${basename(process.argv[1] ?? "").slice(0, 32)}, pid ${process.pid} on ${hostname()}`;
    const { ca, cert, key, password } = this.config; // these may be non-enumerable
    const config = { ...this.config, ca, cert, key, password };
    const host = hostname().replace(/[^ -~]/g, "?").slice(0, MAX_HOST_BYTES);
    const otherClusters = findClustersSharingCA(this.#options, ca);
    const settings = { config, otherClusters, label, host, ttlMs, timeoutMs, circuitBreaker };
    this.#channel = new WorkerChannel(settings, logger, this.#connectionListeners);
    droppedClients.register(this, this.#channel);
    if (this.#connectionListeners.size) this.#connectionListeners.publish(this.#channel.readConnectionState()); // after a reset or a crash
    return this.#channel;
  }
}

const ignore = () => {};

const attachTo = (frame: CallFrame, channel: WorkerChannel, metrics?: CallMetrics) => (granted: AcquireResult, id: number) => {
  metrics?.onGrant();
  frame.attach(new HeldLocks(channel, id, granted, metrics));
};

const leaderFromValue = ({ text, token }: Value): Leader | null => (token ? { name: text, token } : null);
