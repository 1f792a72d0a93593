import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import axe from "axe-core";
import { Rig, shows, visit } from "./rig.mjs";

const oneNode = ["--nodes", "1"];
const link = (page, name) => page.getByRole("link", { name, exact: true });

/** recordRun performs a run over HTTP. Without an outcome, the run is left unfinished. */
async function recordRun(rig, path, id, outcome, { headers, host } = {}) {
  const { secret, token } = await rig.api("LeaseService/Acquire", { path, ttlMs: 3_600_000 }, headers);
  const { nonce } = await rig.api("RunService/StartRun", { path, id, token, host }, headers);
  if (outcome) {
    await rig.api("RunService/FinishRun", { path, id, nonce, outcome: `RUN_STATE_${outcome}` }, headers);
  }
  await rig.api("LeaseService/Release", { secret }, headers);
  return nonce;
}

test("a failed run can be found, and does not read as a plain release", () =>
  Rig.run(async (rig) => {
    const events = await rig.open(`${rig.url}#/events`);
    await shows(events, /live/, ".totals");
    const page = await rig.open(`${rig.url}#/jobs`);
    await shows(page, /No job runs are recorded/);
    await rig.shell(`lockstep lock /plain -- true
      lockstep lock /cron/backup --once v1 -- true
      lockstep lock /cron/report --once v9 -- true
      ! lockstep lock /cron/report --once v10 -- false`);
    await shows(events, /ended run failed \/cron\/report .* ended run succeeded \/cron\/report .*: session ended \/plain/);
    await shows(page, /1 of 2 jobs failed .* \/cron\/report failed v10 .* 1 of 2 \/cron\/backup succeeded v1 .* 0 of 1/);

    await page.getByRole("searchbox", { name: "Search locks" }).fill("REPORT");
    await page.keyboard.press("Enter");
    await link(page, "1 matching job").click();
    await shows(page, /1–1 of 1/);
    await link(page, "/cron/report").click();
    await shows(page, /Runs .* v10 failed .* v9 succeeded .* Timeline .* released run failed .* released run succeeded/);
    assert.equal(await page.locator(".lane .failed").count(), 1);

    // A retry replaces the record of the failed attempt.
    await rig.shell("lockstep lock /cron/report --once v10 --retry -- true");
    await page.reload();
    await shows(page, /v10 succeeded .* 2 v9 .* released run succeeded .* released no run record .* released run succeeded/);
  }, oneNode));

test("an outcome that is reported late replaces unfinished, and a new run does not hide a failure", () =>
  Rig.run(async (rig) => {
    const nonce = await recordRun(rig, "/sync", "1");
    const page = await rig.open(`${rig.url}#/lock?path=/sync`);
    await shows(page, /1 unfinished .* interrupted .* released run unfinished/);
    await rig.api("RunService/FinishRun", { path: "/sync", id: "1", nonce, outcome: "RUN_STATE_FAILED" });
    await shows(page, /1 failed .* released run failed/);
    rig.start("lockstep", "lock", "/sync", "--once", "2", "--", "sleep", "600");
    await shows(page, /2 running .* 1 failed/);
    await link(page, "Jobs").click();
    await shows(page, /1 of 1 job failed .* \/sync failed running for [\d.]+m?s 1/);
  }, oneNode));

test("failures come first across pages and clusters", () =>
  Rig.run(
    async (rig) => {
      await rig.shell("lockstep routes move /orders --to b");
      await rig.api("ClusterService/GetRoutes", {});
      const [failed, succeeded] = [[], []];
      for (let i = 100; i < 170; i++) {
        const path = `/${["carts", "orders", "users"][i % 3]}/${i}`;
        (i % 10 ? succeeded : failed).push(path);
        await recordRun(rig, path, "v1", i % 10 ? "SUCCEEDED" : "FAILED", { headers: i % 3 === 1 ? { "Lockstep-Cluster": "b" } : {} });
      }
      for (let i = 10; i < 22; i++) {
        await recordRun(rig, "/orders/100", `r${i}`, "FAILED", { headers: { "Lockstep-Cluster": "b" } });
      }
      const paths = [...failed.sort(), ...succeeded.sort()];
      const page = await rig.open(`${rig.url}#/jobs`);
      await shows(page, /7 of 70 jobs failed .* 1–50 of 70/);
      assert.deepEqual(await page.locator("table .path").allTextContents(), paths.slice(0, 50));
      await link(page, "Next").click();
      await shows(page, /51–70 of 70/);
      assert.deepEqual(await page.locator("table .path").allTextContents(), paths.slice(50));

      await visit(page, `${rig.url}#/lock?path=/orders/100`);
      await shows(page, /Attempts r21 failed .* r12 failed .* 1–10 of 13 .* released run failed/);
      await link(page, "Next").click();
      await shows(page, /Attempts r11 failed .* v1 failed .* 11–13 of 13/);

      await link(page, "Jobs").click();
      rig.signal("SIGSTOP", "b/b1");
      await shows(page, /4 of 46 jobs failed .* Cluster b is unreachable/);
    },
    ["--clusters", "2", ...oneNode],
  ));

test("rate limiters can be found, and show their state", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(`${rig.url}#/limiters`);
    await shows(page, /No rate limiters in use/);
    const limit = { path: "/rates/login", rate: 5, periodMs: 90_000_000 };
    await rig.api("RateLimitService/Take", { ...limit, key: "ann", cost: 2 });
    await rig.api("RateLimitService/Take", { ...limit, key: "bob", cost: 5 });
    await rig.api("RateLimitService/Take", { ...limit, path: "/rates/login/sms", rate: 9 });
    await visit(page, `${rig.url}#/locks?search=login`);
    await link(page, "2 matching rate limiters").click();
    await shows(page, /\/rates\/login 5 per 25h 2 5 1d \/rates\/login\/sms 9 per 25h 1 1 /);
    await link(page, "/rates/login").click();
    const request = { ...limit, key: "bob", waitMs: -1, poll: true, requestId: randomUUID() };
    const poller = setInterval(() => rig.api("RateLimitService/Take", request).catch(() => {}), 500);
    try {
      await shows(page, /Waiting 5 per 25h 2 5 1d 1 request Each key/);
    } finally {
      clearInterval(poller);
    }
  }, oneNode));

test("long and Japanese names leave every column readable", () =>
  Rig.run(async (rig) => {
    const [japanese, long] = ["/夜間バッチ/請求書の  作成と送信処理", `/${"x".repeat(400)}`];
    await recordRun(rig, japanese, "二〇二七年  一月", "FAILED", { host: "東京のサーバー" });
    await recordRun(rig, long, "2026-01-01T00:00:00Z", undefined, { host: "cron-1" });
    await recordRun(rig, "/short", "y".repeat(256), "SUCCEEDED", { host: "h".repeat(64) });
    await rig.api("RateLimitService/Take", { path: long, rate: 1, periodMs: 3_600_000 });
    const views = { jobs: /1–3 of 3/, limiters: /1–1 of 1/, [`lock?path=${long}`]: /1–1 of 1 .* 1 per 1h .* run unfinished/ };
    for (const width of [1200, 800, 360]) {
      const page = await rig.open(rig.url, { viewport: { width, height: 760 } });
      for (const [view, loaded] of Object.entries(views)) {
        await visit(page, `${rig.url}#/${view}`);
        await shows(page, loaded);
        const where = `${view.slice(0, 8)} at ${width}`;
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), where);
        const squeezed = await page.$$eval(".records td > div", (cells) =>
          cells
            .filter((c) => c.scrollWidth > c.clientWidth + 1 || (c.textContent.length > 30 && c.clientWidth < 70))
            .map((c) => c.parentElement.dataset.column),
        );
        assert.deepEqual(squeezed, [], where);
        assert.deepEqual(
          (await page.evaluate(`${axe.source}; axe.run()`)).violations.map((v) => v.help),
          [],
          where,
        );
      }
      await visit(page, `${rig.url}#/jobs?search=請求書`);
      assert.equal(await page.locator('td[data-column="Run ID"]').innerText(), "二〇二七年  一月");
    }
  }, oneNode));

test("an old node is reported, and the views recover after the upgrade", () =>
  Rig.run(async (rig) => {
    await recordRun(rig, "/cron/report", "v1", "FAILED");
    const page = await rig.open(rig.url);
    const newMethods = /ListJobs|SearchRuns|ListLimiters/;
    // The node responds to a method that it does not have in the same way as an old node.
    await page.route(newMethods, (route) => route.continue({ url: `${route.request().url()}V2` }));
    await visit(page, `${rig.url}#/lock?path=/cron/report`);
    await shows(page, /Job runs are not shown\. A node is too old.* may belong to a failed run/);
    await link(page, "Jobs").click();
    await shows(page, /^(?!.*No job runs).*A node is too old .* use lockstep runs\./);
    await page.unroute(newMethods);
    await shows(page, /^(?!.*too old).*\/cron\/report failed/);
  }, oneNode));
