// Test harness that runs real clusters and a headless browser.
import assert from "node:assert/strict";
import { execFile, execSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const bin = process.env.LOCKSTEP_E2E_BIN;
const patience = 60_000;

/** views returns the URL fragment for each view, including the detail view for path. */
export const views = (path) => [
  "",
  "locks",
  `lock?path=${encodeURIComponent(path)}`,
  "graph",
  "deadlocks",
  "jobs",
  "limiters",
  "sessions",
  "events",
  "cluster",
];

/** eventually polls the condition and returns its first truthy result. */
export async function eventually(condition, what = () => condition) {
  const deadline = performance.now() + patience;
  while (performance.now() < deadline) {
    const result = await condition();
    if (result) {
      return result;
    }
    await sleep(50);
  }
  assert.fail(`timed out waiting for ${await what()}`);
}

/** shows waits until the text of an element matches. */
export function shows(page, pattern, selector = "main") {
  const text = async () => (await page.locator(selector).allInnerTexts()).join(" ").replace(/\s+/g, " ");
  return eventually(
    async () => pattern.test(await text()),
    async () => `${pattern} in: ${await text()}`,
  );
}

/** visit loads a URL from scratch and returns the milliseconds until its data appeared. */
export async function visit(page, address) {
  await page.goto("about:blank");
  await page.goto(address);
  return eventually(() => page.evaluate(() => document.querySelector("main:has(h1):not(:has(.loading))") && performance.now()));
}

export const button = (page, name) => page.getByRole("button", { name, exact: true });

/** Rig manages a `lockstepd dev` cluster and a browser. */
export class Rig {
  dir = mkdtempSync(`${tmpdir()}/lockstep-page-`);
  env = { ...process.env, PATH: `${bin}:${process.env.PATH}`, LOCKSTEP_DATA: `${this.dir}/data` };
  #children = [];
  #complaints = [];

  /** run calls fn with a new rig. It fails if a page throws an error, opens an alert or violates the CSP. */
  static async run(fn, flags = []) {
    const rig = new Rig();
    try {
      rig.dev = rig.start("lockstepd", "dev", ...flags);
      rig.url = await rig.dev.printed(/The web UI is at (\S+)/);
      rig.browser = await chromium.launch({
        executablePath: String(execSync("command -v chromium || command -v chromium-browser || command -v google-chrome")).trim(),
        args: ["--host-resolver-rules=MAP *.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
      });
      await fn(rig);
      assert.deepEqual(rig.#complaints, []);
    } finally {
      rig.#complaints.forEach((complaint) => console.error(complaint));
      await rig.#close();
    }
  }

  async #close() {
    await this.browser?.close();
    this.signal("SIGCONT", ""); // all nodes
    for (const child of this.#children.toReversed()) {
      child.kill();
      await child.ended;
    }
    rmSync(this.dir, { recursive: true });
  }

  /** start spawns a process. Call printed on the result to wait for output and get the first capture group. */
  start(program, ...args) {
    const child = spawn(program, args, { env: this.env, cwd: this.dir });
    child.output = "";
    child.stdout.on("data", (data) => (child.output += data));
    child.stderr.on("data", (data) => (child.output += data));
    child.ended = once(child, "exit").then(([code]) => code);
    child.printed = async (pattern) =>
      (
        await eventually(
          () => pattern.exec(child.output),
          () => `${pattern} in: ${child.output}`,
        )
      )[1];
    this.#children.push(child);
    return child;
  }

  /** python starts a script that can import the Python client. */
  python(script) {
    return this.start("env", `PYTHONPATH=${resolve("../../client/python")}`, `${bin}/tools/python-client/bin/python`, "-c", script);
  }

  /** shell runs a script, and returns its output. */
  async shell(script) {
    return (await promisify(execFile)("bash", ["-ec", script], { env: this.env, cwd: this.dir })).stdout.trim();
  }

  /** signal sends a signal to nodes. `lockstepd dev` restarts those that die. */
  signal(name, ...nodes) {
    for (const line of String(execSync("ps -A -ww -o pid= -o args=")).split("\n")) {
      if (nodes.some((node) => line.includes(`${this.env.LOCKSTEP_DATA}/${node}`))) {
        process.kill(parseInt(line), name);
      }
    }
  }

  /** address returns a node's listen address. */
  address(node) {
    return this.dev.printed(new RegExp(`^  ${node}  (\\S+)`, "m"));
  }

  async api(method, request, headers) {
    const response = await fetch(`${this.url}lockstep.v1.${method}`, { method: "POST", body: JSON.stringify(request), headers });
    const body = await response.json();
    assert.ok(response.ok, body.message);
    return body;
  }

  /** lease acquires a lock and returns a function that releases it. */
  async lease(path, label, more = {}) {
    const { secret } = await this.api("LeaseService/Acquire", { path, label, ttlMs: 3_600_000, waitMs: -1, ...more });
    return () => this.api("LeaseService/Release", { secret });
  }

  /** session opens a session without heartbeats, and returns a function that acquires or queues for a lock. */
  async session(label, seconds = 300) {
    const post = (method, request, headers) =>
      fetch(`${this.url}lockstep.v1.${method}`, { method: "POST", body: JSON.stringify(request), headers });
    const opened = await post("SessionService/OpenSession", {
      secret: btoa(randomUUID()),
      label,
      ttlNs: seconds * 1e9,
      graceNs: seconds * 2e8,
    });
    assert.ok(opened.ok, await opened.text());
    let sequence = 0;
    return async (path) => {
      const request = { header: { sequence: ++sequence }, owner: 1, path, mode: "MODE_EXCLUSIVE", waitNs: -1 };
      const response = await post("LockService/Acquire", request, { "Lockstep-Session": opened.headers.get("Lockstep-Session") });
      assert.ok(response.ok || response.headers.get("Lockstep-Reason") === "deadlock", await response.text());
    };
  }

  /** deadlock has two sessions acquire two locks in opposite order. */
  async deadlock(paths, labels) {
    const [first, second] = await Promise.all(labels.map((label) => this.session(label)));
    await first(paths[0]);
    await second(paths[1]);
    await first(paths[1]);
    await second(paths[0]);
  }

  /** fill acquires uncontended locks in batches of 50. */
  async fill(locks) {
    for (let i = 0; i < locks; i += 50) {
      const [first, ...additionalLocks] = Array.from({ length: 50 }, (_, k) => ({ path: `/carts/${100_000 + i + k}` }));
      await this.lease(first.path, `shop@web-${i % 17}[${4000 + i / 50}] checkout`, { additionalLocks });
    }
  }

  /** open loads a URL in a fresh browser profile. */
  async open(address, options = {}) {
    const context = await this.browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1200, height: 760 }, ...options });
    context.setDefaultTimeout(patience);
    context.on("weberror", (error) => this.#complaints.push(error.error().stack));
    context.on("dialog", (dialog) => this.#complaints.push(dialog.message()) && dialog.dismiss());
    context.on("console", (message) => /Content Security|Trusted/.test(message.text()) && this.#complaints.push(message.text()));
    const page = await context.newPage();
    await page.goto(address);
    return page;
  }

  /** takeComplaints returns and clears the recorded browser errors, for tests that expect them. */
  takeComplaints() {
    return this.#complaints.splice(0);
  }
}

/** codeIn returns the first code block in the given language from a documentation page. */
export const codeIn = (file, language) =>
  readFileSync(`../../docs/${file}`, "utf8")
    .split("```" + language + "\n")[1]
    .split("```")[0];
