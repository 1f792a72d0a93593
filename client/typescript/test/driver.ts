// The TypeScript driver of the conformance suite. e2e/conformance/README.md describes the protocol.

import { AsyncResource } from "node:async_hooks";
import { readdirSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Client, type Grant, type LockOptions } from "lockstep-client";

const BUILTIN_ERRORS: Record<string, string> = { AbortError: "Canceled", RangeError: "Rejected", TypeError: "Rejected" };

const clients = new Map<string, Client>();
const calls = new Map<string, Call>();
const print = (line: string) => console.log(line.replace(/\s+/g, " ").trim());
const log = (message: string) => print(`log ${message}`);

class Call {
  readonly id: string;
  readonly op: string;
  readonly paths: string[];
  readonly args: Record<string, string>;
  readonly canceler = new AbortController();
  grant!: Grant;
  /** The async context of the work. */
  context!: AsyncResource;
  #releases = 0;
  #wake = () => {};

  constructor(line: string) {
    const words = line.split(" ");
    [this.id, this.op] = words.splice(0, 2);
    this.paths = words.filter((word) => word.startsWith("/"));
    this.args = Object.fromEntries(words.filter((word) => !word.startsWith("/")).map((word) => word.split(/=(.*)/)));
  }

  get client(): Client {
    return clients.get(this.args.client)!;
  }

  get target(): Call {
    return calls.get(this.args.call)!;
  }

  get options(): LockOptions {
    return {
      waitMs: this.ms("wait"),
      holdMs: this.ms("hold"),
      marginMs: "hold" in this.args ? undefined : (calls.get(this.args.client)!.ms("ttl")! * 2) / 5,
      permits: this.number("permits"),
      totalPermits: this.number("total_permits"),
      shared: "shared" in this.args,
      reentrant: "reentrant" in this.args,
      within: calls.get(this.args.within)?.grant,
      signal: this.canceler.signal,
    };
  }

  number = (name: string) => (name in this.args ? Number(this.args[name]) : undefined);
  ms = (name: string) => (name in this.args ? Math.round(Number(this.args[name]) * 1000) : undefined);
  emit = (event: string) => print(`${this.id} ${event}`);

  limiter = (path = this.paths[0]) => {
    const rate = { rate: this.number("rate")!, periodMs: this.ms("period")!, burst: this.number("burst") };
    return this.client.rateLimiter(path, rate).forKey(this.args.key ?? "");
  };

  run = async () => {
    try {
      this.emit(`ok ${(await operations[this.op](this)) ?? ""}`);
    } catch (error: any) {
      const kind = BUILTIN_ERRORS[error.name] ?? error.name.replace(/Error$/, "");
      this.emit(`error ${kind} ${error.reason ?? ""}: ${error.message}`);
    }
  };

  work = async (grant: Grant) => {
    this.grant = grant;
    this.context = new AsyncResource("work");
    if ("closing" in this.args) await this.client.close();
    this.emit(`held ${grant.token} ${grant.floor}`);
    const reportLost = () => this.emit(`lost ${grant.signal.reason.message}`);
    if (grant.signal.aborted) reportLost();
    else grant.signal.onabort = reportLost;
    await this.released();
    grant.signal.onabort = null;
  };

  release(): void {
    this.#releases++;
    this.#wake();
  }

  async released(): Promise<void> {
    if (!this.#releases) await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#releases--;
  }
}

const operations: Record<string, (call: Call) => unknown> = {
  open({ id, args, ms }) {
    const logger = { debug: log, info: log, warn: log };
    clients.set(id, new Client({ ttlMs: ms("ttl"), timeoutMs: ms("timeout"), label: args.label, logger }));
  },
  close: ({ client }) => client.close(),
  forget: ({ args }) => void clients.delete(args.client),

  lock: ({ client, paths, options, work }) => client.lock(paths, options, work),
  async acquire({ client, paths, options, work }) {
    const grant = await client.lock(paths, options);
    await work(grant);
    await grant.release();
  },
  elect: ({ client, paths, args, work }) => client.elect(paths[0], args.name, work),
  adopt: ({ client, args, work }) => client.adopt(args.secret, work),
  drop: async ({ client, paths }) => void (await client.lock(paths, { marginMs: 100 })),

  release: ({ target }) => target.release(),
  cancel: ({ target }) => target.canceler.abort(),
  check: ({ target }) => target.grant.check(),
  extend: ({ target, ms }) => target.grant.extend(ms("hold")!),
  write: ({ target, args }) => target.grant.setValue(args.value),

  set: ({ client, paths, args }) => client.setValue(paths[0], args.value, args.if_version ? { ifVersion: BigInt(args.if_version) } : {}),
  get: async ({ client, paths }) => (await client.getValue(paths[0])).text,
  async lease({ client, paths, ms, canceler: { signal } }) {
    return (await client.acquireLease(paths, { ttlMs: ms("ttl")!, waitMs: ms("wait"), signal })).secret;
  },

  async once({ client, paths, args, ms, work }) {
    const start = args.start ? new Date(args.start) : undefined;
    const runId = args.run ?? { cron: args.cron.replaceAll("_", " "), timeZone: args.time_zone, start };
    const options = { retry: "retry" in args, rerun: "rerun" in args, retentionMs: ms("retention") };
    const ran = await client.once(paths[0], runId, options, async (grant, id) => {
      await work(grant);
      if ("fail" in args) throw new RangeError(`run ${id} fails`);
    });
    return Number(ran);
  },
  runs: async ({ client, paths }) => (await client.listRuns(paths[0])).map((run) => [run.path, run.id, run.state, run.attempts]).join(" "),
  delete: ({ client, paths, args }) => client.deleteRun(paths[0], args.run).then(Number),

  allow: ({ limiter }) => limiter().allow().then(Number),
  async take({ client, paths, limiter, number, ms }) {
    const charges = paths.map((path) => limiter(path).cost(number("cost")!));
    const { allowed, remaining, retryAfterMs } = await client.takeAll(charges, { waitMs: ms("wait") });
    return `${Number(allowed)} ${remaining} ${retryAfterMs / 1000}`;
  },
  wait: ({ limiter, ms, canceler: { signal } }) => limiter().wait(1, { waitMs: ms("wait"), signal }),
  async peek({ limiter }) {
    const { allowed, remaining, retryAfterMs } = await limiter().peek();
    return `${Number(allowed)} ${remaining} ${retryAfterMs / 1000}`;
  },
  reset: ({ limiter }) => limiter().reset(),

  async watch(call) {
    const options = { recursive: true, confirm: "confirm" in call.args, signal: call.canceler.signal };
    for await (const { kind, path, value } of call.client.watch(call.paths[0], options)) {
      if (["reset", "current", "confirmed", "unconfirmed"].includes(kind)) {
        call.emit(kind);
      } else if (["listed", "value_set"].includes(kind) && value.text) {
        call.emit(`value ${path} ${value.text}`);
        if ("step" in call.args) await call.released();
      }
    }
  },
  async observe({ client, paths, emit, canceler: { signal } }) {
    for await (const leader of client.observe(paths[0], { signal })) emit(`leader ${leader?.name ?? "none"}`);
  },

  gc: () => gc!(),
  sync: () => nextTurn(),
  stall: ({ ms }) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms("time")),
  files: () => readdirSync("/dev/fd").length,
};

for await (const line of createInterface(process.stdin)) {
  const call = new Call(line);
  calls.set(call.id, call);
  if (call.args.context) void calls.get(call.args.context)!.context.runInAsyncScope(call.run);
  else void call.run();
}
process.exit();
