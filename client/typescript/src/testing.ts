// A real cluster of one node, for the tests of programs that take locks. It needs `lockstepd` and `lockstep` in PATH.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, client, ConfigError, RejectedError, UnavailableError } from "lockstep-client";
import { now } from "./clock.js";

const START_WITHIN_MS = 60_000;

/** Until it stops, `lock`, new clients without options and child processes use this cluster. */
export interface Cluster extends AsyncDisposable {
  /** Its directory, for `new Client({ data })`. */
  readonly data: string;
  /** Ends the grants of a lock at once, as an operator can. When it settles, the holders in this thread know of their loss. */
  takeAway(path: string): Promise<void>;
  stop(): Promise<void>;
}

/** Replaces the variables of Lockstep, and returns the old ones. The default client then looks for its cluster again. */
async function use(variables: NodeJS.ProcessEnv): Promise<NodeJS.ProcessEnv> {
  const old = Object.fromEntries(Object.entries(process.env).filter(([name]) => name.startsWith("LOCKSTEP_")));
  for (const name in old) delete process.env[name];
  Object.assign(process.env, variables);
  await client.reset();
  return old;
}

export async function startCluster(): Promise<Cluster> {
  const folder = mkdtempSync(join(tmpdir(), "lockstep-"));
  const data = join(folder, "data");
  const before = await use({ LOCKSTEP_DATA: data });
  const env = { ...process.env };
  const node = spawn("lockstepd", ["dev", "--nodes=1", "--http-port=0"], { env });
  let log = "";
  for (const output of [node.stdout, node.stderr]) output.on("data", (text) => (log = (log + text).slice(-4096)));
  const ended = once(node, "close").catch(() => {});
  const kill = () => node.kill();
  process.on("exit", kill);
  const command = (...args: string[]) => promisify(execFile)("lockstep", args, { env });

  async function stop() {
    await use(before);
    process.off("exit", kill);
    kill();
    await ended;
    rmSync(folder, { recursive: true, force: true });
  }

  async function takeAway(path: string) {
    const observer = new Client({ data });
    const { holders } = await observer.explain(path).finally(() => observer.close());
    if (!holders.length) throw new RejectedError(`nobody holds ${path}`, "no_grant");
    for (const { token } of holders) {
      await command("release", path, "--force", "--now", `--token=${token}`, "--reason=a test");
      for (const end = now() + 10_000; Client.holds(path, token) && now() < end; ) await sleep(5);
    }
  }

  for (const end = now() + START_WITHIN_MS; ; await sleep(50)) {
    const failure = await command("locks", "--timeout=1s").then(
      () => undefined,
      (error) => error,
    );
    if (!failure) return { data, takeAway, stop, [Symbol.asyncDispose]: stop };
    const missing = !node.pid || failure.code === "ENOENT";
    const portConflict = log.includes("in use by another process"); // a concurrent test chose the same free port
    if (!missing && !portConflict && node.exitCode === null && now() < end) continue;
    await stop();
    if (portConflict) return startCluster();
    if (missing) throw new ConfigError("lockstepd and lockstep must be in PATH: install Lockstep, or add the folder bin of its checkout");
    throw new UnavailableError(`lockstepd has not started: ${log}`);
  }
}
