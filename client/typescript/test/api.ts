// Tests against the cluster in LOCKSTEP_DATA, which e2e/clients_test.go starts.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, lock, LockLostError, lossIn, NotAcquiredError, RefusedError, UnavailableError } from "lockstep-client";

const command = (...args: string[]) => execFileSync("lockstep", args, { encoding: "utf8", stdio: "pipe" });

async function free(path: string) {
  try {
    await using _ = await lock(path, { waitMs: 0 });
    return true;
  } catch (error) {
    assert(error instanceof NotAcquiredError);
    return false;
  }
}

test("an exclusive lock has one holder", async () => {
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

test("shared and counting locks have several", async () => {
  await using _a = await lock("/node/shared", { shared: true });
  await using _b = await lock("/node/shared", { shared: true, waitMs: 0 });
  assert(!(await free("/node/shared")));
  await using _c = await lock("/node/pool", { permits: 2, of: 3 });
  await using _d = await lock("/node/pool", { of: 3, waitMs: 0 });
  await assert.rejects(lock("/node/pool", { of: 3, waitMs: 0 }), NotAcquiredError);
});

test("a grant has several locks", async () => {
  await using grant = await lock(["/node/b", "/node/a"]);
  assert.deepEqual([grant.path, ...grant.fences.keys()], ["/node/b", "/node/b", "/node/a"]);
  assert(!(await free("/node/a")));
});

test("more requests wait than connect at once", async () => {
  async function work() {
    await using grant = await lock("/node/many");
    return grant.token;
  }
  assert.equal(new Set(await Promise.all(Array.from({ length: 40 }, work))).size, 40);
});

test("bad requests have typed errors", async () => {
  await assert.rejects(lock("/node/bad", { ttlMs: 30 }), RangeError);
  await assert.rejects(lock("/node/bad", { permits: 2 }), RangeError);
  await assert.rejects(lock("no/path"), RefusedError);
  await assert.rejects(new Client({ endpoints: ["127.0.0.1:1"], timeoutMs: 100 }).lock("/node/bad"), UnavailableError);
});

test("a suspended machine loses its lock", async (t) => {
  const grant = await lock("/node/suspended");
  const later = Date.now() + 60_000;
  t.mock.method(Date, "now", () => later);
  assert.throws(grant.check, LockLostError);
  t.mock.restoreAll();
  assert.throws(grant.check, LockLostError);
  await assert.rejects(grant.release(), LockLostError);
  assert(await free(grant.path));
});

test("a long wait is followed by an extension", async (t) => {
  const first = await lock("/node/long", { ttlMs: 600_000 });
  const waiting = lock(first.path);
  while (!command("waiters", "/node").includes(first.path)) await sleep(50);
  const later = Date.now() + 60_000;
  t.mock.method(Date, "now", () => later);
  await first.release();
  await (await waiting).release();
});

test("the release notices a loss", async () => {
  const grant = await lock("/node/taken");
  command("release", grant.path, "--force", "--now");
  await assert.rejects(grant.release(), LockLostError);
});

test("a loss aborts the work", async () => {
  async function work() {
    await using grant = await lock("/node/lost", { ttlMs: 4000 });
    command("release", grant.path, "--force", "--now");
    await sleep(1e6, undefined, { signal: grant.signal });
  }
  await assert.rejects(work, (error) => lossIn(error)?.reason === "lease_ended");
});

test("a signal withdraws the request", async () => {
  const [grant, stop] = [await lock("/node/queue"), new AbortController()];
  const waiting = lock(grant.path, { signal: stop.signal });
  while (!command("waiters", "/node").includes(grant.path)) await sleep(50);
  stop.abort();
  await assert.rejects(waiting, (error) => error === stop.signal.reason);
  await grant.release();
  assert(await free(grant.path));
  assert.equal(process.listenerCount("SIGINT"), 0);
});

test("the last good addresses outlive the DNS", async (t) => {
  const { Name } = await import(new URL("node_modules/lockstep-client/dist/names.js", import.meta.url).href);
  const [name, good] = [new Name("n1.test:7411"), [{ address: "10.0.0.1", family: 4 }]];
  let answer = (): Promise<unknown> => Promise.resolve(good);
  t.mock.method(dns.promises, "lookup", () => answer());
  name.prefetch();
  await sleep(1);
  for (answer of [() => Promise.reject(new Error("no DNS")), () => new Promise(() => {})]) {
    const found = await new Promise((resolve) => name.lookup("n1.test", { all: true }, (_: unknown, all: unknown) => resolve(all)));
    assert.deepEqual(found, good);
  }
});
