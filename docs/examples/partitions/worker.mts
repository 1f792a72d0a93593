// Splits 16 partitions among the live workers. Usage: node worker.mts NAME TTL_SECONDS

import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Grant } from "lockstep-client";

const PARTITION_COUNT = 16;

async function processPartition(partition: number, grant: Grant, signal: AbortSignal): Promise<void> {
  console.log(`started partition ${partition} with token ${grant.token}`);
  try {
    while (!signal.aborted) {
      grant.check();
      await sleep(1000); // Do one step here, and fence its writes with grant.token and grant.floor.
    }
  } finally {
    console.log(`stopped partition ${partition}`);
  }
}

async function runPartition(client: Client, partition: number, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      await client.lock(`/app/partitions/${partition}`, { signal }, (grant) => processPartition(partition, grant, signal));
    } catch (error) {
      if (signal.aborted) return;
      console.error(`retrying partition ${partition}: ${error}`);
      await sleep(1000);
    }
  }
}

async function main(client: Client, name: string): Promise<void> {
  const group = client.group("/app/workers");
  await using me = await group.join(name, "ready");
  const shutdown = new AbortController();
  process.once("SIGTERM", () => shutdown.abort());

  const running = new Map<number, AbortController>();
  const tasks = new Set<Promise<unknown>>(); // includes those that are still stopping
  try {
    for await (const { members } of group.watch({ signal: AbortSignal.any([shutdown.signal, me.signal]) })) {
      for (let partition = 0; partition < PARTITION_COUNT; partition++) {
        const isAssigned = members.length > 0 && members[partition % members.length]?.name === name;
        if (isAssigned && !running.has(partition)) {
          const controller = new AbortController();
          running.set(partition, controller);
          const task: Promise<unknown> = runPartition(client, partition, controller.signal).finally(() => tasks.delete(task));
          tasks.add(task);
        } else if (!isAssigned) {
          running.get(partition)?.abort();
          running.delete(partition);
        }
      }
    }
  } catch (error) {
    if (!shutdown.signal.aborted) throw error;
  } finally {
    for (const controller of running.values()) controller.abort();
    await Promise.all(tasks);
  }
}

const [name, ttlSeconds] = process.argv.slice(2);
if (!name || !ttlSeconds) throw new Error("usage: node worker.mts NAME TTL_SECONDS");
await using client = new Client({ ttlMs: Number(ttlSeconds) * 1000 });
await main(client, name);
