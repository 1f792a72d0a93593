// Tests of groups, barriers, followed values, the connection state and metrics. api.ts imports them.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type ConnectionState, type GroupView, type Member } from "lockstep-client";

/** The checkout, from e2e/clients_test.go. */
const root = process.env.root!;

const runCLI = (...args: string[]) => execFileSync("lockstep", args, { encoding: "utf8", stdio: "pipe" });
const format = (members: readonly Member[]) => members.map(({ name, text }) => `${name}=${text}`).join(" ");
const nextView = async (views: AsyncGenerator<GroupView, void>) => (await views.next()).value!;

function newClient(warnings: string[] = []): Client {
  return new Client({ logger: { debug() {}, info() {}, warn: (message) => warnings.push(message) } });
}

function runNode(...args: string[]): string {
  const ran = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 120_000, killSignal: "SIGKILL" });
  assert.equal(ran.status, 0, ran.stdout + ran.stderr);
  return ran.stdout;
}

function runScript(code: string): void {
  runNode("--expose-gc", "--input-type=module", "-e", `import { Client } from "lockstep-client"; ${code}`);
}

async function eventually(condition: () => unknown): Promise<void> {
  for (const end = Date.now() + 30_000; !(await condition()); await sleep(20)) assert(Date.now() < end);
}

test("invalid options, counts, names and data are rejected locally", async () => {
  await using client = new Client({ config: "/does/not/exist" });
  const group = client.group("/a");
  for (const options of [{ priority: -1 }, { priority: 1001 }, { lockDelayMs: -1 }, { lockDelayMs: 3_600_001 }]) {
    await assert.rejects(client.lock("/a", options), RangeError);
    await assert.rejects(client.acquireLease("/a", { ttlMs: 1000, ...options }), RangeError);
    await assert.rejects(group.join("a", "1", options), RangeError);
  }
  await assert.rejects(client.lock("/a", { priority: 0.5 }), TypeError);
  await assert.rejects(client.lock("/a", { lockDelay: 1 } as never), /use lockDelayMs/);
  await assert.rejects(client.gate("/a").wait({ wait: 1 } as never), /use waitMs/);
  await assert.rejects(group.join("a", "x".repeat(4097)), RangeError);
  await assert.rejects(group.join("a", "1", { onStatus: true as never }), TypeError);
  await assert.rejects(group.freeze({ shared: true } as never, () => {}), TypeError);
  await assert.rejects(group.freeze({} as never), TypeError);
  assert.throws(() => client.doubleBarrier("/a", 1.5), TypeError);
  assert.throws(() => client.followValue(1 as never), TypeError);
  assert.throws(() => client.onConnectionState(undefined as never), TypeError);
  assert.throws(() => client.onConnectionState(() => {}), { name: "ConfigError" });
  assert.throws(() => client.connectionState, { name: "ConfigError" });
});

test("close does not wait for a lock delay, but the release does", async () => {
  await using observer = newClient();
  const client = newClient();
  await client.lock("/ts/delay", { marginMs: 50, lockDelayMs: 2000 });
  const closedAt = performance.now();
  await client.close();
  assert.equal(await observer.tryLock("/ts/delay"), null);
  await observer.lock("/ts/delay", () => assert(performance.now() - closedAt >= 2000));
});

test("a lost grant that was dropped does not skip its lock delay", () => {
  runScript(`import { setTimeout as sleep } from "node:timers/promises";
    const client = new Client();
    await client.lock("/ts/dropped", { holdMs: 2000, marginMs: 500, lockDelayMs: 60_000 }).then(() => {});
    for (let i = 0; i < 25; i++) await sleep(100).then(() => gc());
    if (await client.tryLock("/ts/dropped")) throw new Error("the lock was released");`);
});

test("an exit does not skip a lock delay", async () => {
  runScript(`const [open, closed] = [new Client(), new Client()];
    await open.lock("/ts/exit-delay/none");
    await open.lock("/ts/exit-delay/open", { lockDelayMs: 60_000 });
    await closed.lock("/ts/exit-delay/closed", { marginMs: 0, lockDelayMs: 60_000 });
    await closed.close();`);
  await using client = newClient();
  const isFree = async (name: string) => !!(await client.tryLock(`/ts/exit-delay/${name}`, () => true));
  assert.deepEqual([await isFree("none"), await isFree("open"), await isFree("closed")], [true, false, false]);
});

test("a timeout names a distant ancestor or a descendant, but not a compatible lock", async () => {
  await using client = newClient();
  await using _compatible = await client.lock("/ts/blocked/a", { shared: true });
  await using _blocker = await client.lock("/ts/blocked/b/c");
  const message = /timed out.*; \/ts\/blocked\/b\/c has been held/;
  await assert.rejects(client.lock("/ts/blocked", { shared: true, waitMs: 20 }), message);
  await assert.rejects(client.lock("/ts/blocked/b/c/d/e", { waitMs: 20 }), message);
  await assert.rejects(client.acquireLease("/ts/blocked/b", { ttlMs: 5000, waitMs: 20 }), message);
});

test("a wait limit of 0 reads the state once", async () => {
  await using client = newClient();
  const gate = client.gate("/ts/gate");
  await gate.wait({ waitMs: 0 });
  await gate.close();
  await assert.rejects(gate.wait({ waitMs: 0 }), { name: "NotAcquiredError", reason: "timed_out" });
  await assert.rejects(client.doubleBarrier("/ts/alone", 2).enter({ waitMs: 0 }), { reason: "timed_out" });
  await (await client.doubleBarrier("/ts/alone", 1).enter({ waitMs: 0 })).leave({ waitMs: 0 });
});

test("closing the client does not open a gate or a barrier", async () => {
  const client = newClient();
  await client.gate("/ts/shut").close();
  const waits = [client.gate("/ts/shut").wait(), client.doubleBarrier("/ts/unmet", 2).enter()];
  const rejected = Promise.all(waits.map((wait) => assert.rejects(wait, { name: "ClosedError" })));
  await eventually(async () => (await client.explain("/ts/unmet")).holders.length);
  await client.close();
  await rejected;
});

test("a participant whose block throws does not wait for the others", async () => {
  await using client = newClient();
  const barrier = client.doubleBarrier("/ts/throws", 2);
  const failed = assert.rejects(async () => {
    await using _ = await barrier.enter();
    throw new Error("the task failed");
  }, /the task failed/);
  await using other = await barrier.enter();
  await failed;
  await other.leave();
});

test("leaving a barrier does not retain memory for as long as the caller's signal", () => {
  runScript(`import { setTimeout as sleep } from "node:timers/promises";
    const [client, { signal }, any, derived] = [new Client(), new AbortController(), AbortSignal.any, []];
    const participant = await client.doubleBarrier("/ts/leak", 1).enter();
    await participant.leave();
    AbortSignal.any = (signals) => derived[derived.push(new WeakRef(any(signals))) - 1].deref();
    for (let i = 0; i < 100; i++) await participant.leave({ signal });
    for (let i = 0; i < 3; i++) await sleep(20).then(() => gc());
    if (derived.filter((ref) => ref.deref()).length > 50) throw new Error("the derived signals were retained");
    signal.throwIfAborted();`);
});

test("a barrier counts all holders in its listing", async () => {
  await using client = newClient();
  const others = await Promise.all(Array.from({ length: 1500 }, () => client.lock("/ts/crowd", { shared: true })));
  await using last = await client.doubleBarrier("/ts/crowd", 1501).enter({ waitMs: 10_000 });
  await Promise.all(others.slice(0, -1).map((grant) => grant.release()));
  await assert.rejects(last.leave({ waitMs: 50 }), { reason: "timed_out" });
  await others.at(-1)!.release();
  await last.leave();
});

test("views are immutable, sorted by code point, and correct whenever their members are first read", async () => {
  await using client = newClient();
  const group = client.group("/ts/views");
  const views = group.watch();
  const seen = [{ view: await nextView(views), want: "" }];
  const record = async () => seen.push({ view: await nextView(views), want: format(await group.members()) });
  const all = [];
  for (const name of ["\u{10000}", "\uff5e", "ab", "a", "B"]) {
    all.push(await group.join(name, "0"));
    await record();
  }
  assert.equal(seen.at(-1)!.want, "B=0 a=0 ab=0 \uff5e=0 \u{10000}=0");
  for (const [i, me] of [...all, ...all].entries()) {
    await me.setData(`${i + 1}`);
    await me.setData(`${i + 1}`); // the same data is not a change
    await record();
  }
  for (const me of all) {
    await me.leave();
    await record();
  }
  await views.return();
  for (const { view, want } of [...seen.filter((_, i) => i % 3 === 1), ...seen.toReversed()]) {
    assert.equal(format(view.members), want);
    assert.equal(view.size, view.members.length);
    assert([view, view.members, view.joined, view.updated, view.left, ...view.members].every(Object.isFrozen));
  }
  assert.equal(format(seen.at(-1)!.view.left), "B=10");
});

test("an update does not sort the group unless its members are read", async (t) => {
  await using client = newClient();
  const group = client.group("/ts/lazy");
  const [me] = await Promise.all(Array.from({ length: 50 }, (_, i) => group.join(`m${i}`, "0")));
  const views = group.watch();
  await nextView(views);
  const compare = t.mock.method(String.prototype, "codePointAt"); // used to compare names
  await me.setData("1");
  const view = await nextView(views);
  await views.return();
  assert.deepEqual([view.size, format(view.updated), compare.mock.callCount()], [50, "m0=1", 0]);
  assert.equal(view.members, view.members);
  assert(compare.mock.callCount() >= 49);
});

test("the last of concurrent data changes wins, and none follows a withdrawal", async () => {
  await using client = newClient();
  const group = client.group("/ts/data");
  await using me = await group.join("a", "0");
  await Promise.all(Array.from({ length: 200 }, (_, i) => me.setData(`${i}`)));
  assert.equal(format(await group.members()), "a=199");
  await Promise.allSettled([me.setData("racing"), me.withdraw()]);
  await assert.rejects(me.setData("late"), { reason: "invalid" });
  assert.deepEqual(await group.members(), []);
});

test("a block leaves its group, and an aborted leave continues in the background", async () => {
  await using client = newClient();
  const group = client.group("/ts/leave");
  {
    await using me = await group.join("a", "1", { strict: true });
    assert.equal((await group.members())[0].token, me.grant.token);
  }
  const me = await group.join("a", "1", { waitMs: 0 });
  await group.freeze(async () => {
    await assert.rejects(me.leave({ signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
    me.check();
  });
  await eventually(() => me.signal.aborted);
  assert.throws(me.check, { name: "LockLostError", reason: "released" });
  await eventually(async () => (await group.members()).length === 0); // the signal aborts before the release is sent
});

test("a member rejoins with its latest data while the event loop is blocked", () => {
  // The session expires while the process is stopped, and the event loop stays blocked until the member is back.
  const blocker = `kill -STOP $PPID
    for i in $(seq 100); do [ "$(lockstep get $0)" = new ] || break; sleep 0.2; done
    kill -CONT $PPID
    for i in $(seq 100); do [ "$(lockstep get $0)" = new ] && exit; sleep 0.2; done; exit 1`;
  runScript(`import assert from "node:assert"; import { execFileSync } from "node:child_process";
    const [warnings, statuses] = [[], []];
    const client = new Client({ ttlMs: 3000, logger: { debug() {}, info() {}, warn: (message) => warnings.push(message) } });
    const onStatus = (error) => { statuses.push(error?.name); throw new Error("the callback failed"); };
    await using me = await client.group("/ts/blocked-loop").join("a", "old", { onStatus });
    await me.setData("new");
    execFileSync("bash", ["-c", ${JSON.stringify(blocker)}, "/ts/blocked-loop/a"]);
    me.check();
    do await new Promise((resolve) => setTimeout(resolve, 20)); while (statuses.at(-1));
    assert(statuses.includes("LockLostError"));
    assert.deepEqual(warnings.map((warning) => warning.includes("the callback failed")), statuses.map(() => true));`);
});

test("losing another lock does not end a membership", async () => {
  await using client = newClient();
  await using me = await client.group("/ts/unrelated").join("a", "1", { strict: true });
  const other = await client.lock("/ts/other");
  runCLI("release", other.path, "--force", "--now");
  await assert.rejects(other.release(), { name: "LockLostError" });
  me.check();
});

test("a membership keeps the process alive only while a block waits for its signal", () => {
  const join = `await new Client().group("/ts/exit").join("a", "1", { waitMs: 0 })`;
  runScript(`(${join}).signal;`);
  const leaveLater = `setTimeout(() => (gc(), setTimeout(me.leave, 100).unref()), 200).unref()`;
  runScript(`await using me = ${join}; ${leaveLater}; await new Promise((resolve) => (me.signal.onabort = resolve));`);
});

test("copying a membership or a participant does not open a block", () => {
  runScript(`const client = new Client();
    const [group, barrier] = [client.group("/ts/copy"), client.doubleBarrier("/ts/copy-barrier", 1)];
    for (const handle of [await group.join("a", "1"), await group.join("b", "1", { strict: true }), await barrier.enter()]) {
      const copy = { ...handle };
      if (Symbol.asyncDispose in copy) throw new Error("the disposer was read");
      (handle.grant ?? handle).signal; // in a block, this would keep the process alive
    }`);
});

test("a strict member that is lost in an outage does not keep the process alive", () => {
  runScript(`import net from "node:net"; import { once } from "node:events";
    const sockets = [];
    const proxy = net.createServer((socket) => {
      const upstream = net.connect(new Client().config.endpoints[0].split(":")[1], "127.0.0.1");
      sockets.push(socket.on("error", () => {}), upstream.on("error", () => {}));
      socket.pipe(upstream).pipe(socket);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const client = new Client({ endpoints: ["127.0.0.1:" + proxy.address().port], onlyEndpoints: true, ttlMs: 3000 });
    const me = await client.group("/ts/outage").join("a", "1", { strict: true });
    proxy.close();
    for (const socket of sockets) socket.destroy();
    while (!me.signal.aborted) await new Promise((resolve) => setTimeout(resolve, 20));
    setTimeout(() => process.exit(1), 5000).unref();`);
});

test("a join times out if an outage starts before its write", () => {
  runScript(`import assert from "node:assert"; import net from "node:net"; import { once } from "node:events";
    import { setTimeout as sleep } from "node:timers/promises";
    const observer = new Client();
    let isPartitioned = false;
    const proxy = net.createServer((socket) => {
      const upstream = net.connect(observer.config.endpoints[0].split(":")[1], "127.0.0.1").on("error", () => {});
      upstream.pipe(socket.on("error", () => {})).on("data", (data) => isPartitioned || upstream.write(data));
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const client = new Client({ endpoints: ["127.0.0.1:" + proxy.address().port], onlyEndpoints: true, timeoutMs: 5000 });
    const freeze = await observer.lock("/ts/unwritten/.gate");
    const joined = client.group("/ts/unwritten").join("a", "1");
    while (!(await observer.explain(freeze.path)).waiters.length) await sleep(20);
    isPartitioned = true; // the grant of the gate still arrives
    await freeze.release();
    await assert.rejects(Promise.race([joined, sleep(25_000)]), { name: "UnavailableError" });
    isPartitioned = false;
    await observer.lock("/ts/unwritten", { waitMs: 20_000 }, () => {});
    process.exit();`);
});

test("connection listeners can fail or be removed", async () => {
  const [warnings, kept, removed] = [[] as string[], [] as ConnectionState[], [] as ConnectionState[]];
  const client = newClient(warnings);
  client.onConnectionState(() => Promise.reject(new Error("the listener failed")));
  client.onConnectionState((state) => kept.push(state));
  {
    using _ = client.onConnectionState((state) => removed.push(state));
    await eventually(() => client.connectionState === "connected");
  }
  await client.close();
  assert.deepEqual(kept, ["connecting", "connected", "closed"]);
  assert.deepEqual(removed, ["connecting", "connected"]);
  assert.equal(warnings.filter((warning) => warning.includes("the listener failed")).length, 3);
});

test("a connection listener keeps neither the process nor its client alive", () => {
  runScript(`globalThis.kept = new Client(); kept.onConnectionState(() => {});
    const ref = ((client) => (client.onConnectionState(() => client), new WeakRef(client)))(new Client());
    await new Promise((resolve) => setTimeout(resolve, 100));
    gc();
    if (ref.deref()) throw new Error("the client was not collected");`);
});

test("a connection listener outlives a dropped client that a member or a grant is using", () => {
  for (const use of [`group("/ts/listener").join("a", "1")`, `lock("/ts/listener-lock")`]) {
    runScript(`import { setTimeout as sleep } from "node:timers/promises";
      const ref = new WeakRef(() => {});
      globalThis.kept = await ((client) => (client.onConnectionState(ref.deref()), client.${use}))(new Client());
      for (let i = 0; i < 3; i++) await sleep(20).then(() => gc());
      if (!ref.deref()) throw new Error("the listener was collected");`);
  }
});

test("the package includes the fencing SQL", () => {
  for (const file of ["postgresql.sql", "mysql.sql"]) {
    const shipped = readFileSync(new URL(import.meta.resolve(`lockstep-client/fence/${file}`)), "utf8");
    assert.equal(shipped, readFileSync(`${root}/client/fence/${file}`, "utf8"));
  }
});

// The SDK is installed in a subdirectory, so that all other tests run without OpenTelemetry.
test("metrics reach the OpenTelemetry SDK", () => {
  const directory = mkdtempSync("metrics-");
  mkdirSync(`${directory}/node_modules`);
  symlinkSync(`${root}/client/typescript/node_modules/@opentelemetry`, `${directory}/node_modules/@opentelemetry`);
  copyFileSync(`${root}/client/typescript/test/metrics.mjs`, `${directory}/metrics.mjs`);
  assert.match(runNode(`${directory}/metrics.mjs`), /pass [1-9]/);
});
