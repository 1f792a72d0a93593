// Real clusters and a real browser, for the tests and the screenshots.
import assert from "node:assert/strict";
import { execFile, execSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const bin = process.env.LOCKSTEP_E2E_BIN;
const patience = 60_000;

/** views returns the address of each view, with that of one lock. */
export const views = (path) => [
  "",
  "locks",
  `lock?path=${encodeURIComponent(path)}`,
  "graph",
  "deadlocks",
  "sessions",
  "events",
  "cluster",
];

/** eventually returns the first result of the condition that is true. */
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

/** visit loads an address anew, and returns how many milliseconds it took until its data was shown. */
export async function visit(page, address) {
  await page.goto("about:blank");
  await page.goto(address);
  return eventually(() => page.evaluate(() => document.querySelector("main:has(h1):not(:has(.loading))") && performance.now()));
}

export const button = (page, name) => page.getByRole("button", { name, exact: true });

/** Rig is a cluster of `lockstepd dev`, and a browser. */
export class Rig {
  dir = mkdtempSync(`${tmpdir()}/lockstep-page-`);
  env = { ...process.env, PATH: `${bin}:${process.env.PATH}`, LOCKSTEP_DATA: `${this.dir}/data` };
  #children = [];
  #complaints = [];

  /** run calls fn with a new rig. It also fails if a page has thrown an error, opened a dialog or violated its policy. */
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

  /** start starts a program. Its method printed waits for a pattern in the output, and returns the first group. */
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

  /** address returns the address of a node's own port. */
  address(node) {
    return this.dev.printed(new RegExp(`^  ${node}  (\\S+)`, "m"));
  }

  async api(method, request, headers) {
    const response = await fetch(`${this.url}lockstep.v1.${method}`, { method: "POST", body: JSON.stringify(request), headers });
    const body = await response.json();
    assert.ok(response.ok, body.message);
    return body;
  }

  /** lease returns when it has the lock, with a function that releases it. */
  async lease(path, label, more = {}) {
    const { secret } = await this.api("LeaseService/Acquire", { path, label, ttlMs: 3_600_000, waitMs: -1, ...more });
    return () => this.api("LeaseService/Release", { secret });
  }

  /** session returns a function that takes a lock for a new session, or queues for it. The session sends no heartbeats. */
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

  /** deadlock lets two sessions take two locks in opposite orders. */
  async deadlock(paths, labels) {
    const [first, second] = await Promise.all(labels.map((label) => this.session(label)));
    await first(paths[0]);
    await second(paths[1]);
    await first(paths[1]);
    await second(paths[0]);
  }

  /** fill takes a multiple of 50 locks that nobody else wants. */
  async fill(locks) {
    for (let i = 0; i < locks; i += 50) {
      const [first, ...and] = Array.from({ length: 50 }, (_, k) => ({ path: `/carts/${100_000 + i + k}` }));
      await this.lease(first.path, `shop@web-${i % 17}[${4000 + i / 50}] checkout`, { and });
    }
  }

  /** open opens an address in a new profile of the browser. */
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

  /** takeComplaints returns and forgets the complaints so far, for a test that has provoked them. */
  takeComplaints() {
    return this.#complaints.splice(0);
  }
}

/** codeIn returns the first block of a language in a file of the documentation. */
export const codeIn = (file, language) =>
  readFileSync(`../../docs/${file}`, "utf8")
    .split("```" + language + "\n")[1]
    .split("```")[0];
