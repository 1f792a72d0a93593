// Makes a call for each line from e2e/clients_puppet_test.go. client/python/tests/puppet.py does the same.

import assert from "node:assert";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Grant } from "lockstep-client";

const { placeOf } = await import(new URL("routes.js", import.meta.url).href);
const log = (message: string) => console.log(`log ${message}`);
const client = new Client({ logger: { debug: log, info: log, warn: log } });
const held: Grant[] = [];
let stopped = false;

const calls: Record<string, (...args: string[]) => Promise<unknown>> = {
  lock: (wait, ...paths) => client.lock(paths, wait === "inf" ? {} : { waitMs: Number(wait) * 1000 }, (grant) => grant.token),
  nested: (outer, wait, inner) => client.lock(outer, () => calls.lock(wait, inner)),
  adopt: (secret) => client.adopt(secret, (grant) => grant.setValue("adopted").then(() => grant.path)),
  set: (path, value) => client.setValue(path, value),
  get: async (path) => (await client.getValue(path)).text,
  holders: async (path) => (await client.explain(path)).holders.length,
  elect: async (path) => held.push(await client.elect(path, "me")),
  resign: () => held.pop()!.release(),
  lease: async (path) => (await client.acquireLease(path, { ttlMs: 60_000 })).secret,
  allow: (path) => client.rateLimiter(path, { limit: 1000, windowMs: 100 }).allow().then(Number),
  once: (path) => client.once(path, "tick", () => {}).then(Number),
  slots: async (...paths) => paths.map((path) => placeOf(path)[1]).join(" "),
  stop: async () => (stopped = true),

  async watch(path) {
    for await (const event of client.watch(path, { recursive: true, confirm: true })) {
      console.log(`watch ${path} ${event.kind} ${event.path} ${event.value.text || event.reason}`);
    }
  },

  async flood(path) {
    async function repeat(call: () => Promise<unknown>) {
      for (; !stopped; await sleep(10)) await call().catch(() => {});
    }
    const rate = client.rateLimiter(`${path}-rate`, { limit: 9, windowMs: 1000 });
    for (let i = 0; i < 8; i++) [() => calls.lock("0", path), () => calls.get(path), () => rate.allow()].forEach(repeat);
  },

  /** Adds to a row until "stop", and keeps a copy in the lock's value. */
  async count(path, psql, ...args) {
    const shell = spawn(psql, [...args, "-qAt"], { stdio: ["pipe", "pipe", "inherit"] });
    const rows = createInterface(shell.stdout)[Symbol.asyncIterator]();
    async function query(sql: string): Promise<bigint> {
      shell.stdin.write(`${sql}\n`);
      return BigInt((await rows.next()).value);
    }
    let added = 0;
    for (; !stopped; await sleep(20)) {
      await using grant = await client.lock(path);
      const n = await query(`SELECT n FROM counters WHERE path = '${path}';`);
      assert.equal(BigInt((await client.getValue(path)).text), n);
      await sleep(2);
      await grant.setValue(String(await query(`SELECT store('${path}', ${grant.token}, ${grant.floor}, ${n + 1n}, 'typescript');`)));
      added++;
    }
    return added;
  },
};

for await (const line of createInterface(process.stdin)) {
  const [number, name, ...args] = line.split(" ");
  calls[name](...args).then(
    (result) => console.log(`${number} ok ${result}`),
    (error) => console.log(`${number} ${error.name.replace(/Error$/, "")} ${error.reason}: ${error.message}`),
  );
}
