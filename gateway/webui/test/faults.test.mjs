import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { button, Rig, shows, visit } from "./rig.mjs";

test("data is marked stale without a quorum, and the UI recovers after a restart", () =>
  Rig.run(async (rig) => {
    const release = await rig.lease("/deploy", "ci-7");
    const events = await rig.open(`${rig.url}#/events`);
    await shows(events, /live/, ".totals");

    rig.signal("SIGSTOP", "n1", "n2");
    await shows(events, /interrupted/, ".totals");
    const page = await rig.open(await rig.start("lockstep", "ui").printed(/(http:\S+)/));
    await shows(page, /DOWN/, ".health");
    await page.getByRole("link", { name: "View cluster status" }).click();
    await shows(page, /n1 unreachable .* n2 unreachable .* n3 .* Disk/, ".nodes");
    await visit(page, page.url().replace("cluster", "lock?path=/deploy"));
    await shows(page, /Stale data\. .* held by .*ci-7/);
    assert.ok(await button(page, "Force release now…").isDisabled());
    assert.match(await rig.shell(await page.locator(".command code").first().textContent()), /ci-7/);

    rig.signal("SIGSTOP", "n3");
    await shows(page, /unreachable/, ".health");
    await shows(page, /Stale data\. .* Retrying.* held by .*ci-7/);

    rig.signal("SIGKILL", "n1", "n2", "n3");
    await shows(page, /^(?!.*Stale).* held by .*ci-7/);
    await shows(events, /live/, ".totals");
    await rig.shell("lockstep lock /after -- true");
    await release();
    await shows(page, /ci-7 .* released/, "table");
    await shows(events, /released \/deploy .* granted \/after/);
  }));

test("ten tabs get every event once, and leave connections for an eleventh", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(await rig.start("lockstep", "ui").printed(/(http:\S+)/));
    await shows(page, /No blocked requests/);
    const tabs = [];
    while (tabs.length < 10) {
      tabs.push(await page.context().newPage());
      await tabs.at(-1).goto(`${page.url()}events?prefix=/deploy`);
    }
    await Promise.all(tabs.map((tab) => shows(tab, /live/, ".totals")));
    await rig.lease("/deploy/a", "ci-7");
    await (
      await rig.session("ci-8")
    )("/deploy/a");
    await shows(page, /ci-8 has been waiting/);
    for (const tab of tabs) {
      await shows(tab, /queued \/deploy\/a .* granted \/deploy\/a/);
      assert.equal(await tab.locator("tbody tr").count(), 2);
    }
  }));

test("a hidden tab sends nothing, and catches up", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(`${rig.url}#/events`);
    await shows(page, /live/, ".totals");
    // Tabs are always visible in a headless browser, so fake the visibility change.
    const hide = (value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    };
    await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().endsWith("/Watch")), page.evaluate(hide, true)]);
    const requests = [];
    page.on("request", (request) => requests.push(request.url()));
    await rig.lease("/meanwhile", "ci-7");
    await sleep(4000);
    assert.deepEqual(requests, []);
    await page.evaluate(hide, false);
    await shows(page, /^(?!.*were skipped).*granted \/meanwhile/);

    // A new epoch means that the cluster was restored while the tab was hidden.
    await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().endsWith("/Watch")), page.evaluate(hide, true)]);
    await page.route("**/GetStatus", (route) => route.fulfill({ json: { status: { epoch: "2" } } }));
    await page.evaluate(hide, false);
    await shows(page, /Some events before .* were skipped/);
  }));

test("a dead node is not shown as the leader, and old rows are not shown for a new search", () =>
  Rig.run(
    async (rig) => {
      await rig.lease("/deploy", "ci-7");
      const cluster = await rig.open(`${rig.url}#/cluster`);
      const locks = await rig.open(`${rig.url}#/locks`);
      await shows(cluster, /n1 leader/, ".nodes");
      await shows(locks, /ci-7/);

      rig.signal("SIGSTOP", "n1");
      await shows(locks, /Stale data.*ci-7/);
      await locks.getByLabel("Name").fill("other");
      await shows(locks, /--search other/);
      assert.equal(await locks.locator("table").count(), 0);
      await shows(cluster, /Stale data/);
      assert.doesNotMatch(await cluster.locator(".nodes").innerText(), /leader/);

      rig.signal("SIGCONT", "n1");
      await shows(locks, /No locks match “other”/);
      await shows(cluster, /n1 leader/, ".nodes");
    },
    ["--nodes", "1"],
  ));

test("a permission error clears when access is granted, without filling the audit log", () =>
  Rig.run(async (rig) => {
    const { acl } = await rig.api("ClusterService/GetACL", {});
    await rig.shell(`lockstep acl allow ${acl.principal} / admin --yes; lockstep acl allow oncall /shop read`);
    await rig.lease("/bank/a", "teller");
    const password = await rig.shell("lockstep passwords issue oncall");
    async function logIn(view) {
      const page = await rig.open(`https://${await rig.address("n1")}/#/${view}`);
      await page.getByLabel("Password").fill(password);
      await button(page, "Log in").click();
      await shows(page, /permission/, ".notice");
      return page;
    }
    const events = await logIn("events?prefix=/bank");
    const page = await logIn("lock?path=/bank/a");
    let attempts = 0;
    page.on("request", (request) => (attempts += request.url().endsWith("/Explain")));
    for (let i = 0; i < 4; i++) {
      await page.waitForResponse("**/GetACL");
    }
    assert.ok(attempts <= 1, `${attempts} denied requests`);

    await rig.shell("lockstep acl allow oncall /bank read");
    await shows(page, /held by teller/, ".summary");
    assert.equal(await page.getByRole("alert").count(), 0);
    await shows(events, /live/, ".totals");
  }));
