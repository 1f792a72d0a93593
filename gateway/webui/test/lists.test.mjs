import assert from "node:assert/strict";
import { test } from "node:test";
import { button, eventually, Rig, shows, visit } from "./rig.mjs";

const link = (page, name) => page.getByRole("link", { name, exact: true });

test("every active deadlock is shown, or counted as omitted", () =>
  Rig.run(async (rig) => {
    await rig.shell("lockstep policy /old --deadlocks timeout");
    const add = (first, count) =>
      Promise.all(Array.from({ length: count }, (_, i) => rig.deadlock([`/old/a${first + i}`, `/old/b${first + i}`], ["in", "out"])));
    await add(0, 12);
    const page = await rig.open(`${rig.url}#/deadlocks`);
    await shows(page, /These clients are blocked/);
    assert.equal(await page.locator(".tree").count(), 12);
    assert.doesNotMatch(await page.locator("main").textContent(), /Showing the first/);
    for (let first = 12; first < 52; first += 10) {
      await add(first, 10);
    }
    await shows(page, /Showing the first 50 active deadlocks. There may be up to 2 more/);
  }));

test("other truncated lists say so", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(`${rig.url}#/events`);
    await shows(page, /live/, ".totals");
    await rig.fill(250);
    await shows(page, /Only the latest 200 events/);

    await rig.shell("lockstep policy /tree --hierarchy on");
    const holder = await rig.session("holder");
    for (let i = 0; i < 11; i++) {
      await holder(`/tree/${i}`);
      const waiter = await rig.session("waiter");
      await waiter(`/tree/${i}`);
    }
    await visit(page, `${rig.url}#/lock?path=/tree`);
    await shows(page, /Only the first 10 holders/);

    await rig.lease("/root", "ci-7");
    await holder("/root");
    await visit(page, `${rig.url}#/graph`);
    await shows(page, /6 more locks/);

    for (let i = 0; i < 6; i++) {
      await (
        await rig.lease("/deploy", "ci-7")
      )();
    }
    await visit(page, `${rig.url}#/lock?path=/deploy`);
    await shows(page, /only the last 5 holders/);
  }));

test("a page that no longer exists gives way to the last one that does", () =>
  Rig.run(async (rig) => {
    await rig.fill(150);
    const page = await rig.open(`${rig.url}#/locks?search=carts&skip=50_100`);
    await shows(page, /101–150 of 150/);
    await rig.shell("for i in 0 1 2; do lockstep release /carts/10000$i --force --now; done");
    await shows(page, /101–147 of 147/);
    await visit(page, `${rig.url}#/locks?search=carts/1000&skip=50_100_150`);
    await shows(page, /51–97 of 97/);
    await rig.shell("lockstep release /carts --force --now -r");
    await shows(page, /No locks match/);
    assert.doesNotMatch(page.url(), /skip/);

    await rig.session("ci-7");
    await visit(page, `${rig.url}#/sessions?client=ci-7&skip=50`);
    await shows(page, /1–1 of 1/);
  }));

test("Next starts at the top, and Back returns to the same position", () =>
  Rig.run(async (rig) => {
    await rig.fill(150);
    const page = await rig.open(`${rig.url}#/locks`);
    const position = () => page.evaluate(() => scrollY);
    async function scrollToLink(name) {
      await link(page, name).scrollIntoViewIfNeeded();
      return eventually(position);
    }
    const firstPage = await scrollToLink("Next");
    await link(page, "Next").click();
    await shows(page, /51–100 of 150/);
    assert.equal(await position(), 0);

    const secondPage = await scrollToLink("/carts/100075");
    await link(page, "/carts/100075").click();
    await shows(page, /is held/, ".summary");
    assert.equal(await position(), 0);

    await page.goBack();
    await shows(page, /51–100 of 150/);
    assert.equal(await position(), secondPage);
    await page.goBack();
    await shows(page, /1–50 of 150/);
    assert.equal(await position(), firstPage);
  }));

test("every list tells a restricted reader that it is filtered", () =>
  Rig.run(async (rig) => {
    const { acl } = await rig.api("ClusterService/GetACL", {});
    await rig.shell(`lockstep acl allow ${acl.principal} / admin --yes; lockstep acl allow oncall /shop read`);
    const page = await rig.open(`https://${await rig.address("n1")}/`);
    await page.getByLabel("Password").fill(await rig.shell("lockstep passwords issue oncall"));
    await button(page, "Log in").click();
    for (const tab of ["Blocked", "Locks", "Graph", "Deadlocks", "Jobs", "Limiters", "Sessions", "Events"]) {
      await link(page, tab).click();
      await shows(page, new RegExp(`^${tab}$`), "nav [aria-current=page]");
      await shows(page, /Showing only what you have permission to read/);
    }
    await rig.shell("lockstep acl allow oncall / read");
    await shows(page, /^(?!.*Showing only).*Live events/);
  }));
