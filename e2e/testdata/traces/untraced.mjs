// Takes a lock with a link where OpenTelemetry is not installed, with each build of the package.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import * as imported from "lockstep-client";
import * as forBundlers from "./node_modules/lockstep-client/dist/index.mjs";

await assert.rejects(import("@opentelemetry/api"), { code: "ERR_MODULE_NOT_FOUND" });
for (const { Client } of [imported, forBundlers, createRequire(import.meta.url)("lockstep-client")]) {
  const client = new Client();
  await assert.rejects(client.lock("/untraced", { link: "javascript:alert(1)" }), { name: "RejectedError", reason: "invalid" });
  const { holders } = await client.lock("/untraced", { link: "https://ci/7" }, () => client.explain("/untraced"));
  assert.equal(holders[0].link, "https://ci/7");
  await client.close();
}
