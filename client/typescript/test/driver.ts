// The processes of e2e/clients_*_test.go. client/python/tests/driver.py does the same.

import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, ConfigError, lock, LockstepError, lossIn } from "lockstep-client";

async function line() {
  await once(process.stdin, "data");
  process.stdin.destroy();
}

const roles: Record<string, (...args: string[]) => Promise<void>> = {
  /** Adds 50 to a counter. */
  async count(folder) {
    console.log("ready");
    await line();
    for (let added = 0; added < 50; ) {
      try {
        await using grant = await lock("/counter", { ttlMs: 6000, marginMs: 2000 });
        const begin = process.hrtime.bigint();
        grant.check();
        const value = Number(readFileSync(`${folder}/counter`, "utf8"));
        await sleep(2);
        while (existsSync(`${folder}/pause-${value}`)) await sleep(10);
        const end = process.hrtime.bigint();
        grant.check();
        writeFileSync(`${folder}/counter`, String(value + 1).padStart(4, "0"), { flag: "r+" });
        added++;
        console.log(`held ${grant.token} ${grant.floor} ${begin} ${end}`);
      } catch (error) {
        if (!lossIn(error)) throw error;
      }
    }
  },

  /** Holds a lock until a line arrives. */
  async hold(path, ttl) {
    {
      await using grant = await lock(path, { ttlMs: Number(ttl) * 1000, marginMs: Number(ttl) * 250, value: "mine" });
      grant.signal.onabort = () => console.log(`lost ${grant.signal.reason.reason} ${Date.now()} ${Math.floor(grant.remainingMs())}`);
      console.log(`holds ${grant.token}`);
      await line();
    }
    console.log("released");
  },

  /** Waits for a lock as long as a node serves the request. */
  async wait(path, timeout) {
    await using _ = await new Client({ timeoutMs: Number(timeout) * 1000 }).lock(path);
  },

  /** Prints the configuration of each case. */
  async find(cases) {
    for (const { env, dir, options } of JSON.parse(readFileSync(cases, "utf8"))) {
      Object.assign(process.env, env);
      process.chdir(dir);
      try {
        console.log(JSON.stringify(new Client(options).config));
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        console.log(JSON.stringify({ error: error.message }));
      }
    }
  },
};

try {
  await roles[process.argv[2]](...process.argv.slice(3));
} catch (error) {
  if (!(error instanceof LockstepError)) throw error;
  console.log(`failed ${error.name} ${error.message}`);
  process.exitCode = 1;
}
