// Tests the metrics against the OpenTelemetry SDK. coordination.ts runs it in a directory that has the SDK.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { metrics } from "@opentelemetry/api";
import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
import { Client, LockLostError } from "lockstep-client";

class TestReader extends MetricReader {
  async onForceFlush() {}
  async onShutdown() {}
}

const logger = { debug() {}, info() {}, warn() {} };
let reader;

function installProvider() {
  reader = new TestReader();
  metrics.disable();
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
}

async function collect(name) {
  const { resourceMetrics, errors } = await reader.collect();
  assert.deepEqual(errors, []);
  const all = resourceMetrics.scopeMetrics.find(({ scope }) => scope.name === "lockstep-client")?.metrics;
  return all?.find(({ descriptor }) => descriptor.name === `lockstep.client.${name}`);
}

/** Returns the count for each combination of these attributes. */
async function countBy(name, ...keys) {
  const label = (attributes) => keys.map((key) => attributes[`lockstep.${key}`]).join(" ");
  const points = (await collect(name))?.dataPoints ?? [];
  return Object.fromEntries(points.map(({ attributes, value }) => [label(attributes), value.count ?? value]));
}

beforeEach(installProvider);

test("lock calls record their waits, holds and failures", async () => {
  await using client = new Client({ logger });
  await client.lock(["/orders/1", "/also/1"], async (within) => {
    await client.lock("/orders/1", { within, reentrant: true }, () => {});
    assert.equal(await client.tryLock("/orders/1"), null);
    await assert.rejects(client.lock("/orders/1", { waitMs: 100 }));
    await assert.rejects(client.lock("/orders/1", { signal: AbortSignal.timeout(10) }));
    await assert.rejects(client.lock("/orders/1", { signal: AbortSignal.abort() }));
    await assert.rejects(client.lock("/orders/1", { within }));
    await assert.rejects(client.lock("/bad//path"));
  });
  assert.deepEqual(await countBy("wait.duration", "namespace", "outcome"), {
    "/orders acquired": 1,
    "/orders failed": 5,
    "other failed": 1,
  });
  assert.deepEqual(await countBy("acquire.failures", "namespace", "reason"), {
    "/orders held": 1,
    "/orders timed_out": 2,
    "/orders canceled": 1,
    "/orders deadlock": 1,
    "other other": 1,
  });
  const { descriptor, dataPoints } = await collect("hold.duration");
  const { count, sum, buckets } = dataPoints[0].value;
  assert.deepEqual([descriptor.unit, count, buckets.boundaries.length, buckets.boundaries.at(-1)], ["s", 1, 18, 3600]);
  assert(0.1 < sum && sum < 60);
});

test("a path that the server has not validated is not a namespace", async () => {
  await using client = new Client({ logger });
  const invalid = ["", "user-1", "/", "//a", "/a/", "/a/..", "/a\n", `/${"é".repeat(256)}`, "/a".repeat(33)];
  for (const path of [...invalid, "/valid/.é"]) await assert.rejects(client.lock(path, { signal: AbortSignal.abort() }));
  assert.deepEqual(await countBy("acquire.failures", "namespace"), { other: invalid.length, "/valid": 1 });
});

test("a forced release counts as a loss, and a close does not", async () => {
  await using client = new Client({ logger });
  const awaitRevocation = async ({ path, signal }) => {
    const aborted = once(signal, "abort");
    execFileSync("lockstep", ["release", path, "--force", "--now"], { stdio: "pipe" });
    await aborted;
  };
  await assert.rejects(client.lock("/revoked/1", awaitRevocation), LockLostError);
  await assert.rejects(client.lock("/closed/1", () => client.close()), LockLostError);
  assert.deepEqual(await countBy("losses", "namespace"), { "/revoked": 1 });
});

test("freezes and barriers count as lock calls, and leases and memberships do not", async () => {
  await using client = new Client({ logger });
  await client.adopt((await client.acquireLease("/lease/1", { ttlMs: 10_000 })).secret, () => {});
  for (const strict of [false, true]) await (await client.group("/members").join("a", "1", { strict })).leave();
  await client.group("/freeze").freeze(() => {});
  await (await client.doubleBarrier("/barrier", 1).enter()).leave();
  assert.deepEqual(await countBy("wait.duration", "namespace"), { "/freeze": 1, "/barrier": 1 });
  assert.deepEqual(await countBy("hold.duration", "namespace"), { "/freeze": 1, "/barrier": 1 });
});

test("a client reports at most 50 namespaces", async () => {
  await using client = new Client({ logger });
  for (let i = 0; i < 53; i++) await client.lock(`/namespace${i % 52}`, () => {});
  const counts = await countBy("hold.duration", "namespace");
  assert.deepEqual([Object.keys(counts).length, counts["/namespace0"], counts.other], [51, 2, 2]);
});

test("a provider that throws does not affect locks", { timeout: 30_000 }, async () => {
  const fail = () => assert.fail("the provider failed");
  const newInstrument = () => ({ record: fail, add: fail, addCallback() {} });
  const meter = { createHistogram: newInstrument, createCounter: newInstrument, createObservableUpDownCounter: newInstrument };
  for (const getMeter of [fail, () => meter]) {
    metrics.disable();
    metrics.setGlobalMeterProvider({ getMeter });
    await using client = new Client({ logger });
    assert.equal(await client.lock("/failing/1", () => client.tryLock("/failing/1")), null);
    const grant = await client.lock("/failing/1", { waitMs: 0 });
    execFileSync("lockstep", ["release", grant.path, "--force", "--now"], { stdio: "pipe" });
    await assert.rejects(grant.release(), LockLostError);
  }
});

test("open clients are counted by state, even if the provider is set later", async () => {
  metrics.disable();
  const [working, rejected] = [new Client({ logger }), new Client({ logger, cluster: "another" })];
  await working.getValue("/a");
  installProvider();
  await assert.rejects(rejected.getValue("/a"));
  while (!(await countBy("connection.state", "state")).disconnected) await sleep(20);
  assert.deepEqual(await countBy("connection.state", "state"), { connecting: 0, connected: 1, disconnected: 1 });
  await Promise.all([working.close(), rejected.close()]);
  assert.deepEqual(await countBy("connection.state", "state"), { connecting: 0, connected: 0, disconnected: 0 });
});
