import assert from "node:assert/strict";
import { test } from "node:test";
import axe from "axe-core";
import { button, eventually, Rig, shows, views, visit } from "./rig.mjs";

test("the holder updates live, and an open confirmation never revokes the next holder", () =>
  Rig.run(async (rig) => {
    const events = await rig.open(`${rig.url}#/events`);
    await shows(events, /live/, ".totals");
    const release = await rig.lease("/deploy", "ci-7", { link: "https://ci.example/7" });
    const page = await rig.open(`${rig.url}#/lock?path=/deploy`);
    const next = rig.lease("/deploy", "ci-8");
    await shows(page, /\/deploy is held by .*ci-7.* 1 waiter, queued for/, ".summary");
    await shows(page, /ci-8/, ".queue");
    assert.equal(await page.locator(".holder .job").getAttribute("href"), "https://ci.example/7");

    await button(page, "Force release now…").click();
    await release();
    await next;
    await shows(page, /held by .*ci-8/, ".summary");
    await shows(page, /ci-7 ci.example .* released/, "table");
    await shows(events, /granted \/deploy ci-8 .* released \/deploy ci-7 .* queued \/deploy ci-8/);
    await button(page, "Force release now").click();
    await shows(page, /nothing was changed/, "dialog");
    assert.match(await rig.shell("lockstep locks"), /ci-8/);
  }));

test("a blocked deployment among 10,000 locks is traced to its holder and freed in three clicks", () =>
  Rig.run(async (rig) => {
    await rig.fill(10_000);
    const migration = rig.start("lockstep", "lock", "/zz/db", "--", "sh", "-c", "echo migrating; sleep 600");
    await migration.printed(/migrating/);
    rig.start("lockstep", "lock", "/zz/deploy", "--", "lockstep", "lock", "/zz/db", "--", "true");
    await eventually(async () => (await rig.shell("lockstep waiters")).includes("/zz/db"));
    const deployment = rig.start("lockstep", "lock", "/zz/deploy", "--", "true");

    const page = await rig.open(await rig.start("lockstep", "ui").printed(/(http:\S+)/));
    await shows(
      page,
      new RegExp(`^/zz/db held by .*\\[${migration.pid}].* 2 blocked .* blocking /zz/deploy, .*\\[${deployment.pid}]`),
      ".tree",
    );
    await page.locator(".tree .title a").click();
    await button(page, "Stop holder and release…").click();
    await shows(page, /can kill a running job.* SIGKILL/, "dialog .notice");
    await button(page, "Stop holder and release").click();
    await shows(page, /revoked/, "table");
    assert.equal(await deployment.ended, 0);
    assert.notEqual(await migration.ended, 0);
  }));

test("a revocation notice disappears when the holder releases the lock", () =>
  Rig.run(async (rig) => {
    const release = await rig.lease("/deploy", "ci-7");
    const page = await rig.open(`${rig.url}#/lock?path=/deploy`);
    await button(page, "Stop holder and release…").click();
    await button(page, "Stop holder and release").click();
    await shows(page, /Revocation requested/);
    await release();
    await shows(page, /^(?!.*Revocation requested).*has no holder/);
  }));

test("active and resolved deadlocks are shown", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(`${rig.url}#/deadlocks`);
    await shows(page, /No recent deadlocks/);
    await rig.deadlock(["/bank/a", "/bank/b"], ["debit", "credit"]);
    await shows(page, /credit for \/bank\/a was rejected/);
    await rig.shell("lockstep policy /old --deadlocks timeout");
    await rig.deadlock(["/old/a", "/old/b"], ["import", "export"]);
    await shows(page, /These clients are blocked until/);
    assert.deepEqual((await page.locator(".tree .box title").allTextContents()).sort(), ["/old/a", "/old/b", "export", "import"]);
    assert.equal(await page.locator(".tree .arrow").count(), 4);
    await page.getByRole("link", { name: "Blocked" }).click();
    await shows(page, /^\/old\/. deadlock .* completes the cycle/, ".tree");
  }));

test("a lock can be found and released with only the keyboard", () =>
  Rig.run(async (rig) => {
    await rig.fill(100);
    await rig.lease("/zz/deploy", "ci-7");
    const page = await rig.open(`${rig.url}#/locks`);
    async function choose(name) {
      await eventually(async () => {
        await page.keyboard.press("Tab");
        return name === (await page.evaluate(() => document.activeElement.textContent));
      });
      await page.keyboard.press("Enter");
    }
    await shows(page, /1–50 of 101/);
    await page.keyboard.type("/DEP\n");
    await shows(page, /1–1 of 1$/);
    assert.equal(page.url(), `${rig.url}#/locks?search=DEP`);
    await choose("/zz/deploy");
    await choose("Force release now…");
    await page.locator("dialog button:focus").waitFor();
    await page.keyboard.press("Shift+Tab");
    await page.keyboard.press("Shift+Tab");
    await page.keyboard.type("it hangs\n");
    await shows(page, /ci-7 .* force released by .*it hangs/, "table");
    await page.keyboard.type("/http://127.0.0.1:1/#/lock?path=/carts/100007\n");
    await shows(page, /100007 is held/);
  }));

test("each view is accessible, fits a phone, and shows a command that works", () =>
  Rig.run(async (rig) => {
    await rig.deadlock(["/bank/a", "/bank/b"], ["debit", "credit"]);
    const phone = await rig.open(rig.url, { colorScheme: "dark", viewport: { width: 360, height: 700 } });
    const desktop = await rig.open(rig.url);
    for (const view of [...views("/bank/b"), "locks?search=a&client=b&host=c&session=1&sort=age", "sessions?client=a&host=b&sort=grants"]) {
      for (const page of [phone, desktop]) {
        await visit(page, `${rig.url}#/${view}`);
        const { violations } = await page.evaluate(`${axe.source}; axe.run()`);
        assert.deepEqual(
          violations.map((v) => `${view}: ${v.help}: ${v.nodes[0].html}`),
          [],
        );
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), view);
      }
      assert.ok(await phone.getByRole("navigation").getByRole("link", { name: "Cluster" }).isVisible(), view);
      const lines = await desktop.locator(".command code:visible").allTextContents();
      assert.notEqual(lines.length, 0, view);
      for (const line of lines) {
        await rig.shell(view === "events" ? `timeout 2 ${line} || [ $? = 124 ]` : line);
      }
    }
  }));

test("an unresponsive session is shown before it expires", () =>
  Rig.run(async (rig) => {
    await rig.lease("/a", "healthy");
    const page = await rig.open(`${rig.url}#/sessions`);
    await rig.session("dying", 20);
    await shows(page, /^dying unresponsive, expires in .* healthy/, "tbody");
  }));

test("election standbys are expected waits, and only the server marks a lock as stuck", () =>
  Rig.run(async (rig) => {
    for (let i = 0; i < 3; i++) {
      rig.start("lockstep", "elect", "scheduler", "--", "sleep", "600");
    }
    const page = await rig.open(rig.url);
    await shows(page, /No blocked requests .* Expected waits .* \/elections\/scheduler .* 2 waiting/);
    await rig.lease("/deploy", "ci-7");
    rig.start("lockstep", "lock", "/deploy", "--", "true");
    await shows(page, /^(?!.*(stuck|No blocked)).*\/deploy .* 1 blocked .* Expected waits .* \/elections\/scheduler/);
    assert.match(await rig.shell("lockstep waiters --tree"), /^\/deploy.*\nExpected: \/elections\/scheduler/s);

    // The engine tests cover the 10-minute threshold.
    const json = await rig.api("LockService/GetWaitGraph", { prefix: "/" });
    json.waitGraph.roots[0].stuck = true;
    await page.route("**/GetWaitGraph", (route) => route.fulfill({ json }));
    await shows(page, /^\/deploy stuck/, ".tree");
  }));

test("both release actions are marked as destructive, and default to Cancel", () =>
  Rig.run(async (rig) => {
    const acquire = await rig.session("ci-7");
    await acquire("/deploy");
    const page = await rig.open(`${rig.url}#/lock?path=/deploy`);
    for (const action of ["Stop holder and release", "Force release now"]) {
      assert.equal(await button(page, `${action}…`).getAttribute("class"), "danger");
      await button(page, `${action}…`).click();
      assert.equal(await button(page, action).getAttribute("class"), "danger");
      await page.keyboard.press("Enter");
      await page.locator("dialog").waitFor({ state: "detached" });
    }
    const { explanation } = await rig.api("LockService/Explain", { path: "/deploy" });
    assert.equal(explanation.lock.holders[0].revocationNumber, undefined);
  }));

test("locks are counted, listed and found under the names that clients use", () =>
  Rig.run(async (rig) => {
    await rig.lease("/shop/eu/orders/42", "shop");
    await rig.lease("/redis/0/jobs%2Fdaily%20report", "worker");
    await rig.lease("/redis/0/%41", "impostor");
    assert.ok((await fetch(`${rig.url}terraform/prod`, { method: "LOCK", body: '{"ID":"1"}' })).ok);
    const page = await rig.open(rig.url);
    await page.getByRole("link", { name: "4 locks", exact: true }).click();
    await shows(page, /1–4 of 4/);
    await shows(
      page,
      /^\/shop\/eu\/orders\/42 jobs\/daily report Redis db 0 \/redis\/0\/%41 \/terraform\/prod Terraform$/,
      "td:first-child",
    );
    await page.getByLabel("Name").fill("jobs/daily rep");
    await shows(page, /1–1 of 1/);
    await page.getByRole("link", { name: "jobs/daily report" }).click();
    await shows(page, /^jobs\/daily report \(Redis db 0\) .* worker/);
  }));
