import assert from "node:assert/strict";
import { test } from "node:test";
import { button, Rig, shows, views, visit } from "./rig.mjs";

const twoClusters = ["--clusters", "2", "--nodes", "1"];

async function withLocks(rig) {
  await rig.shell("lockstep routes move /orders --to b");
  await rig.lease("/deploy", "ci-7");
  await rig.api("ClusterService/GetRoutes", {});
  await rig.api("LeaseService/Acquire", { path: "/orders/42", label: "shop", ttlMs: 3_600_000 }, { "Lockstep-Cluster": "b" });
  const page = await rig.open(await rig.start("lockstep", "ui").printed(/(http:\S+)/));
  await shows(page, /Cluster a .* Nobody is waiting .* Cluster b .* Nobody is waiting/);
  return [page, page.url()];
}

test("the page covers all clusters, and follows a move", () =>
  Rig.run(async (rig) => {
    const [page, base] = await withLocks(rig);
    for (const view of views("/orders/42")) {
      await visit(page, base + view);
      await shows(page, /Cluster b/);
    }
    await page.getByRole("link", { name: "Routes" }).click();
    await shows(page, /a OK \/ \(all.* b OK \/orders/);
    await visit(page, `${base}locks`);
    await shows(page, /Cluster a .* \/deploy ci-7 .* Cluster b .* \/orders\/42 shop/);
    await page.getByRole("link", { name: "shop" }).click();
    await shows(page, /Only cluster b\. Show all clusters Cluster b .* \/orders\/42/);

    const events = await rig.open(`${rig.url}#/events?prefix=/orders`);
    await shows(events, /^(?!.*Cluster a).*Cluster b .* live/);
    await page.getByRole("link", { name: "/orders/42" }).click();
    await shows(page, /^(?!.*Cluster a).*Cluster b .* held by .*shop/);
    await button(page, "Take it away…").click();
    await shows(page, /in the cluster b\./, "dialog");
    await button(page, "Take it away").click();
    await shows(events, /broken \/orders\/42/);

    await rig.shell("lockstep routes move /orders --to a");
    await shows(events, /Cluster a Pause live/);
    await rig.lease("/orders/42", "till");
    await shows(page, /^(?!.*Cluster b).*Cluster a .* held by .*till/);
    await shows(events, /granted \/orders\/42 till/);
  }, twoClusters));

test("the page names the clusters that it lacks", () =>
  Rig.run(async (rig) => {
    const [page, base] = await withLocks(rig);
    await visit(page, `${base}locks`);
    rig.signal("SIGSTOP", "b/b1");
    await shows(page, /^(?!.*Stale).*\/deploy ci-7 .* Cluster b does not answer/);
    rig.signal("SIGCONT", "b/b1");
    rig.signal("SIGSTOP", "a1");
    await page.reload();
    await shows(page, /^(?!.*Stale).*Cluster a does not answer.* \/orders\/42 shop/);
    await page.getByRole("link", { name: "Routes" }).click();
    await shows(page, /a no answer \/ .* as far as b knows/);
    rig.signal("SIGCONT", "a1");

    const password = /lockstep_\S+/.exec(await rig.shell("lockstep passwords issue ops"))[0];
    const own = await rig.open(`https://${await rig.address("a1")}/#/lock?path=/orders/42`);
    await own.locator("input[type=password]").fill(password);
    await own.keyboard.press("Enter");
    await shows(own, /shows only cluster a, and lacks cluster b.* Cluster b owns the path/);
    const link = await own.getByRole("link", { name: "cluster b" }).getAttribute("href");
    assert.equal(link, `https://${await rig.address("b1")}/#/lock?path=/orders/42`);
  }, twoClusters));
