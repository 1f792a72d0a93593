import { AsyncLocalStorage } from "node:async_hooks";
import { hostname } from "node:os";
import { basename } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { debuglog } from "node:util";
import { Channel, channels, withStack } from "./channel.js";
import { find } from "./config.js";
import { ClosedError, NotAcquiredError } from "./errors.js";
import { grants, Hold, newGrant } from "./grant.js";
import { checkRunId, runOnce } from "./once.js";
import * as check from "./options.js";
import type { Granted, Requests, Terms } from "./protocol.js";
import { newRateLimiter } from "./rate.js";
import { traceAcquire } from "./trace.js";
import type { ClientOptions, Config, Grant, Leader, Lease, LockEvent, LockOptions, LockState, Logger, Value, Work } from "./types.js";
import type { OnceOptions, Rate, RateLimiter } from "./types.js";

const MAX_HOST_BYTES = 64;

type Paths = string | readonly string[];
type TryOptions = Omit<LockOptions, "waitMs">;
type ElectOptions = Pick<LockOptions, "ttlMs" | "marginMs" | "signal">;
type WatchOptions = { recursive?: boolean; confirm?: boolean; signal?: AbortSignal };
type AdoptOptions = Pick<LockOptions, "marginMs">;

const { waitMs, ...TRY } = check.LOCK;
const { ttlMs, holdMs, marginMs, link, signal } = check.LOCK;

const debug = debuglog("lockstep");
const DEFAULT_LOGGER: Logger = {
  debug: (message) => debug("%s", message),
  info: (message) => debug("%s", message),
  warn: (message) => process.emitWarning(message, "LockstepWarning"),
};

/** The grants of the callbacks that are running around a call, the innermost first. */
const callbacks = new AsyncLocalStorage<Hold[]>();
const signalled = new Set<Client>();
const abandoned = new FinalizationRegistry<Channel>((channel) => void channel.close());

/** Uses one cluster, with one session and a few connections for all its locks. An idle client does not keep the process alive. */
export class Client implements AsyncDisposable {
  readonly #options: ClientOptions;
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
    return await run(await this.#acquire(check.termsOf(paths, options, this.#options), options), work);
  }

  /** Is `lock`, but returns null at once if others have the locks. The work does not run then. */
  tryLock<T>(paths: Paths, work: Work<T>): Promise<T | null>;
  tryLock<T>(paths: Paths, options: TryOptions, work: Work<T>): Promise<T | null>;
  tryLock(paths: Paths, options?: TryOptions): Promise<Grant | null>;
  async tryLock(paths: Paths, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, TRY);
    const grant = await this.#acquire(check.termsOf(paths, { ...options, waitMs: 0 }, this.#options), options).catch((error) => {
      if (error instanceof NotAcquiredError) return null;
      throw error;
    });
    return grant && (await run(grant, work));
  }

  /** Takes a lock whose holder is the leader, and publishes `name` for `leader` and `observe`. It waits through any outage. */
  elect<T>(path: string, name: string, work: Work<T>): Promise<T>;
  elect<T>(path: string, name: string, options: ElectOptions, work: Work<T>): Promise<T>;
  elect(path: string, name: string, options?: ElectOptions): Promise<Grant>;
  async elect(path: string, name: string, ...args: unknown[]): Promise<unknown> {
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, { ttlMs, marginMs, signal });
    if (!name || typeof name !== "string") throw new TypeError("a candidate needs a name, such as its address");
    const terms = check.termsOf(path, { ...options, value: name }, { ttlMs: this.#options.ttlMs });
    return await run(await this.#acquire({ ...terms, campaign: true }, options), work);
  }

  /**
   * Runs the job under the lock and returns true, or returns false if the run is done already. The lock's value records the last 32
   * run IDs. A run ID has 1 to 80 printable ASCII characters, and no space. If it has failed or was never finished, this rejects with a
   * RunRejectedError, or runs it again with `retry`.
   */
  once(path: string, runId: string, job: Work<unknown>): Promise<boolean>;
  once(path: string, runId: string, options: OnceOptions, job: Work<unknown>): Promise<boolean>;
  async once(path: string, runId: string, ...args: unknown[]): Promise<boolean> {
    const known = { retry: check.flag, waitMs, ttlMs, holdMs, marginMs, signal };
    const [{ retry = false, ...options }, job] = check.optionsAndWork<OnceOptions, Work<unknown>>(args, known);
    check.text(path, "a path");
    checkRunId(runId);
    if (!job) throw new TypeError("once needs a callback, the job");
    return await this.lock(path, options, async (grant) => runOnce(grant, await this.getValue(path), runId, retry, job));
  }

  /** Returns a limiter that gives all processes together at most `limit` permits in any window. It sends nothing yet. */
  rateLimiter(path: string, rate: Rate): RateLimiter {
    return newRateLimiter(path, rate, (terms, signal) => this.#lease(terms, signal));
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
   * Yields the state of a lock, or of all at and below a path, and then each change. It waits through outages, and equal watches share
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
      const id = channel.send("watch", [path, options.recursive ?? false], ignore, ignore);
      stop = () => channel.call("release", id).then(ignore, ignore);
      try {
        for (;;) {
          const events = await request(client.#running(), "next", [id], options.signal, (events) => events);
          if (!events.length) return;
          yield* events.flatMap(select);
        }
      } finally {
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
    return await traceAcquire(terms, (traced) => this.#lease(traced, options.signal));
  }

  async #lease(terms: Terms, signal?: AbortSignal): Promise<Lease> {
    const channel = this.#running();
    return await request(channel, "acquireLease", [terms], signal, (lease, id) => {
      channel.call("keepLease", id).catch(() => {});
      return Object.defineProperty(lease, "secret", { enumerable: false });
    });
  }

  /**
   * Keeps a lease alive, and releases it in the end. It rejects with a LockLostError if the lease has ended. Adopt a secret once:
   * adopters do not exclude each other, and the first release ends the lease for all.
   */
  adopt<T>(secret: string, work: Work<T>): Promise<T>;
  adopt<T>(secret: string, options: AdoptOptions, work: Work<T>): Promise<T>;
  adopt(secret: string, options?: AdoptOptions): Promise<Grant>;
  async adopt(secret: string, ...args: unknown[]): Promise<unknown> {
    const ttl = this.#options.ttlMs ?? check.DEFAULT_TTL_MS;
    const [options, work] = check.optionsAndWork<LockOptions, Work<unknown>>(args, { marginMs: check.ms(0, ttl / 2) });
    check.text(secret, "the secret of a lease");
    const channel = this.#running();
    const hold = await request(channel, "adopt", [secret, options.marginMs ?? ttl / 6], undefined, holdOf(channel, []));
    return await run(await this.#grant(hold, false), work);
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
    const all = [...channels].flatMap((channel) => [...channel.holds.values()]);
    return all.some((hold) => new Map(hold.granted.fences).get(path)?.token === token && !hold.problem());
  }

  /** @internal Lets the client look for its cluster again. */
  async reset(): Promise<void> {
    await this.close();
    this.#config = this.#channel = undefined;
    this.#closed = false;
  }

  async #acquire(terms: Terms, options: LockOptions): Promise<Grant> {
    if (this.#closed) await Promise.all([this.#quietUntil, nextTurn()]); // a loop that retries must not starve the event loop
    const channel = this.#running();
    const within = options.within && grants.get(options.within)?.hold;
    if (options.within && within?.channel !== channel) throw new TypeError("within must be a grant of the same client");
    const around = [...(within ? [within, ...within.enclosing] : []), ...((!options.detached && callbacks.getStore()) || [])];
    for (const outer of terms.reentrant ? around : []) {
      const problem = outer.granted.fences.some(([path]) => terms.paths.includes(path)) && outer.problem();
      if (problem && problem.reason !== "released") throw problem; // a new grant would hide that others may have had the lock
    }
    const enclosing = [...new Set(around)].filter((hold) => hold.channel === channel && !hold.problem());
    const ids = enclosing.map((hold) => hold.id);
    const send = (traced: Terms) => request(channel, "acquire", [traced, ids], options.signal, holdOf(channel, enclosing));
    return await this.#grant(await traceAcquire(terms, send), !!terms.value);
  }

  async #grant(hold: Hold, hasValue: boolean): Promise<Grant> {
    if (hold.problem()) await hold.release(); // which rejects with the loss
    return newGrant(this, hold, hasValue);
  }

  #running(): Channel {
    if (this.#closed) throw new ClosedError("the client is closed", "closed");
    if (this.#channel?.open) return this.#channel;
    const { ttlMs = check.DEFAULT_TTL_MS, timeoutMs = 30_000, circuitBreaker = true, logger = DEFAULT_LOGGER } = this.#options;
    const label = this.#options.label || `node ${basename(process.argv[1] ?? "").slice(0, 32)}, pid ${process.pid} on ${hostname()}`;
    const { ca, cert, key, password } = this.config; // they may be hidden from a copy
    const config = { ...this.config, ca, cert, key, password };
    const host = hostname().replace(/[^ -~]/g, "?");
    this.#channel = new Channel({ config, label, host: host.slice(0, MAX_HOST_BYTES), ttlMs, timeoutMs, circuitBreaker }, logger);
    abandoned.register(this, this.#channel);
    return this.#channel;
  }
}

const ignore = () => {};

const holdOf = (channel: Channel, enclosing: Hold[]) => (granted: Granted, id: number) => new Hold(channel, id, granted, enclosing);

const leaderOf = ({ text, token }: Value): Leader | null => (token ? { name: text, token } : null);

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** All requests share one listener of a signal, because Node.js warns of more than ten. */
function listenersOf(signal: AbortSignal): Set<() => void> {
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) signal.addEventListener("abort", () => all.forEach((listener) => listener()));
  listeners.set(signal, all);
  return all;
}

/** Sends a request that a signal withdraws. `accept` gets the result before any later message is read. */
async function request<M extends keyof Requests, T>(
  channel: Channel,
  method: M,
  args: Parameters<Requests[M]>,
  signal: AbortSignal | undefined,
  accept: (result: ReturnType<Requests[M]>, id: number) => T,
): Promise<T> {
  signal?.throwIfAborted();
  let id = 0;
  const withdraw = () => void channel.withdraw(id, signal?.reason);
  const answer = new Promise<T>((resolve, reject) => (id = channel.send(method, args, (result) => resolve(accept(result, id)), reject)));
  if (signal) listenersOf(signal).add(withdraw);
  try {
    return await withStack(answer);
  } finally {
    if (signal) listenersOf(signal).delete(withdraw);
  }
}

async function run(grant: Grant, work: Work<unknown> | undefined): Promise<unknown> {
  if (!work) return grant;
  const { hold } = grants.get(grant)!;
  hold.pin(grant);
  const foreign = (callbacks.getStore() ?? []).filter((outer) => outer.channel !== hold.channel && !outer.problem());
  let result;
  try {
    result = await callbacks.run([hold, ...hold.enclosing, ...foreign], work, grant);
  } catch (error) {
    await grant.release().catch(() => {});
    throw error;
  }
  await grant.release();
  return result;
}
