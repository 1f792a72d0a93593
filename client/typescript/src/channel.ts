// The channel between a client and the worker thread. Clients in the same thread share a worker.

import { setTimeout } from "node:timers";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from "node:worker_threads";
import type { Countdown } from "./clock.js";
import type { ConnectionListeners } from "./connection-listeners.js";
import * as errors from "./errors.js";
import type { AcquireResult, ErrorFields, GrantState, MemberStatus, WorkerMessage, WorkerSettings } from "./protocol.js";
import { RELEASE_TIMEOUT_MS } from "./protocol.js";
import { newTokenBucket } from "./token-bucket.js";
import type { ConnectionState, Logger } from "./types.js";
import type { CoreMethod, MethodArgs, MethodResult } from "./worker/core.js";

/** Defined by build.mjs. */
declare const WORKER_SOURCE: string;

const IDLE_CHECK_MS = 10_000;
const WAITING_METHODS: CoreMethod[] = ["acquire", "acquireLease", "adopt", "join", "resolveRun", "takePermits"];

export const openChannels = new Set<WorkerChannel>();
let worker: Worker | undefined;
/** True if the process is exiting because the event loop is empty. On any other exit, writes may still be in flight. */
let isCleanExit = false;

function beforeExit(): void {
  isCleanExit = true;
  process.off("exit", atExit).on("exit", atExit); // move behind the application's listeners, which may still use its locks
  // Another listener may start more work. With setImmediate, Bun would emit "beforeExit" forever.
  setTimeout(() => (isCleanExit = false)).unref();
}

function atExit(): void {
  for (const channel of openChannels) channel.closeSync(isCleanExit);
}

function startWorker(): Worker {
  const started = new Worker(WORKER_SOURCE, { eval: true, execArgv: [], env: {}, name: "lockstep" }); // without the program's loaders
  started.on("error", (bug: Error) => {
    if (started !== worker) return;
    for (const channel of [...openChannels]) channel.terminate(`the worker thread crashed; please report this bug: ${bug.stack}`);
  });
  started.unref();
  process.on("beforeExit", beforeExit).on("exit", atExit);
  return started;
}

/** The receiver of a grant's updates. */
export interface GrantHolder {
  readonly granted: AcquireResult;
  /** Resolves when the work has stopped, or its margin has passed after a close. */
  readonly stopped: Promise<void>;
  hasOpenBlock(): boolean;
  /** Returns the lock delay that a release would skip. */
  pendingLockDelayMs(): number;
  update(state: GrantState): void;
  lossError(): Error | undefined;
  /** Tells the work to stop, and limits a bare grant to one more margin. */
  markClosed(detail: string): void;
}

/** The receiver of the updates for a group member that is not strict. Closing the client does not wait for it. */
export interface MemberListener {
  update(status: MemberStatus): void;
  markClosed(detail: string): void;
}

export const rebuildError = ({ name, message, reason }: ErrorFields) => new errors[name as "LockstepError"](message, reason);

interface RequestHooks<T> {
  /** Aborting any of these signals withdraws the request. */
  signals?: (AbortSignal | undefined)[];
  /** Called before any later message is read. */
  onResult?(result: T, id: number): void;
  /** Called as soon as the request is withdrawn, before its promise rejects. */
  onWithdraw?(): void;
}

interface PendingRequest {
  method: CoreMethod;
  hooks: RequestHooks<any>;
  resolve(result: any): void;
  reject(error: unknown): void;
}

export class WorkerChannel {
  readonly holders = new Map<number, GrantHolder>();
  readonly members = new Map<number, MemberListener>();
  readonly sessionValidities = new Map<number, Countdown>();
  /** Keeps the connection listeners from being collected while a call, a grant or a member is using the client. */
  pinnedListeners?: ConnectionListeners;
  readonly #port: MessagePort;
  readonly #logger: Logger;
  /** The reference is weak because a listener can reach its client, which must remain collectable. */
  readonly #connectionListeners: WeakRef<ConnectionListeners>;
  #connectionState: ConnectionState = "connecting";
  #isCheckingConnection = false;
  readonly #mayWarn = newTokenBucket();
  readonly #pendingRequests = new Map<number, PendingRequest>();
  /** The rest of the batch that is being handled. A handler that checks a grant must see these messages first. */
  #inbox: Iterator<WorkerMessage> = [].values();
  #lastID = 0;
  #refCount = 0;
  #isClosing = false;

  constructor(settings: WorkerSettings, logger: Logger, connectionListeners: ConnectionListeners) {
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    this.#logger = logger;
    this.#connectionListeners = new WeakRef(connectionListeners);
    worker ??= startWorker();
    worker.postMessage({ settings, port: port2 }, [port2]);
    port1.on("message", (batch) => this.#handleBatch(batch)).unref();
    openChannels.add(this);
  }

  get isOpen(): boolean {
    return openChannels.has(this);
  }

  /** The first call starts the periodic checks. */
  readConnectionState(): ConnectionState {
    if (this.#isClosing) return "closed";
    if (!this.#isCheckingConnection) this.post("startConnectionChecks");
    this.#isCheckingConnection = true;
    this.drainMessages();
    return this.#connectionState;
  }

  /** Like `call`, but ignores the outcome and does not keep the process alive. */
  post<M extends CoreMethod>(method: M, ...args: MethodArgs<M>): void {
    this.#port.postMessage({ id: 0, method, args });
  }

  call<M extends CoreMethod>(method: M, ...args: MethodArgs<M>): Promise<MethodResult<M>> {
    return this.request(method, args, {});
  }

  /** Sends synchronously, so the worker gets requests in call order. */
  async request<M extends CoreMethod>(method: M, args: MethodArgs<M>, hooks: RequestHooks<MethodResult<M>>): Promise<MethodResult<M>> {
    const signals = hooks.signals?.filter((signal) => !!signal) ?? [];
    for (const signal of signals) signal.throwIfAborted();
    if (!this.isOpen) throw new errors.ClosedError("the client is closed", "closed");
    const id = ++this.#lastID;
    this.#port.postMessage({ id, method, args });
    this.adjustRefCount(1);
    const removers = signals.map((signal) => onAbort(signal, () => void this.#withdraw(id, signal.reason)));
    try {
      return await new Promise<MethodResult<M>>((resolve, reject) => this.#pendingRequests.set(id, { method, hooks, resolve, reject }));
    } catch (error) {
      if (error instanceof errors.LockstepError) Error.captureStackTrace(error); // shows the callers instead of the message handler
      throw error;
    } finally {
      for (const remove of removers) remove();
    }
  }

  async #withdraw(id: number, reason: unknown): Promise<void> {
    const pending = this.#removePending(id);
    if (!pending) return;
    pending.hooks.onWithdraw?.();
    await this.call("release", id).catch(() => {});
    pending.reject(reason);
  }

  /** Adjusts the reference count that keeps the process alive. */
  adjustRefCount(change: number): void {
    this.#refCount += change;
    this.pinnedListeners = this.#refCount || this.holders.size || this.members.size ? this.#connectionListeners.deref() : undefined;
    if (this.#refCount) this.#port.ref();
    else this.#port.unref();
  }

  /** Reads the messages that have arrived while the event loop was busy. */
  drainMessages(): void {
    this.#handleInbox();
    for (let next; this.isOpen && (next = receiveMessageOnPort(this.#port)); ) this.#handleBatch(next.message);
  }

  warn(message: string): void {
    if (this.#mayWarn()) this.log("warn", message);
  }

  /** Unlike `warn`, this is not rate limited. */
  log(level: keyof Logger, message: string): void {
    logSafely(this.#logger, level, message);
  }

  /** Waits for all holders except `callers`. The channel stays open for those that remain, and the last one closes it. */
  async close(callers: GrantHolder[] = []): Promise<void> {
    const detail = "the client is closed";
    this.#isClosing = true;
    this.adjustRefCount(1);
    for (const [id, { method }] of [...this.#pendingRequests]) {
      if (WAITING_METHODS.includes(method)) void this.#withdraw(id, new errors.ClosedError(detail, "closed"));
    }
    for (const holder of [...this.holders.values(), ...this.members.values()]) holder.markClosed(detail);
    await Promise.all([...this.holders.values()].map((holder) => callers.includes(holder) || holder.stopped));
    const keep = [...this.holders.keys()];
    await this.call("close", keep).catch(() => {});
    this.adjustRefCount(-1);
    if (keep.length) this.#rejectPending(detail, ["release", "close"]);
    else this.terminate(detail);
  }

  async release(id: number): Promise<MethodResult<"release">> {
    this.holders.delete(id);
    const outcome = await this.call("release", id).catch(() => "done" as const);
    if (this.#isClosing && !this.holders.size) void this.close();
    return outcome;
  }

  /** Closes the channel of a garbage-collected client, once nothing depends on it. */
  closeWhenIdle(): void {
    if (this.holders.size || this.members.size || this.#pendingRequests.size) setTimeout(() => this.closeWhenIdle(), IDLE_CHECK_MS).unref();
    else void this.close();
  }

  /**
   * Closes synchronously, because async code cannot run during exit. Locks that may be in use or that have a lock delay
   * are left to expire.
   */
  closeSync(cleanExit: boolean): void {
    const flag = new Int32Array(new SharedArrayBuffer(4));
    const mayRelease = (holder: GrantHolder) => cleanExit && !holder.hasOpenBlock() && !holder.pendingLockDelayMs();
    const keep = [...this.holders].flatMap(([id, holder]) => (mayRelease(holder) ? [] : id));
    this.post("close", keep, flag);
    Atomics.wait(flag, 0, 0, RELEASE_TIMEOUT_MS);
  }

  terminate(detail: string): void {
    if (!openChannels.delete(this)) return;
    if (!this.#isClosing) this.#connectionListeners.deref()?.publish("disconnected"); // the worker has crashed
    this.#rejectPending(detail);
    for (const holder of [...this.holders.values(), ...this.members.values()]) holder.markClosed(detail);
    this.#port.close();
    if (openChannels.size) return;
    void worker?.terminate();
    worker = undefined;
    process.off("beforeExit", beforeExit).off("exit", atExit);
  }

  #rejectPending(detail: string, except: CoreMethod[] = []): void {
    for (const [id, { method }] of this.#pendingRequests) {
      if (!except.includes(method)) this.#removePending(id)?.reject(new errors.ClosedError(detail, "closed"));
    }
  }

  #removePending(id: number): PendingRequest | undefined {
    const pending = this.#pendingRequests.get(id);
    if (this.#pendingRequests.delete(id)) this.adjustRefCount(-1);
    return pending;
  }

  #handleBatch(batch: WorkerMessage[]): void {
    this.#inbox = batch.values();
    this.#handleInbox();
  }

  #handleInbox(): void {
    for (let next; this.isOpen && !(next = this.#inbox.next()).done; ) this.#handleMessage(next.value);
  }

  #handleMessage(message: WorkerMessage): void {
    switch (message.kind) {
      case "result":
        this.#pendingRequests.get(message.id)?.hooks.onResult?.(message.result, message.id);
        return this.#removePending(message.id)?.resolve(message.result);
      case "error": {
        const wasInterrupted = this.#isClosing && message.name === "UnavailableError"; // closing ends the session and the sockets
        const error = wasInterrupted ? new errors.ClosedError("the client is closed", "closed") : rebuildError(message);
        return this.#removePending(message.id)?.reject(error);
      }
      case "grant":
        return this.holders.get(message.id)?.update(message.state);
      case "member":
        return this.members.get(message.id)?.update(message.status);
      case "connection":
        this.#connectionState = message.state;
        return this.#isClosing ? undefined : this.#connectionListeners.deref()?.publish(message.state);
      case "log":
        return this.log(message.level, message.message);
      case "session":
        if (message.validity) this.sessionValidities.set(message.id, message.validity);
        else this.sessionValidities.delete(message.id);
        if (message.suspect) for (const holder of this.holders.values()) holder.update({});
    }
  }
}

export function logSafely(logger: Logger, level: keyof Logger, message: string): void {
  try {
    Promise.resolve(logger[level](message)).catch(() => {});
  } catch {
    // A failing logger must not block loss notifications.
  }
}

const abortListeners = new WeakMap<EventTarget, Set<() => void>>();

function notifyListeners({ target }: Event): void {
  abortListeners.get(target!)?.forEach((listener) => listener());
}

/**
 * Adds a listener, and returns a function that removes it. Requests share one event listener per
 * signal, because Node.js warns about more than ten.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = abortListeners.get(signal) ?? new Set();
  if (!all.size) signal.addEventListener("abort", notifyListeners);
  abortListeners.set(signal, all.add(listener));
  return () => {
    all.delete(listener);
    if (!all.size) signal.removeEventListener("abort", notifyListeners); // otherwise AbortSignal.any signals leak
  };
}
