// A single-node cluster for application tests. Requires `lockstepd` and `lockstep` in PATH.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, client, ConfigError, RejectedError, UnavailableError } from "lockstep-client";
import { now } from "./clock.js";

const START_TIMEOUT_MS = 60_000;

/** A test cluster. While it is running, `lock`, new clients without options, and child processes all connect to it. */
export interface Cluster extends AsyncDisposable {
  /** The data directory, for use with `new Client({ data })`. */
  readonly data: string;
  /** Force-releases a lock and waits until holders in this thread have detected the loss. */
  forceRelease(path: string): Promise<void>;
  stop(): Promise<void>;
}

/** Replaces the Lockstep environment variables, resets the default client, and returns the previous values. */
async function swapEnvironment(variables: NodeJS.ProcessEnv): Promise<NodeJS.ProcessEnv> {
  const old = Object.fromEntries(Object.entries(process.env).filter(([name]) => name.startsWith("LOCKSTEP_")));
  for (const name in old) delete process.env[name];
  Object.assign(process.env, variables);
  await client.reset();
  return old;
}

export async function startCluster(): Promise<Cluster> {
  const directory = mkdtempSync(join(tmpdir(), "lockstep-"));
  const data = join(directory, "data");
  const before = await swapEnvironment({ LOCKSTEP_DATA: data });
  const env = { ...process.env };
  const node = spawn("lockstepd", ["dev", "--nodes=1", "--http-port=0"], { env });
  let log = "";
  for (const output of [node.stdout, node.stderr]) output.on("data", (text) => (log = (log + text).slice(-4096)));
  const ended = once(node, "close").catch(() => {});
  const kill = () => node.kill();
  process.on("exit", kill);
  const runCLI = (...args: string[]) => promisify(execFile)("lockstep", args, { env });

  async function stop() {
    await swapEnvironment(before);
    process.off("exit", kill);
    kill();
    await ended;
    rmSync(directory, { recursive: true, force: true });
  }

  async function forceRelease(path: string) {
    const observer = new Client({ data });
    const { holders } = await observer.explain(path).finally(() => observer.close());
    if (!holders.length) throw new RejectedError(`${path} is not held`, "no_grant");
    for (const { token } of holders) {
      await runCLI("release", path, "--force", "--now", `--token=${token}`, "--reason=a test");
      for (const end = now() + 10_000; Client.reliesOnGrant(path, token) && now() < end; ) await sleep(5);
    }
  }

  for (const end = now() + START_TIMEOUT_MS; ; await sleep(50)) {
    const failure = await runCLI("locks", "--timeout=1s").then(
      () => undefined,
      (error) => error,
    );
    if (!failure) return { data, forceRelease, stop, [Symbol.asyncDispose]: stop };
    const missing = !node.pid || failure.code === "ENOENT";
    const portConflict = log.includes("in use by another process"); // a concurrent test chose the same free port
    if (!missing && !portConflict && node.exitCode === null && now() < end) continue;
    await stop();
    if (portConflict) return startCluster();
    if (missing) throw new ConfigError("lockstepd and lockstep must be in PATH: install Lockstep, or add the repository's bin directory");
    throw new UnavailableError(`lockstepd failed to start: ${log}`);
  }
}
