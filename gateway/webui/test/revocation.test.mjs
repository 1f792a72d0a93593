import assert from "node:assert/strict";
import { test } from "node:test";
import { button, eventually, Rig, shows } from "./rig.mjs";

/** startStubbornJob starts a Python job that sleeps in its block, and so ignores a revocation. */
async function startStubbornJob(rig, path) {
  const job = rig.python(`
import lockstep, time
with lockstep.lock("${path}"):
    print("working", flush=True)
    time.sleep(600)`);
  await job.printed(/working/);
  return job;
}

async function confirm(page, action, reason = "") {
  await button(page, `${action}…`).click();
  await page.getByLabel("Reason").fill(reason);
  await button(page, action).click();
  await page.locator("dialog").waitFor({ state: "detached" });
}

const runsUntilStopped = (job) => new RegExp(`until its work ends or the process .*pid ${job.pid} .*is stopped`);

test("an ignored revocation and a forced release say that the holder keeps running", () =>
  Rig.run(async (rig) => {
    const job = await startStubbornJob(rig, "/report");
    const page = await rig.open(`${rig.url}#/lock?path=/report`);
    await confirm(page, "Stop holder and release", "wrong input");
    await shows(page, /being revoked/, ".holder");
    assert.equal(await page.locator("main .good").count(), 0);
    await shows(page, runsUntilStopped(job), "main > .notice.warn");
    assert.match(await rig.shell("lockstep explain /report"), runsUntilStopped(job));

    await button(page, "Force release now…").click();
    await shows(page, /already told to stop and has not done so/, "dialog .notice");
    await shows(page, runsUntilStopped(job), "dialog .notice");
    await button(page, "Force release now").click();
    await shows(page, /^Force released/, "main > .notice.warn");
    await shows(page, runsUntilStopped(job), "main > .notice.warn");
    assert.equal(await page.locator("main .good").count(), 0);
    assert.equal(job.exitCode, null);

    await page.reload();
    await shows(page, runsUntilStopped(job), "table");
    assert.match(await rig.shell("lockstep explain /report"), runsUntilStopped(job));
  }));

test("the CLI's forced release says that the holder keeps running", () =>
  Rig.run(async (rig) => {
    const job = await startStubbornJob(rig, "/report");
    assert.match(await rig.shell("lockstep release /report --force --now"), runsUntilStopped(job));
    await rig.lease("/deploy/a", "ci-7");
    assert.match(await rig.shell("lockstep release /deploy/a --force --now"), /the process ci-7.* is stopped/);
    await rig.lease("/deploy/a", "ci-7");
    assert.match(await rig.shell("lockstep release /deploy --force --now -r 2>&1"), /each runs until its work ends/);
  }));

test("history keeps a revocation's reason if the holder is then forced or killed", () =>
  Rig.run(async (rig) => {
    await rig.lease("/forced", "ci-7");
    const job = await startStubbornJob(rig, "/killed");
    const page = await rig.open(`${rig.url}#/lock?path=/killed`);
    await confirm(page, "Stop holder and release", "it hangs");
    job.kill("SIGKILL");

    const forced = await rig.open(`${rig.url}#/lock?path=/forced`);
    await confirm(forced, "Stop holder and release", "wrong input");
    await confirm(forced, "Force release now", "cannot wait");
    await shows(forced, /force released by \S+ cannot wait after a revocation by \S+ wrong input/, "table");
    assert.match(await rig.shell("lockstep explain /forced"), /force released .*: cannot wait\n.*\n.* asked .*: wrong input/);

    await shows(page, /expired session expired after a revocation by \S+ it hangs/, "table");
    assert.match(await rig.shell("lockstep history /killed"), /session expired during a revocation by .*\n.*revoking.*it hangs/);
    assert.match(await rig.shell("lockstep explain /killed"), /it hangs/);

    for (let i = 0; i < 2; i++) {
      await rig.lease("/forced", "ci-8");
      await rig.shell("lockstep release /forced --force --now");
    }
    await eventually(async () => /To see older ones/.test(await rig.shell("lockstep explain /forced")));
  }));

test("the dialog formats a command in a server error as code", () =>
  Rig.run(async (rig) => {
    const { acl } = await rig.api("ClusterService/GetACL", {});
    await rig.shell(`lockstep acl allow ${acl.principal} / admin --yes; lockstep acl allow oncall /shop force`);
    await rig.lease("/shop/a", "ci-7");
    const password = await rig.shell("lockstep passwords issue oncall");
    const page = await rig.open(`https://${await rig.address("n1")}/#/lock?path=/shop/a`);
    await page.getByLabel("Password").fill(password);
    await button(page, "Log in").click();
    await button(page, "Force release now…").click();

    await page.route("**/GetCluster", (route) => route.abort()); // otherwise the next poll would show the login form
    await page.waitForEvent("requestfailed", (request) => request.url().endsWith("/GetCluster"));
    await rig.shell(`lockstep passwords revoke ${password.split("_")[1]}`);
    await button(page, "Force release now").click();
    await shows(page, /lockstep passwords/, "dialog .notice");
    assert.doesNotMatch(await page.locator("dialog").textContent(), /`/);
  }));
