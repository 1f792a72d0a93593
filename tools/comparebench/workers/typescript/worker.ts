// The benchmark worker for the TypeScript client, node-zookeeper-client and @nats-io/kv. The protocol is
// described in ../../worker.go.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

export interface LockClient {
  lock(path: string, work: () => Promise<void>): Promise<void>;
  close(): void | Promise<void>;
}

function nowMicros(): number {
  return Number(process.hrtime.bigint() / 1000n);
}

async function runCaller(client: LockClient, path: string, deadline: number, holdMs: number): Promise<number[]> {
  const times: number[] = [];
  do {
    await client.lock(path, async () => {
      times.push(nowMicros());
      if (holdMs > 0) await sleep(holdMs);
      times.push(nowMicros());
    });
  } while (nowMicros() < deadline);
  return times;
}

async function serveLoads(client: LockClient): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [durationMs, holdMs, ...paths] = line.split(" ");
    const deadline = nowMicros() + 1000 * Number(durationMs);
    console.log(JSON.stringify(await Promise.all(paths.map((path) => runCaller(client, path, deadline, Number(holdMs))))));
  }
  await client.close();
}

// The time to the first lock must include only the library that is in use.
async function openClient(): Promise<LockClient> {
  if (process.env.ZOOKEEPER) return new (await import("./zookeeper.js")).ZooKeeperLocks(process.env.ZOOKEEPER);
  if (process.env.NATS) return (await import("./nats.js")).connectNATS(process.env.NATS);
  return (await import("lockstep-client")).client;
}

await serveLoads(await openClient());
