// The TypeScript driver of the conformance suite. e2e/conformance/README.md describes the protocol.

import { AsyncResource } from "node:async_hooks";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Client, type Grant, type LockOptions, type Member, type Membership, type WaitOptions } from "lockstep-client";

const BUILTIN_ERRORS: Record<string, string> = { AbortError: "Canceled", RangeError: "Rejected", TypeError: "Rejected" };

const clients = new Map<string, Client>();
const calls = new Map<string, DriverCall>();
const print = (line: string) => console.log(line.replace(/\s+/g, " ").trim());
const formatMembers = (members: readonly Member[]) => members.map(({ name, text }) => `${name}=${text}`).join(" ");
const log = (message: string) => print(`log ${message}`);

class DriverCall {
  readonly id: string;
  readonly op: string;
  readonly paths: string[];
  readonly args: Record<string, string>;
  readonly canceler = new AbortController();
  grant!: Grant;
  membership?: Membership;
  /** The async context of the work. */
  context!: AsyncResource;
  #pendingReleases = 0;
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

  get targetCall(): DriverCall {
    return calls.get(this.args.call)!;
  }

  get options(): LockOptions {
    return {
      waitMs: this.msArg("wait"),
      holdMs: this.msArg("hold"),
      marginMs: this.marginMs,
      permits: this.numberArg("permits"),
      totalPermits: this.numberArg("total_permits"),
      ...this.queueOptions,
      shared: "shared" in this.args,
      reentrant: "reentrant" in this.args,
      within: calls.get(this.args.within)?.grant,
      signal: this.canceler.signal,
    };
  }

  get marginMs(): number | undefined {
    return "hold" in this.args ? undefined : (calls.get(this.args.client)!.msArg("ttl")! * 2) / 5;
  }

  get waitOptions(): WaitOptions {
    return { waitMs: this.msArg("wait"), signal: this.canceler.signal };
  }

  get queueOptions(): Pick<LockOptions, "priority" | "lockDelayMs"> {
    return { priority: this.numberArg("priority"), lockDelayMs: this.msArg("delay") };
  }

  numberArg = (name: string) => (name in this.args ? Number(this.args[name]) : undefined);
  msArg = (name: string) => (name in this.args ? Math.round(Number(this.args[name]) * 1000) : undefined);
  emit = (event: string) => print(`${this.id} ${event}`);

  limiter = (path = this.paths[0]) => {
    const rate = { rate: this.numberArg("rate")!, periodMs: this.msArg("period")!, burst: this.numberArg("burst") };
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

  holdUntilReleased = async (grant: Grant) => {
    this.grant = grant;
    await this.work(grant, `${grant.token} ${grant.floor}`);
  };

  async work(held: Grant | Membership, fence: string): Promise<void> {
    this.context = new AsyncResource("work");
    if ("closing" in this.args) await this.client.close();
    this.emit(`held ${fence}`);
    const { signal } = held; // each read checks for a loss, so a second one could abort the signal before it has a listener
    const reportLost = () => this.emit(`lost ${signal.reason.message}`);
    if (signal.aborted) reportLost();
    else signal.onabort = reportLost;
    await this.waitForRelease();
    signal.onabort = null;
  }

  release(): void {
    this.#pendingReleases++;
    this.#wake();
  }

  async waitForRelease(): Promise<void> {
    if (!this.#pendingReleases) await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#pendingReleases--;
  }
}

const operations: Record<string, (call: DriverCall) => unknown> = {
  open({ id, args, msArg }) {
    const logger = { debug: log, info: log, warn: log };
    clients.set(id, new Client({ ttlMs: msArg("ttl"), timeoutMs: msArg("timeout"), label: args.label, logger }));
  },
  close: ({ client }) => client.close(),
  forget: ({ args }) => void clients.delete(args.client),

  lock: ({ client, paths, options, holdUntilReleased }) => client.lock(paths, options, holdUntilReleased),
  async acquire({ client, paths, options, holdUntilReleased }) {
    const grant = await client.lock(paths, options);
    await holdUntilReleased(grant);
    await grant.release();
  },
  elect: ({ client, paths, args, holdUntilReleased }) => client.elect(paths[0], args.name, holdUntilReleased),
  adopt: ({ client, args, holdUntilReleased }) => client.adopt(args.secret, holdUntilReleased),
  drop: async ({ client, paths }) => void (await client.lock(paths, { marginMs: 100 })),

  release: ({ targetCall }) => targetCall.release(),
  cancel: ({ targetCall }) => targetCall.canceler.abort(),
  check: ({ targetCall }) => (targetCall.membership ?? targetCall.grant).check(),
  extend: ({ targetCall, msArg }) => targetCall.grant.extend(msArg("hold")!),
  write: ({ targetCall, args }) => targetCall.membership?.setData(args.value) ?? targetCall.grant.setValue(args.value),
  withdraw: ({ targetCall }) => targetCall.membership!.withdraw(),

  set: ({ client, paths, args }) => client.setValue(paths[0], args.value, args.if_version ? { ifVersion: BigInt(args.if_version) } : {}),
  get: async ({ client, paths }) => (await client.getValue(paths[0])).text,
  async lease({ client, paths, msArg, queueOptions, canceler: { signal } }) {
    return (await client.acquireLease(paths, { ttlMs: msArg("ttl")!, waitMs: msArg("wait"), ...queueOptions, signal })).secret;
  },

  async once({ client, paths, args, msArg, holdUntilReleased }) {
    const start = args.start ? new Date(args.start) : undefined;
    const runId = args.run ?? { cron: args.cron.replaceAll("_", " "), timeZone: args.time_zone, start };
    const options = { retry: "retry" in args, rerun: "rerun" in args, retentionMs: msArg("retention") };
    const ran = await client.once(paths[0], runId, options, async (grant, id) => {
      await holdUntilReleased(grant);
      if ("fail" in args) throw new RangeError(`run ${id} fails`);
    });
    return Number(ran);
  },
  runs: async ({ client, paths }) => (await client.listRuns(paths[0])).map((run) => [run.path, run.id, run.state, run.attempts]).join(" "),
  delete: ({ client, paths, args }) => client.deleteRun(paths[0], args.run).then(Number),

  allow: ({ limiter }) => limiter().allow().then(Number),
  async take({ client, paths, limiter, numberArg, msArg }) {
    const charges = paths.map((path) => limiter(path).cost(numberArg("cost")!));
    const { allowed, remaining, retryAfterMs } = await client.takeAll(charges, { waitMs: msArg("wait") });
    return `${Number(allowed)} ${remaining} ${retryAfterMs / 1000}`;
  },
  wait: ({ limiter, msArg, canceler: { signal } }) => limiter().wait(1, { waitMs: msArg("wait"), signal }),
  async peek({ limiter }) {
    const { allowed, remaining, retryAfterMs } = await limiter().peek();
    return `${Number(allowed)} ${remaining} ${retryAfterMs / 1000}`;
  },
  reset: ({ limiter }) => limiter().reset(),

  async join(call) {
    const { client, paths, args, emit, waitOptions, queueOptions, marginMs } = call;
    let isAway = false;
    const onStatus = (error: unknown) => {
      if ("status" in args && isAway !== !!error) emit(error ? "away" : "back");
      isAway = !!error;
    };
    const options = { ...waitOptions, ...queueOptions, marginMs, strict: "strict" in args, onStatus };
    const me = await client.group(paths[0]).join(args.name, args.data, options);
    call.membership = me;
    const token = me.grant?.token ?? (await client.getValue(`${paths[0]}/${me.name}`)).token; // only a strict member exposes its token
    await call.work(me, `${token} 0`);
    await me.leave();
  },
  members: async ({ client, paths }) => formatMembers(await client.group(paths[0]).members()),
  async group({ client, paths, args, emit, canceler: { signal } }) {
    for await (const view of client.group(paths[0]).watch({ signal })) {
      const names = (sign: string, members: readonly Member[]) => members.map(({ name }) => sign + name).join(" ");
      const members = "brief" in args ? "" : formatMembers(view.members);
      emit(`view ${view.size} ${names("+", view.joined)} ${names("~", view.updated)} ${names("-", view.left)} ${members}`);
    }
  },
  freeze: ({ client, paths, waitOptions, marginMs, emit, holdUntilReleased }) =>
    client.group(paths[0]).freeze({ ...waitOptions, marginMs }, (members, grant) => {
      emit(`members ${formatMembers(members)}`);
      return holdUntilReleased(grant);
    }),

  "gate-close": ({ client, paths }) => client.gate(paths[0]).close(),
  "gate-open": ({ client, paths }) => client.gate(paths[0]).open(),
  "gate-wait": ({ client, paths, waitOptions }) => client.gate(paths[0]).wait(waitOptions),
  async barrier({ client, paths, numberArg, waitOptions, marginMs, holdUntilReleased }) {
    await using participant = await client.doubleBarrier(paths[0], numberArg("count")!).enter({ ...waitOptions, marginMs });
    await holdUntilReleased(participant.grant);
    await participant.leave({ signal: waitOptions.signal });
  },

  async watch(call) {
    const options = { recursive: true, confirm: "confirm" in call.args, signal: call.canceler.signal };
    for await (const { kind, path, value } of call.client.watch(call.paths[0], options)) {
      if (["reset", "current", "confirmed", "unconfirmed"].includes(kind)) {
        call.emit(kind);
      } else if (["listed", "value_set"].includes(kind) && value.text) {
        call.emit(`value ${path} ${value.text}`);
        if ("step" in call.args) await call.waitForRelease();
      }
    }
  },
  async follow({ client, paths, emit, canceler: { signal } }) {
    for await (const { version, text } of client.followValue(paths[0], { signal })) emit(`value ${version} ${text}`);
  },
  async observe({ client, paths, emit, canceler: { signal } }) {
    for await (const leader of client.observe(paths[0], { signal })) emit(`leader ${leader?.name ?? "none"}`);
  },

  state: ({ client }) => client.connectionState,
  async states({ client, emit, canceler: { signal } }) {
    using _ = client.onConnectionState((state) => emit(`state ${state}`));
    if (!signal.aborted) await once(signal, "abort");
    signal.throwIfAborted();
  },

  gc: () => gc!(),
  sync: () => nextTurn(),
  stall: ({ msArg }) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, msArg("time")),
  files: () => readdirSync("/dev/fd").length,
};

for await (const line of createInterface(process.stdin)) {
  const call = new DriverCall(line);
  calls.set(call.id, call);
  if (call.args.context) void calls.get(call.args.context)!.context.runInAsyncScope(call.run);
  else void call.run();
}
process.exit();
