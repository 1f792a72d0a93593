// The channel between a client and the worker thread. Clients in the same thread share a worker.

import { setTimeout } from "node:timers";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from "node:worker_threads";
import { budget } from "./budget.js";
import type { Span } from "./clock.js";
import * as errors from "./errors.js";
import { type Granted, type GrantState, type Message, RELEASE_PATIENCE_MS, type Settings } from "./protocol.js";
import type { Logger } from "./types.js";
import type { Args, Method, Result } from "./worker/core.js";

/** Defined by build.mjs. */
declare const WORKER_SOURCE: string;

const IDLE_CHECK_MS = 10_000;
const WAITING: Method[] = ["acquire", "acquireLease", "adopt", "resolveRun", "take"];

export const channels = new Set<Channel>();
let worker: Worker | undefined;
/** True if the process is exiting because the event loop is empty. On any other exit, writes may still be in flight. */
let finished = false;

function beforeExit(): void {
  finished = true;
  // Another listener may start more work. With setImmediate, Bun would emit "beforeExit" forever.
  setTimeout(() => (finished = false)).unref();
}

function atExit(): void {
  for (const channel of channels) channel.closeNow(finished);
}

function startWorker(): Worker {
  const started = new Worker(WORKER_SOURCE, { eval: true, execArgv: [], env: {}, name: "lockstep" }); // without the program's loaders
  started.on("error", (bug) => {
    if (started !== worker) return;
    for (const channel of [...channels]) channel.end(`the worker thread crashed; please report this bug: ${bug.stack}`);
  });
  started.unref();
  process.on("beforeExit", beforeExit).on("exit", atExit);
  return started;
}

/** The receiver of a grant's updates. */
export interface Holder {
  readonly granted: Granted;
  /** Resolves when the work has stopped, or its margin has passed. */
  readonly stopped: Promise<void>;
  hasOpenBlock(): boolean;
  update(state: GrantState): void;
  loss(): Error | undefined;
  /** Tells the work to stop. */
  lose(why: string, reason: string): void;
}

interface Hooks<T> {
  /** Aborting any of these signals withdraws the request. */
  signals?: (AbortSignal | undefined)[];
  /** Called before any later message is read. */
  onResult?(result: T, id: number): void;
  /** Called as soon as the request is withdrawn, before its promise rejects. */
  onWithdraw?(): void;
}

interface Pending extends Hooks<any> {
  method: Method;
  resolve(result: any): void;
  reject(error: unknown): void;
}

export class Channel {
  readonly holders = new Map<number, Holder>();
  readonly validities = new Map<number, Span>();
  readonly #port: MessagePort;
  readonly #logger: Logger;
  readonly #mayWarn = budget();
  readonly #pending = new Map<number, Pending>();
  #lastID = 0;
  #refs = 0;
  #isClosing = false;

  constructor(settings: Settings, logger: Logger) {
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    this.#logger = logger;
    worker ??= startWorker();
    worker.postMessage({ settings, port: port2 }, [port2]);
    port1.on("message", (message) => this.#receive(message)).unref();
    channels.add(this);
  }

  get open(): boolean {
    return channels.has(this);
  }

  call<M extends Method>(method: M, ...args: Args<M>): Promise<Result<M>> {
    return this.request(method, args, {});
  }

  /** Sends synchronously, so the worker gets requests in call order. */
  async request<M extends Method>(method: M, args: Args<M>, hooks: Hooks<Result<M>>): Promise<Result<M>> {
    const signals = hooks.signals?.filter((signal) => !!signal) ?? [];
    for (const signal of signals) signal.throwIfAborted();
    if (!this.open) throw new errors.ClosedError("the client is closed", "closed");
    const id = ++this.#lastID;
    this.#port.postMessage({ id, method, args });
    this.ref(1);
    const removers = signals.map((signal) => onAbort(signal, () => void this.#withdraw(id, signal.reason)));
    try {
      return await new Promise<Result<M>>((resolve, reject) => this.#pending.set(id, { ...hooks, method, resolve, reject }));
    } catch (error) {
      if (error instanceof errors.LockstepError) Error.captureStackTrace(error); // shows the callers instead of the message handler
      throw error;
    } finally {
      for (const remove of removers) remove();
    }
  }

  async #withdraw(id: number, reason: unknown): Promise<void> {
    const pending = this.#take(id);
    if (!pending) return;
    pending.onWithdraw?.();
    await this.call("release", id).catch(() => {});
    pending.reject(reason);
  }

  /** Adjusts the reference count that keeps the process alive. */
  ref(change: number): void {
    this.#refs += change;
    if (this.#refs) this.#port.ref();
    else this.#port.unref();
  }

  /** Reads the messages that have arrived while the event loop was busy. */
  drain(): void {
    for (let next; this.open && (next = receiveMessageOnPort(this.#port)); ) this.#receive(next.message);
  }

  warn(message: string): void {
    if (this.#mayWarn()) this.#log("warn", message);
  }

  #log(level: keyof Logger, message: string): void {
    try {
      Promise.resolve(this.#logger[level](message)).catch(() => {});
    } catch {
      // A failing logger must not block loss notifications.
    }
  }

  /** Waits for all holders except `callers`. The channel stays open for those that remain, and the last one closes it. */
  async close(callers: Holder[] = []): Promise<void> {
    const why = "the client is closed";
    this.#isClosing = true;
    this.ref(1);
    for (const [id, { method }] of [...this.#pending]) {
      if (WAITING.includes(method)) void this.#withdraw(id, new errors.ClosedError(why, "closed"));
    }
    for (const hold of [...this.holders.values()]) hold.lose(why, "closed");
    await Promise.all([...this.holders.values()].map((hold) => callers.includes(hold) || hold.stopped));
    const keep = [...this.holders.keys()];
    await this.call("close", keep).catch(() => {});
    this.ref(-1);
    if (keep.length) this.#rejectPending(why, ["release", "close"]);
    else this.end(why);
  }

  async release(id: number): Promise<Result<"release">> {
    this.holders.delete(id);
    const outcome = await this.call("release", id).catch(() => "done" as const);
    if (this.#isClosing && !this.holders.size) void this.close();
    return outcome;
  }

  /** Closes the channel of a garbage-collected client, once nothing depends on it. */
  closeWhenIdle(): void {
    if (this.holders.size || this.#pending.size) setTimeout(() => this.closeWhenIdle(), IDLE_CHECK_MS).unref();
    else void this.close();
  }

  /** Closes synchronously, because async code cannot run during exit. Locks that may be in use are left to expire. */
  closeNow(finished: boolean): void {
    const flag = new Int32Array(new SharedArrayBuffer(4));
    const keep = [...this.holders].flatMap(([id, hold]) => (finished && !hold.hasOpenBlock() ? [] : id));
    this.#port.postMessage({ id: 0, method: "close", args: [keep, flag] });
    Atomics.wait(flag, 0, 0, RELEASE_PATIENCE_MS);
  }

  end(why: string): void {
    if (!channels.delete(this)) return;
    this.#rejectPending(why);
    for (const hold of [...this.holders.values()]) hold.lose(why, "closed");
    this.#port.close();
    if (channels.size) return;
    void worker?.terminate();
    worker = undefined;
    process.off("beforeExit", beforeExit).off("exit", atExit);
  }

  #rejectPending(why: string, except: Method[] = []): void {
    for (const [id, { method }] of this.#pending) {
      if (!except.includes(method)) this.#take(id)?.reject(new errors.ClosedError(why, "closed"));
    }
  }

  #take(id: number): Pending | undefined {
    const pending = this.#pending.get(id);
    if (this.#pending.delete(id)) this.ref(-1);
    return pending;
  }

  #receive(message: Message): void {
    switch (message.kind) {
      case "result":
        this.#pending.get(message.id)?.onResult?.(message.result, message.id);
        return this.#take(message.id)?.resolve(message.result);
      case "error":
        return this.#take(message.id)?.reject(new errors[message.name as "LockstepError"](message.message, message.reason));
      case "grant":
        return this.holders.get(message.id)?.update(message.state);
      case "log":
        return this.#log(message.level, message.message);
      case "session":
        if (message.validity) this.validities.set(message.id, message.validity);
        else this.validities.delete(message.id);
        if (message.suspect) for (const hold of this.holders.values()) hold.update({});
    }
  }
}

const listeners = new WeakMap<EventTarget, Set<() => void>>();

function notifyListeners({ target }: Event): void {
  listeners.get(target!)?.forEach((listener) => listener());
}

/**
 * Adds a listener, and returns a function that removes it. Requests share one event listener per
 * signal, because Node.js warns about more than ten.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set();
  if (!all.size) signal.addEventListener("abort", notifyListeners);
  listeners.set(signal, all.add(listener));
  return () => {
    all.delete(listener);
    if (!all.size) signal.removeEventListener("abort", notifyListeners); // otherwise AbortSignal.any signals leak
  };
}
