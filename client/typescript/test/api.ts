// Tests against the cluster in LOCKSTEP_DATA, which e2e/clients_test.go starts.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Worker } from "node:worker_threads";
import { Client, client, type Grant, lock, lossIn, tryLock } from "lockstep-client";
import { ConfigError, LockLostError, NotAcquiredError, RejectedError, UnavailableError } from "lockstep-client";
import "./coordination.js";
import "./transport.js";

const runCLI = (...args: string[]) => execFileSync("lockstep", args, { encoding: "utf8", stdio: "pipe" });

function runScript(code: string, exitStatus: number | string = 0): string {
  const source = `import assert from "node:assert"; import { Client, client, lock, tryLock } from "lockstep-client"; ${code}`;
  const args = ["--expose-gc", "--input-type=module", "-e", source];
  const ran = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 60_000, killSignal: "SIGKILL" });
  assert.equal(ran.status ?? ran.signal, exitStatus, ran.stderr);
  return ran.stderr;
}

async function eventually(condition: () => unknown, everyMs = 20) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(everyMs)) assert(Date.now() < end);
}

const recordingLogger = (warnings: string[]) => ({ debug() {}, info() {}, warn: (message: string) => warnings.push(message) });

async function isFree(path: string) {
  try {
    await using _ = await lock(path, { waitMs: 0 });
    return true;
  } catch (error) {
    assert(error instanceof NotAcquiredError);
    return false;
  }
}

test("an exclusive lock rejects other owners", async () => {
  const first = await lock("/node/one");
  await assert.rejects(lock(first.path, { waitMs: 0 }), { name: "NotAcquiredError", reason: "held" });
  await assert.rejects(lock(first.path, { waitMs: 50 }), { name: "NotAcquiredError", reason: "timed_out" });
  await first.release();
  await first.release();
  assert.throws(first.check, LockLostError);
  assert.equal(first.remainingMs(), 0);
  await using second = await lock(first.path, { waitMs: 0 });
  assert(first.token <= second.floor && second.floor < second.token);
});

test("a call acquires multiple paths", async () => {
  await using grant = await lock(["/node/b", "/node/a"]);
  assert.deepEqual([grant.path, ...grant.fences.keys()], ["/node/b", "/node/b", "/node/a"]);
  assert(!(await isFree("/node/a")));
});

test("many waiters share few connections", async () => {
  const before = readdirSync("/dev/fd").length;
  await using own = new Client({ logger: recordingLogger([]) });
  const grants = await Promise.all(Array.from({ length: 1000 }, (_, i) => own.lock(`/node/many/${i}`)));
  const tokens = Promise.all(Array.from({ length: 4000 }, (_, i) => own.lock(grants[i % 1000].path, ({ token }) => token)));
  // Each step gets its own deadline, because the total time depends on the machine's load.
  for (const waiters of [1, 2, 3, 4]) {
    for (let i = 99; i < 1000; i += 100) await eventually(async () => (await own.explain(grants[i].path)).waiters.length >= waiters, 100);
  }
  assert(readdirSync("/dev/fd").length - before <= 16);
  await Promise.all(grants.map((grant) => grant.release()));
  assert.equal(new Set(await tokens).size, 4000);
});

test("a callback runs with the lock held", async () => {
  const path = "/node/callback";
  assert.equal(await lock(path, () => sleep(10).then(() => isFree(path))), false);
  await assert.rejects(lock(path, { waitMs: 0 }, () => assert.fail("mine")), /mine/);
  await using _ = await lock(path, { waitMs: 0 });
  assert.equal(await tryLock(path, () => assert.fail()), null);
  await assert.rejects(tryLock("/node/other", () => lock(path, { waitMs: 0 })), NotAcquiredError);
});

test("strict options", async () => {
  const invalid = [[{ ttlMs: 1 }], [{ ifAvailable: true }], [100], [null], [{ waitMs: "5" }], [() => {}, {}], [{}, 1], [function* () {}]];
  for (const args of invalid) await assert.rejects(Reflect.apply(lock, undefined, ["/node/strict", ...args]), TypeError);
  await assert.rejects(lock("/node/strict", { waitMs: NaN }), RangeError);
  assert.throws(() => new Client({ endpoint: "a:1" } as object), TypeError);
});

test("async context only warns", async () => {
  const warnings: string[] = [];
  await using own = new Client({ logger: recordingLogger(warnings) });
  await own.lock("/node/context", async (within) => {
    await own.lock("/node/context/mail", { within }, () => {});
    assert.equal(warnings.length, 0);
    await assert.rejects(own.lock("/node/context/mail", { waitMs: 50, reentrant: true }), { reason: "timed_out" });
  });
  assert.match(warnings.join(), /may wait for itself.*within: grant/);
});

test("abort and release free the child slot synchronously", async () => {
  await using within = await lock("/node/slot");
  const stop = new AbortController();
  const aborted = assert.rejects(lock("/node/slot/a", { within, signal: stop.signal }), { name: "AbortError" });
  stop.abort();
  const first = await lock("/node/slot/a", { within });
  await assert.rejects(lock("/node/slot/b", { within }), { reason: "second_child" });
  const [, second] = await Promise.all([first.release(), lock(first.path, { within }), aborted]);
  assert(second.token > first.token);
  await second.release();
});

test("a block that throws after a loss keeps its lock for the margin", async () => {
  const own = new Client({ ttlMs: 600_000 });
  const grant = await own.lock("/node/unwound");
  const closing = own.close();
  await assert.rejects(async () => {
    await using _ = grant;
    grant.check();
  });
  assert(!(await isFree(grant.path)));
  await assert.rejects(grant.release(), LockLostError);
  await closing;
});

test("a loss keeps the locks of all blocks that it unwinds", async () => {
  await using own = new Client({ ttlMs: 600_000, logger: recordingLogger([]) });
  const grants: Grant[] = [];
  const work = own.lock("/node/unwinds/independent", async (independent) => {
    await using outer = await own.lock("/node/unwinds/outer");
    await using lost = await own.lock("/node/unwinds/lost", { within: outer });
    await using inner = await own.lock("/node/unwinds/inner", { within: lost });
    grants.push(independent, outer, inner, lost);
    runCLI("release", lost.path, "--force", "--now");
    await sleep(1e6, undefined, { signal: lost.signal });
  });
  await assert.rejects(work, (error) => !!lossIn(error));
  const released = await Promise.all(grants.map(({ path }) => isFree(path)));
  await Promise.allSettled(grants.map((grant) => grant.release()));
  assert.deepEqual(released, [false, false, false, true]);
});

test("an independent loss only keeps the lock of a callback that throws it", async () => {
  await using own = new Client({ ttlMs: 600_000, logger: recordingLogger([]) });
  const grants: Grant[] = [];
  const work = own.lock("/node/any/callback", async (callback) => {
    await using disposed = await own.lock("/node/any/disposed");
    grants.push(callback, disposed);
    await Promise.any([own.lock("/node/any/lost", ({ path }) => runCLI("release", path, "--force", "--now"))]);
  });
  await assert.rejects(work, AggregateError);
  const released = await Promise.all(grants.map(({ path }) => isFree(path)));
  await Promise.allSettled(grants.map((grant) => grant.release()));
  assert.deepEqual(released, [false, true]);
});

test("an unrelated loss does not delay a release", async () => {
  await using own = new Client({ ttlMs: 600_000, logger: recordingLogger([]) });
  {
    await using _ = await own.lock("/node/unrelated/kept");
    await assert.rejects(own.lock("/node/unrelated/lost", ({ path }) => runCLI("release", path, "--force", "--now")), LockLostError);
  }
  assert(await isFree("/node/unrelated/kept"));
});

test("await using keeps its lock after a close, unlike a bare grant", async () => {
  const own = new Client();
  const bare = { ...(await own.lock("/node/using/bare", { marginMs: 50 })) };
  await assert.rejects(async () => {
    await using grant = await own.lock("/node/using/block", { marginMs: 50 });
    await own.close();
    await sleep(500);
    assert.deepEqual([await isFree(bare.path), await isFree(grant.path)], [true, false]);
  }, LockLostError);
  assert(await isFree("/node/using/block"));
});

test("close waits for an await using block, unless that block calls it", { timeout: 60_000 }, async () => {
  const own = new Client({ ttlMs: 600_000 });
  const exited: string[] = [];
  const other = assert.rejects(async () => {
    await using grant = await own.lock("/node/closer/other");
    await once(grant.signal, "abort");
    await sleep(200);
    exited.push(grant.path);
    await grant.release();
  });
  const closer = assert.rejects(async () => {
    await using grant = await own.lock("/node/closer/own");
    await eventually(async () => (await own.explain("/node/closer/other")).holders.length);
    await own.close();
    exited.push(grant.path);
    await grant.release();
  });
  await Promise.all([other, closer]);
  assert.deepEqual(exited, ["/node/closer/other", "/node/closer/own"]);
});

test("a bare grant's margin does not release a reentrant callback", async () => {
  const own = new Client();
  const within = await own.lock("/node/reentrant", { marginMs: 50 });
  const work = own.lock(within.path, { within, reentrant: true }, async () => {
    await own.close();
    await sleep(500);
    assert(!(await isFree(within.path)));
  });
  await assert.rejects(work, LockLostError);
  assert(await isFree(within.path));
});

test("a revoked lease is kept until its callback returns", async () => {
  const warnings: string[] = [];
  await using own = new Client({ ttlMs: 12_000, logger: recordingLogger(warnings) });
  const { secret } = await own.acquireLease("/node/revoked/lease", { ttlMs: 600_000 });
  const work = own.adopt(secret, { marginMs: 100 }, async (grant) => {
    assert.throws(() => runCLI("release", grant.path, "--force", "--timeout=1s"), { status: 75 });
    await eventually(() => warnings.some((warning) => warning.includes("still held")));
    assert(!(await isFree(grant.path)));
  });
  await assert.rejects(work, { reason: "revoked" });
  assert(await isFree("/node/revoked/lease"));
});

test("every callback that keeps a lock after a loss is logged", async () => {
  const warnings: string[] = [];
  await using own = new Client({ logger: recordingLogger(warnings) });
  const countWarnings = () => warnings.filter((warning) => warning.includes("still held")).length;
  let started = 0;
  const work = async () => {
    if (++started === 20) runCLI("release", "/node/kept/lost", "--force", "--now", "--recursive", "--yes");
    await eventually(() => countWarnings() === 20);
  };
  const calls = Array.from({ length: 20 }, (_, i) => own.lock([`/node/kept/lost/${i}`, `/node/kept/held/${i}`], { marginMs: 100 }, work));
  await Promise.all(calls.map((call) => assert.rejects(call, LockLostError)));
});

test("a lost grant that was dropped is released, but not before its margin ends", () => {
  runScript(`import { execFileSync } from "node:child_process";
    import { setTimeout as sleep } from "node:timers/promises";
    const path = "/node/dropped/lost";
    let lostAt;
    await (async () => {
      const grant = await lock(path, { marginMs: 4000 });
      grant.signal.addEventListener("abort", () => (lostAt = grant.path && performance.now()));
      assert.throws(() => execFileSync("lockstep", ["release", path, "--force", "--timeout=1s"], { stdio: "pipe" }), { status: 75 });
      assert.throws(() => {
        for (;;) grant.check();
      });
    })();
    while ((await client.explain(path)).holders.length) await sleep(50, gc());
    assert(performance.now() - lostAt > 3900);`);
});

test("errors escape text from other clients", async () => {
  const warnings: string[] = [];
  await using own = new Client({ label: "a\nforged\x1b", logger: recordingLogger(warnings) });
  const grant = await own.lock("/node/escaped");
  await assert.rejects(own.lock(grant.path, { waitMs: 50 }), { message: /by a\\u000aforged\\u001b/ });
  assert.throws(() => runCLI("release", grant.path, "--force", "--timeout=1s", "--reason", "b\nforged"), { status: 75 });
  await eventually(() => grant.signal.aborted);
  await assert.rejects(grant.release(), { message: /\(b\\u000aforged\)/ });
  assert(!warnings.join().includes("\n"));
});

test("a script that reads the signal of a forgotten grant exits", async () => {
  runScript(`const { signal } = await lock("/node/forgotten/signal"); assert(!signal.aborted);`);
  assert(await isFree("/node/forgotten/signal"));
});

test("a nested call names the interrupted sibling that it would have to wait for", async () => {
  await using own = new Client({ logger: recordingLogger([]) });
  await own.lock("/node/items", async (within) => {
    const slow = own.lock("/node/items/1", { within, holdMs: 3000, marginMs: 1400 }, ({ signal }) => sleep(1e6, undefined, { signal }));
    await assert.rejects(slow);
    await assert.rejects(own.lock("/node/items/2", { within }), { reason: "second_child", message: /items\/1 was interrupted .* 1400 ms/ });
  });
});

test("a lease is released although its first lock was broken", async () => {
  await using own = new Client({ ttlMs: 600_000, logger: recordingLogger([]) });
  const { secret } = await own.acquireLease(["/node/partial/a", "/node/partial/b"], { ttlMs: 600_000 });
  await own.adopt(secret, (grant) => runCLI("release", grant.path, "--force", "--now")).catch(() => {});
  assert(await isFree("/node/partial/b"));
});

test("a bare lease keeps its other locks when one is broken", async () => {
  const warnings: string[] = [];
  await using own = new Client({ ttlMs: 12_000, logger: recordingLogger(warnings) });
  const { secret } = await own.acquireLease(["/node/bare-lease/a", "/node/bare-lease/b"], { ttlMs: 600_000 });
  const grant = await own.adopt(secret, { marginMs: 100 });
  runCLI("release", grant.path, "--force", "--now");
  await eventually(async () => warnings.join().includes("still held") || (await isFree("/node/bare-lease/b")));
  assert(!(await isFree("/node/bare-lease/b")));
  await assert.rejects(grant.release(), LockLostError);
  assert(await isFree("/node/bare-lease/b"));
});

test("a block keeps its lock after the loss of a child that has ended", async () => {
  await using own = new Client({ ttlMs: 600_000, logger: recordingLogger([]) });
  const outer = await own.lock("/node/ended/outer");
  await assert.rejects(async () => {
    await using within = outer;
    await own.lock("/node/ended/child", { within }, ({ path }) => runCLI("release", path, "--force", "--now"));
  }, LockLostError);
  const released = await isFree(outer.path);
  await outer.release().catch(() => {});
  assert(!released);
});

test("a reentrant block that a loss unwinds keeps its slot for the margin", async () => {
  await using own = new Client({ logger: recordingLogger([]) });
  await own.lock("/node/reentered", { marginMs: 100 }, async (outer) => {
    const again = { within: outer, reentrant: true };
    const work = (within: Grant) => own.lock("/node/broken", { within }, ({ path }) => runCLI("release", path, "--force", "--now"));
    await assert.rejects(own.lock(outer.path, again, work), LockLostError);
    await assert.rejects(own.lock(outer.path, again, () => {}), { reason: "second_child" });
    await eventually(() => own.lock(outer.path, again, () => true).catch(() => false));
  });
});

test("a reentrant call never gets a shorter margin than it asks for", async () => {
  await using within = await lock("/node/margin", { marginMs: 100 });
  await assert.rejects(tryLock(within.path, { within, reentrant: true, marginMs: 10_000 }, () => {}), { reason: "invalid" });
});

test("tryLock calls for one path are sent concurrently", async () => {
  await using own = new Client();
  await using held = await own.lock("/node/tries");
  let pending = 100;
  for (let i = 0; i < pending; i++) own.tryLock(held.path).then(() => pending--, () => pending--);
  // The session sends requests in order, so these follow all tries that are not held back.
  for (let i = 0; i < 5; i++) await own.lock("/node/pace", () => {});
  assert(pending < 50);
});

test("shared requests behind an exclusive one do not wait for each other", async () => {
  await using own = new Client();
  const writer = own.lock("/node/readers");
  const readers = Array.from({ length: 90 }, () => own.lock("/node/readers", { shared: true }, () => {}));
  const grant = await writer;
  await own.lock("/node/pace", () => {}); // the session sends this after all requests that are not held back
  const { waiters } = await own.explain(grant.path);
  await Promise.all([grant.release(), ...readers]);
  assert(waiters.length > 45);
});

test("errors and warnings name the holder", async () => {
  const warnings: string[] = [];
  await using own = new Client({ label: "importer", logger: recordingLogger(warnings) });
  await using grant = await own.lock("/node/named");
  await assert.rejects(own.lock(`${grant.path}/below`, { waitMs: 11_000 }), /by importer, which is this process/);
  assert.match(warnings.join(), /still waiting .* held for .* by importer/);
});

test("a hold limit can be extended, and expires", async () => {
  const first = await lock("/node/hold", { holdMs: 1500 });
  await first.extend(3000);
  assert(first.remainingMs() > 1500);
  const second = lock(first.path, { holdMs: 2000 }, ({ signal }) => {
    assert(first.signal.aborted && !first.remainingMs());
    return once(signal, "abort");
  });
  await assert.rejects(second, { reason: "hold_expired" });
});

test("a hold limit that passes between two clock reads is reported as expired", () => {
  runScript(`import os from "node:os";
    import { syncBuiltinESMExports } from "node:module";
    const { uptime } = os;
    let readsBeforeJump = Infinity;
    os.uptime = () => uptime() + (readsBeforeJump-- > 0 ? 0 : 120);
    syncBuiltinESMExports();
    for (const reads of [0, 1, 2, 3]) {
      const grant = await lock("/node/clock-reads/" + reads, { holdMs: 60_000 });
      readsBeforeJump = reads;
      while (!grant.signal.aborted) grant.remainingMs();
      readsBeforeJump = Infinity;
      assert.equal(grant.signal.reason.reason, "hold_expired");
      await grant.release().catch(() => {});
    }`);
});

test("released grants and their signals are collected", () => {
  runScript(`const shutdown = new AbortController();
    async function request() {
      const signal = AbortSignal.any([shutdown.signal]);
      const grant = await lock("/node/collected", { signal });
      await grant.release();
      return [new WeakRef(grant), new WeakRef(signal)];
    }
    const refs = await request();
    for (let tries = 0; refs.some((ref) => ref.deref()); tries++) {
      assert(tries < 20, "still reachable");
      await request();
      gc();
    }`);
});

test("locks and leases overtake a backlog of reads", async () => {
  await using own = new Client();
  let pending = 5000;
  for (let i = 0; i < pending; i++) own.getValue("/node/backlog").then(() => pending--, () => pending--);
  const grant = await own.lock("/node/backlog", { holdMs: 600_000 });
  await grant.extend(600_000);
  await grant.release();
  await own.acquireLease(grant.path, { ttlMs: 4000, waitMs: Infinity });
  assert(pending > 100);
});

test("a process can exit after a close, and leaves a hung callback's lock to expire", async () => {
  runScript(`process.once("SIGTERM", () => client.close());
    await lock("/node/sigterm/bare", { marginMs: 100 });
    void lock("/node/sigterm/hung", { marginMs: 100 }, () => new Promise(() => process.kill(process.pid)));`);
  assert.deepEqual([await isFree("/node/sigterm/bare"), await isFree("/node/sigterm/hung")], [true, false]);
});

test("a clean exit releases locks, but process.exit leaves them to expire", async () => {
  runScript(`globalThis.grant = await lock("/node/finished");`);
  runScript(`await lock("/node/interrupted", () => process.exit());`);
  assert.deepEqual([await isFree("/node/finished"), await isFree("/node/interrupted")], [true, false]);
});

test("a clean exit releases locks after the application's exit listeners", async () => {
  runScript(`
    import { execFileSync } from "node:child_process";
    const grant = await lock("/node/exit-listener");
    process.on("exit", () => assert.match(execFileSync("lockstep", ["locks", grant.path], { encoding: "utf8" }), /exclusive/));`);
  assert(await isFree("/node/exit-listener"));
});

// Bun emits "beforeExit" again whenever a listener has scheduled an immediate, even an unreferenced one.
test("the exit hook schedules no immediate", () => {
  runScript(`import { createHook } from "node:async_hooks";
    await lock("/node/immediate", () => {});
    const hook = createHook({ init: (_, type) => assert.notEqual(type, "Immediate") }).enable();
    process.emit("beforeExit", 0);
    hook.disable();`);
});

test("scripts exit under Bun", { skip: !!spawnSync("bun", ["--version"]).error && "needs bun" }, async () => {
  execFileSync("bun", ["-e", `import { lock } from "lockstep-client"; await lock("/node/bun");`], { timeout: 60_000 });
  assert(await isFree("/node/bun"));
});

test("CommonJS shares the default client, and worker threads can lock", async () => {
  assert.equal(createRequire(import.meta.url)("lockstep-client").client, client);
  const code = `require("lockstep-client").lock("/node/thread", (grant) => grant.setValue("was here"))`;
  assert.deepEqual(await once(new Worker(code, { eval: true }), "exit"), [0]);
  assert.equal((await client.getValue("/node/thread")).text, "was here");
});

test("election", async () => {
  const [path, leaders] = ["/node/election", client.observe("/node/election")];
  assert.equal((await leaders.next()).value, null);
  const token = await client.elect(path, "a", async (term) => {
    assert.deepEqual(await client.leader(path), { name: "a", token: term.token });
    await term.setValue("b");
    return term.token;
  });
  for (const leader of [{ name: "a", token }, { name: "b", token }, null]) assert.deepEqual((await leaders.next()).value, leader);
  assert.deepEqual((await Promise.all([leaders.next(), sleep(50).then(() => leaders.return())]))[0].done, true);
});

test("values", async () => {
  const path = "/node/values";
  const version = await client.setValue(`${path}/a`, Uint8Array.of(255), { ifVersion: 0n });
  await assert.rejects(client.setValue(`${path}/a`, "b", { ifVersion: 0n }), { name: "ValueChangedError" });
  assert.deepEqual(await client.getValue(`${path}/a`), { data: Uint8Array.of(255), text: "\ufffd", version, token: 0n });
  assert.equal((await client.getValue(path)).version, 0n);
  const grant = await lock(path);
  await assert.rejects(client.setValue(path, "b"), NotAcquiredError);
  assert.equal((await client.explain(path)).holders[0].token, grant.token);
  await grant.setValue("c");
  await grant.release();
  await assert.rejects(grant.setValue("d"), LockLostError);
  assert.equal((await client.getValue(path)).text, "c");
});

test("watch", async () => {
  const [grant, stop, kinds] = [await lock("/node/watch/a"), new AbortController(), [] as string[]];
  async function read() {
    for await (const { kind } of client.watch("/node/watch", { recursive: true, signal: stop.signal })) {
      kinds.push(kind);
      if (kind === "current") await grant.release();
      if (kind === "grant_ended") setTimeout(() => stop.abort(), 100);
    }
  }
  await assert.rejects(read, { name: "AbortError" });
  assert.deepEqual(kinds, ["reset", "listed", "current", "grant_ended"]);
  await assert.rejects(client.watch("no/path").next(), RejectedError);
  assert.throws(() => client.watch("/node/\ud83d"), TypeError);
});

test("an abort stops a suspended watch", async () => {
  await using own = new Client();
  const stop = new AbortController();
  await Promise.all(Array.from({ length: 1024 }, (_, i) => own.observe(`/node/aborted/${i}`, { signal: stop.signal }).next()));
  stop.abort();
  await own.observe("/node/aborted").next();
});

test("lease", async () => {
  const own = new Client();
  const lease = await own.acquireLease("/node/lease", { ttlMs: 4000 });
  await own.close();
  assert(!inspect(lease).includes(lease.secret));
  await assert.rejects(client.acquireLease(lease.path, { ttlMs: 4000 }), NotAcquiredError);
  runScript(`const own = new Client({ ttlMs: 3000 }); await own.adopt("${lease.secret}", async (grant) => {
    await assert.rejects(own.lock(grant.path + "/a", { within: grant }), /would wait for itself/);
    assert.equal(grant.token, ${lease.token}n);
    return new Promise((resolve) => setTimeout(resolve, 4500));
  });`);
  assert(await isFree(lease.path));
  await assert.rejects(client.adopt(lease.secret), LockLostError);
});

test("certificates as text", async () => {
  const [ca, cert, key] = [client.config.ca, client.config.cert, client.config.key].map((file) => readFileSync(file, "utf8"));
  await using own = new Client({ ca: Buffer.from(ca), cert, key: key.replaceAll("\n", "\\n") });
  await own.lock("/node/text", () => assert(!inspect(own.config).includes(key.slice(35, 55))));
  for (const invalid of [key.slice(0, -40), key.replaceAll("\n", " "), key.replace(/.*\n/, ""), btoa(key)]) {
    const hidesSecret = (error: unknown) => error instanceof ConfigError && !inspect(error).includes(invalid.slice(35, 55));
    await assert.rejects(new Client({ ca, cert: invalid, key: invalid }).lock("/node/text"), hidesSecret);
  }
});

test("the cluster fixture is isolated", async () => {
  await using _ = await lock("/node/fixture");
  runScript(`import { startCluster } from "lockstep-client/testing";
    const cluster = await startCluster();
    const { signal, path } = await lock("/node/fixture", { waitMs: 0 });
    await cluster.forceRelease(path);
    assert(signal.aborted);
    await cluster.stop();
    assert(!(await tryLock(path)));`);
});

test("the fixture starts again after a port conflict", (t) => {
  const bin = mkdtempSync(`${os.tmpdir()}/lockstep-`);
  t.after(() => rmSync(bin, { recursive: true }));
  writeFileSync(`${bin}/lockstepd`, '#!/bin/sh\nrm "$0"; echo "in use by another process"; exec sleep 60', { mode: 0o755 });
  runScript(`import { startCluster } from "lockstep-client/testing";
    process.env.PATH = "${bin}:" + process.env.PATH;
    await (await startCluster()).stop();`);
});

test("bad requests have typed errors", async () => {
  await assert.rejects(lock("/node/bad", { holdMs: 30 }), RangeError);
  await assert.rejects(lock("/node/bad", { permits: 2 }), RangeError);
  await assert.rejects(lock("no/path"), RejectedError);
  await assert.rejects(new Client({ endpoints: ["127.0.0.1:1"], timeoutMs: 100 }).lock("/node/bad"), UnavailableError);
});

test("suspended machine", async (t) => {
  const grant = await lock("/node/suspended");
  const later = os.uptime() + 60;
  t.mock.method(os, "uptime", () => later);
  assert.throws(grant.check, LockLostError);
  assert.equal(grant.remainingMs(), 0);
  t.mock.restoreAll();
  assert.equal(grant.remainingMs(), 0);
  assert.throws(grant.check, LockLostError);
  await assert.rejects(grant.release(), LockLostError);
  assert(await isFree(grant.path));
});

test("the release notices a loss", async () => {
  const grant = await lock("/node/taken");
  runCLI("release", grant.path, "--force", "--now");
  await assert.rejects(grant.release(), LockLostError);
});

test("a loss aborts the work", async () => {
  async function work() {
    await using grant = await lock("/node/lost");
    runCLI("release", grant.path, "--force", "--now");
    await sleep(1e6, undefined, { signal: grant.signal });
  }
  await assert.rejects(work, (error) => lossIn(error)?.reason === "broken");
});

test("a signal withdraws the request", async () => {
  const [grant, stop] = [await lock("/node/queue"), new AbortController()];
  const waiting = lock(grant.path, { signal: stop.signal });
  while (!runCLI("waiters", "/node").includes(grant.path)) await sleep(50);
  stop.abort();
  await assert.rejects(waiting, (error) => error === stop.signal.reason);
  await grant.release();
  assert(await isFree(grant.path));
  assert.equal(process.listenerCount("SIGINT"), 0);
});

test("once", async () => {
  const path = "/typescript/once";
  function* generator() {}
  await assert.rejects(client.once(path, "a", generator), TypeError);
  await assert.rejects(client.once(path, new Date(NaN), () => {}), RangeError);
  await assert.rejects(client.once(path, Date.now() as never, () => {}), TypeError);
  await assert.rejects(client.once(path, { cron: "@daily", timezone: "CET" } as never, () => {}), TypeError);
  assert.equal(await client.once(path, "a", () => false), true);
  await assert.rejects(client.once(path, "b", () => Promise.reject()));
  await assert.rejects(client.once(path, "c", () => generator()), TypeError);
  runScript(`await new Client({ ttlMs: 3000 }).once("${path}", "d", () => process.kill(process.pid, "SIGKILL"))`, "SIGKILL");
  await assert.rejects(client.once(path, "d", () => {}), { name: "RunRejectedError", reason: "unfinished" });
  const runs = await client.listRuns(path);
  assert.deepEqual(runs.map(({ state }) => state), ["succeeded", "failed", "failed", "unfinished"]);
  assert(runs[0].host && Math.abs(Date.now() - runs[0].start.getTime()) < 600_000);
});

test("once under a lost lock", async () => {
  const [path, outer] = ["/typescript/interrupted", await lock("/typescript/enclosing")];
  const stopEarly = async () => {
    runCLI("release", outer.path, "--force", "--now");
    await eventually(() => outer.signal.aborted);
  };
  await assert.rejects(client.once(path, "a", { within: outer }, stopEarly), LockLostError);
  await assert.rejects(outer.release(), LockLostError);
  assert.match((await client.getRun(path, "a"))!.state, /running|unfinished/);
});

test("listRuns reads all pages", async () => {
  const paths = Array.from({ length: 1001 }, (_, i) => `/typescript/pages/${1000 + i}`);
  for (let i = 0; i < paths.length; i += 50) await Promise.all(paths.slice(i, i + 50).map((path) => client.once(path, "a", () => {})));
  assert.deepEqual((await client.listRuns("/typescript/pages")).map(({ path }) => path), paths);
});

test("a rate limiter accepts any string key", async () => {
  const limiter = client.rateLimiter("/typescript/keys", { rate: 1, periodMs: 3_600_000 });
  for (const { allow } of ["", "\0", "\ud800", "\ud801", "x".repeat(50_000)].map(limiter.forKey)) {
    assert.deepEqual([await allow(), await allow()], [true, false]);
  }
  assert.throws(() => limiter.forKey(undefined as never), TypeError);
  assert.throws(() => client.rateLimiter("/typescript/keys", { rate: 2 } as never), TypeError);
  await assert.rejects(new Client().takeAll([limiter.cost(1)]), TypeError);
});

test("rate with many waiters", async () => {
  const [limiter, startedAt] = [client.rateLimiter("/typescript/waiters", { rate: 100, periodMs: 500 }), performance.now()];
  await Promise.all([limiter.wait(100), ...Array.from({ length: 200 }, () => limiter.wait())]);
  assert(performance.now() - startedAt > 950);
});
