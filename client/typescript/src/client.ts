import { hostname } from "node:os";
import { basename } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { debuglog } from "node:util";
import { Channel, channels, onAbort } from "./channel.js";
import { find, findOthers } from "./config.js";
import { ClosedError, NotAcquiredError } from "./errors.js";
import { deliver, frameOf, warnOfSelfWait } from "./grant.js";
import { Hold } from "./hold.js";
import { Attempt, queryOf, runOf } from "./once.js";
import * as check from "./options.js";
import { Frame } from "./owner.js";
import type { Granted, Terms } from "./protocol.js";
import { RateLimits } from "./rate.js";
import { traceAcquire } from "./trace.js";
import type { ClientOptions, Config, Grant, Leader, Lease, LockEvent, LockOptions, LockState, Logger, Value, Work } from "./types.js";
import type { Charge, Job, OnceOptions, Rate, RateLimiter, RateOptions, RateResult, Run, RunId } from "./types.js";

const MAX_HOST_BYTES = 64;

type Paths = string | readonly string[];
type TryOptions = Omit<LockOptions, "waitMs">;
type ElectOptions = Pick<LockOptions, "within" | "marginMs" | "signal">;
type WatchOptions = { recursive?: boolean; confirm?: boolean; signal?: AbortSignal };
type AdoptOptions = Pick<LockOptions, "marginMs">;

const { waitMs, ...TRY } = check.LOCK;
const { within, holdMs, marginMs, link, signal } = check.LOCK;
const RUN = { retry: check.flag, rerun: check.flag, retentionMs: check.ms(1, check.DECADE_MS) };

const debug = debuglog("lockstep");
const DEFAULT_LOGGER: Logger = {
  debug: (message) => debug("%s", message),
  info: (message) => debug("%s", message),
  warn: (message) => process.emitWarning(message, "LockstepWarning"),
};

const signalled = new Set<Client>();
const abandoned = new FinalizationRegistry<Channel>((channel) => channel.closeWhenIdle());

/** Uses one cluster, with one session and a few connections for all its locks. An idle client does not keep the process alive. */
export class Client implements AsyncDisposable {
  readonly #options: ClientOptions;
  readonly #rateLimits = new RateLimits(() => this.#running());
  #config?: Config;
  #channel?: Channel;
  #closed = false;
  #quietUntil?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    this.#options = { ...check.checkOptions(options, check.CLIENT) };
  }

  /** What the client has found. It throws a ConfigError. */
  get config(): Config {
    this.#config ??= find(this.#options);
    return this.#config;
  }

  /**
   * Takes all of the locks or none, runs the work, and releases them. It rejects with the error of the work, or else with a
   * LockLostError if the locks were lost meanwhile.
   */
  lock<T>(paths: Paths, work: Work<T>): Promise<T>;
  lock<T>(paths: Paths, options: LockOptions, work: Work<T>): Promise<T>;
  /** Takes all of the locks or none, and keeps them until the grant is released. */
  lock(paths: Paths, options?: LockOptions): Promise<Grant>;
  async lock(paths: Paths, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, check.LOCK);
    const terms = check.termsOf(paths, options, this.#options);
    return await deliver(this.#acquire(terms, options), work, terms);
  }

  /** Is `lock`, but returns null at once if others have the locks. The work does not run then. */
  tryLock<T>(paths: Paths, work: Work<T>): Promise<T | null>;
  tryLock<T>(paths: Paths, options: TryOptions, work: Work<T>): Promise<T | null>;
  tryLock(paths: Paths, options?: TryOptions): Promise<Grant | null>;
  async tryLock(paths: Paths, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, TRY);
    const terms = check.termsOf(paths, { ...options, waitMs: 0 }, this.#options);
    const acquired = this.#acquire(terms, options).catch((error) => {
      if (error instanceof NotAcquiredError) return null;
      throw error;
    });
    return await deliver(acquired, work, terms);
  }

  /** Takes a lock whose holder is the leader, and publishes `name` for `leader` and `observe`. It waits through any outage. */
  elect<T>(path: string, name: string, work: Work<T>): Promise<T>;
  elect<T>(path: string, name: string, options: ElectOptions, work: Work<T>): Promise<T>;
  elect(path: string, name: string, options?: ElectOptions): Promise<Grant>;
  async elect(path: string, name: string, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, { within, marginMs, signal });
    if (!name || typeof name !== "string") throw new TypeError("a candidate needs a name, such as its address");
    const terms = check.termsOf(path, { ...options, value: name }, { ttlMs: this.#options.ttlMs });
    return await deliver(this.#acquire({ ...terms, campaign: true }, options), work, terms);
  }

  /**
   * Runs the job under the lock and returns true, or returns false if the run has already succeeded.
   * If the last attempt failed or never finished, it rejects with a RunRejectedError.
   */
  once(path: string, runId: RunId, job: Job): Promise<boolean>;
  once(path: string, runId: RunId, options: OnceOptions, job: Job): Promise<boolean>;
  async once(path: string, runId: RunId, ...args: unknown[]): Promise<boolean> {
    const [options, job] = check.optionsAndWork<OnceOptions, Job>(args, { ...RUN, waitMs, within, holdMs, marginMs, signal });
    if (!job) throw new TypeError("once needs a callback, the job");
    const query = queryOf(path, runId);
    const terms = check.termsOf(path, options, this.#options);
    if (this.#closed) await this.#delayClosedError();
    const channel = this.#running();
    const { id, run } = await channel.request("resolveRun", [terms, query], { signals: [options.signal, options.within?.signal] });
    if (run && runOf(run).state === "succeeded" && !options.rerun) return false;
    let ran = false;
    const work = async (grant: Grant) => {
      ran = await new Attempt(channel, grant, id).run(job, options);
    };
    await deliver(this.#acquire(terms, options), work, terms).catch((error) => {
      if (!ran) throw error; // losing the lock after the job has returned does no harm
    });
    return ran;
  }

  /** Returns the record of a run ID, if it has one. */
  async getRun(path: string, runId: RunId): Promise<Run | null> {
    const { run } = await this.#running().call("send", "RunService/GetRun", queryOf(path, runId));
    return run ? runOf(run) : null;
  }

  /** Returns the runs at and below a path. A job's named runs come first, then its scheduled runs, oldest first. */
  async listRuns(prefix: string): Promise<Run[]> {
    check.text(prefix, "a path");
    return (await this.#running().call("listRuns", prefix)).map(runOf);
  }

  /** Deletes a record so that its ID can run again, and returns whether it existed. It needs the force permission. */
  async deleteRun(path: string, runId: RunId): Promise<boolean> {
    const run = await this.getRun(path, runId);
    // The token keeps a delayed retry from deleting a later attempt.
    if (run) await this.#running().call("send", "RunService/DeleteRun", { path, id: run.id, token: String(run.token) });
    return !!run;
  }

  /** Returns a token bucket that all processes share. To change a limit, use new settings with the same path. */
  rateLimiter(path: string, rate: Rate): RateLimiter {
    return this.#rateLimits.limiter(path, rate);
  }

  /** Like `RateLimiter.take`, for up to 8 limiters in one cluster. It applies all charges or none. */
  takeAll(charges: readonly Charge[], options?: RateOptions): Promise<RateResult> {
    return this.#rateLimits.takeAll(charges, options);
  }

  /** Returns who leads an election now. */
  async leader(path: string): Promise<Leader | null> {
    return leaderOf(await this.getValue(path));
  }

  /** Yields the leader of an election, or null, at once and after each change. */
  observe(path: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<Leader | null, void> {
    let leader: Leader | null = null;
    return this.#watch(path, check.checkOptions(options, { signal }), ({ kind, value }) => {
      if (["reset", "listed", "value_set", "value_cleared"].includes(kind)) leader = leaderOf(value);
      return ["current", "value_set", "value_cleared"].includes(kind) ? [leader] : [];
    });
  }

  /**
   * Yields the state of a lock, or of all at and below a path, and then each change. It waits through outages, and all watches share
   * one connection. With `confirm`, it also yields "confirmed" about every 3 seconds while it is current, and "unconfirmed" when it may be
   * behind.
   */
  watch(path: string, options: WatchOptions = {}): AsyncGenerator<LockEvent, void> {
    const select = (event: LockEvent) => (options.confirm || !["confirmed", "unconfirmed"].includes(event.kind) ? [event] : []);
    return this.#watch(path, check.checkOptions(options, { recursive: check.flag, confirm: check.flag, signal }), select);
  }

  #watch<T>(path: string, options: WatchOptions, select: (event: LockEvent) => T[]): AsyncGenerator<T, void> {
    check.text(path, "a path");
    let stop = async () => {};
    async function* read(client: Client): AsyncGenerator<T, void> {
      const channel = client.#running();
      const started = channel.call("watch", path, options.recursive ?? false);
      stop = () => started.then((id) => channel.call("release", id)).then(ignore, ignore);
      const stopListening = options.signal && onAbort(options.signal, stop); // the generator may never be resumed
      try {
        for (;;) {
          const events = await client.#running().request("next", [await started], { signals: [options.signal] });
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
    // A generator would end only after its next event.
    const events = read(this);
    const [finish, fail] = [events.return.bind(events), events.throw.bind(events)];
    events.return = (value) => stop().then(() => finish(value));
    events.throw = (error) => stop().then(() => fail(error));
    return events;
  }

  /** Returns who holds a lock, and who waits for it. */
  async explain(path: string): Promise<LockState> {
    check.text(path, "a path");
    return await this.#running().call("explain", path);
  }

  /** Returns the value of a lock. */
  async getValue(path: string): Promise<Value> {
    check.text(path, "a path");
    return await this.#running().call("getValue", path);
  }

  /**
   * Writes up to 4,096 bytes to a lock that nobody holds, and returns their version. An empty value clears it. It rejects with a
   * NotAcquiredError if the lock is held, and with a ValueChangedError unless the value has `ifVersion`, where 0 stands for none.
   * After an UnavailableError, the write may have taken effect.
   */
  async setValue(path: string, value: string | Uint8Array, options: { ifVersion?: bigint } = {}): Promise<bigint> {
    check.text(path, "a path");
    check.checkOptions(options, { ifVersion: check.version });
    return await this.#running().call("setValue", path, check.base64(value), options.ifVersion?.toString());
  }

  /** Takes exclusive locks for another process, which must `adopt` their secret within `ttlMs`. By default it does not wait. */
  async acquireLease(paths: Paths, options: { ttlMs: number; waitMs?: number; link?: string; signal?: AbortSignal }): Promise<Lease> {
    const leaseTTL = check.ms(1000, 30 * check.DAY_MS);
    leaseTTL(check.checkOptions(options, { ttlMs: leaseTTL, waitMs, link, signal }).ttlMs, "ttlMs");
    const terms = check.termsOf(paths, { ...options, waitMs: options.waitMs ?? 0 }, {});
    return await traceAcquire(terms, (traced) => this.#lease(traced, options.ttlMs, options.signal));
  }

  async #lease(terms: Terms, ttlMs: number, signal?: AbortSignal): Promise<Lease> {
    const channel = this.#running();
    const onResult = (_: Lease, id: number) => void channel.call("keepLease", id).catch(ignore);
    const lease = await channel.request("acquireLease", [terms, ttlMs], { signals: [signal], onResult });
    return Object.defineProperty(lease, "secret", { enumerable: false });
  }

  /**
   * Becomes the only holder of a lease, and keeps it alive until the release. It rejects with a
   * NotAcquiredError if the lease is already adopted, and with a LockLostError if it has ended.
   */
  adopt<T>(secret: string, work: Work<T>): Promise<T>;
  adopt<T>(secret: string, options: AdoptOptions, work: Work<T>): Promise<T>;
  adopt(secret: string, options?: AdoptOptions): Promise<Grant>;
  async adopt(secret: string, ...args: unknown[]): Promise<unknown> {
    const ttl = this.#options.ttlMs ?? check.DEFAULT_TTL_MS;
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, { marginMs: check.ms(0, ttl / 2) });
    check.text(secret, "the secret of a lease");
    const channel = this.#running();
    const frame = new Frame();
    const adopted = channel.request("adopt", [secret, options.marginMs ?? ttl / 6], { onResult: attachTo(frame, channel) });
    return await deliver(adopted.then(() => frame), work);
  }

  /** Tells all holders to stop, and frees their locks when they have, or after their margins. Other calls reject with a ClosedError. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#channel?.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Lets SIGTERM and SIGINT close the client. Then the signal ends the process, unless the program listens for it, too. */
  closeOnSignals(): void {
    if (!signalled.size) for (const name of ["SIGTERM", "SIGINT"] as const) process.prependOnceListener(name, Client.#onSignal);
    signalled.add(this);
  }

  /** No caller gets a ClosedError meanwhile: uncaught, it would end the process while holders are still stopping. */
  static #onSignal(name: NodeJS.Signals): void {
    const alone = !process.listenerCount(name);
    const closed: Promise<void> = Promise.resolve().then(async () => {
      await Promise.all([...signalled].map((client) => client.#channel?.close(closed)));
      if (alone) process.kill(process.pid, name);
    });
    for (const client of signalled) {
      client.#closed = true;
      client.#quietUntil = closed;
    }
  }

  /** @internal Reports whether any client of this thread still relies on a grant. */
  static holds(path: string, token: bigint): boolean {
    const all = [...channels].flatMap((channel) => [...channel.holders.values()]);
    return all.some((hold) => hold.granted.fences.get(path)?.token === token && !hold.loss());
  }

  /** @internal Lets the client look for its cluster again. */
  async reset(): Promise<void> {
    await this.close();
    this.#config = this.#channel = undefined;
    this.#closed = false;
  }

  async #acquire(terms: Terms, { within, signal }: LockOptions): Promise<Frame> {
    if (this.#closed) await this.#delayClosedError();
    const channel = this.#running();
    signal?.throwIfAborted();
    const frame = within ? frameOf(within, channel).nest(terms) : new Frame();
    if (frame.granted) return frame;
    warnOfSelfWait(channel, frame, terms);
    const outers = frame.holds().map((hold) => hold.id);
    const hooks = { signals: [signal, frame.signal()], onResult: attachTo(frame, channel), onWithdraw: () => frame.leaveStack() };
    try {
      await traceAcquire(terms, (traced) => channel.request("acquire", [traced, frame.owner, outers], hooks));
    } catch (error) {
      frame.leaveStack();
      throw error;
    }
    return frame;
  }

  async #delayClosedError(): Promise<void> {
    await Promise.all([this.#quietUntil, nextTurn()]); // a loop that retries must not starve the event loop
  }

  #running(): Channel {
    if (this.#closed) throw new ClosedError("the client is closed", "closed");
    if (this.#channel?.open) return this.#channel;
    const { ttlMs = check.DEFAULT_TTL_MS, timeoutMs = 30_000, circuitBreaker = true, logger = DEFAULT_LOGGER } = this.#options;
    const label = this.#options.label || `node ${basename(process.argv[1] ?? "").slice(0, 32)}, pid ${process.pid} on ${hostname()}`;
    const { ca, cert, key, password } = this.config; // they may be hidden from a copy
    const config = { ...this.config, ca, cert, key, password };
    const host = hostname().replace(/[^ -~]/g, "?").slice(0, MAX_HOST_BYTES);
    const otherClusters = findOthers(this.#options, ca);
    this.#channel = new Channel({ config, otherClusters, label, host, ttlMs, timeoutMs, circuitBreaker }, logger);
    abandoned.register(this, this.#channel);
    return this.#channel;
  }
}

const ignore = () => {};

const attachTo = (frame: Frame, channel: Channel) => (granted: Granted, id: number) => frame.attach(new Hold(channel, id, granted));

const leaderOf = ({ text, token }: Value): Leader | null => (token ? { name: text, token } : null);
