import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { button, codeIn, eventually, Rig, shows, views, visit } from "./rig.mjs";

const markup = `<img src=x onerror=alert(1)>'"$(touch pwned)&?#%`;
const invisible = /[\0-\x1f\u200f\u202e]/;

async function listen() {
  const server = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<body>")).listen(0, "127.0.0.1");
  await once(server.unref(), "listening");
  return server;
}

/** startNginx starts nginx with the documented configuration and returns the UI's URL. */
async function startNginx(rig) {
  const unused = await listen();
  const address = `127.0.0.1:${unused.address().port}`;
  unused.close();
  let config = codeIn("deploy/networking.md", "nginx")
    .replace(/ +location .*\n.*\n/, codeIn("operate/web-ui.md", "nginx"))
    .replace("443", address)
    .replace("/etc/lockstep/ca.pem", `${rig.dir}/data/client/ca.pem`)
    .replaceAll("/etc/lockstep", rig.dir);
  for (const node of ["n1", "n2", "n3"]) {
    config = config.replaceAll(`${node}.example.com:7411`, await rig.address(node));
  }
  const tempPaths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path t;`).join(" ");
  writeFileSync(`${rig.dir}/config`, `daemon off; master_process off; pid pid; events {} http { access_log off; ${tempPaths} ${config} }`);
  await rig.shell("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -keyout key -out cert; cat cert key > proxy.pem");
  const nginx = rig.start("/usr/sbin/nginx", "-e", "stderr", "-p", rig.dir, "-c", "config");
  await eventually(
    () => existsSync(`${rig.dir}/pid`),
    () => nginx.output,
  );
  return `https://${address}/locks/`;
}

async function logIn(page, password) {
  await page.getByLabel("Password").fill(password);
  await button(page, "Log in").click();
}

test("hostile names, labels, values and URLs are rendered as text", () =>
  Rig.run(async (rig) => {
    const start = `/${markup}\u202e\u200fשלום/`;
    const path = start + "W".repeat(512 - Buffer.byteLength(start));
    const label = `${markup}\u202e\x1b[2J\n${"W".repeat(150)}`;
    const events = await rig.open(`${rig.url}#/events`);
    await shows(events, /live/, ".totals");
    await (
      await rig.lease(path, label)
    )();
    await rig.lease(path, label, { value: `${label}\0`, link: `https://ci.example/"><script>alert(1)</script>`.padEnd(512, "x") });
    await (
      await rig.session(label)
    )(path);
    await rig.deadlock([`${start}a`, `${start}b`], [label, label]);
    const job = `${start}job`;
    const { token } = await rig.api("LeaseService/Acquire", { path: job, ttlMs: 3_600_000 });
    await rig.api("RunService/StartRun", { path: job, token, id: markup, host: markup });
    await rig.api("RateLimitService/Take", { path, rate: 1, periodMs: 3_600_000 });

    async function check(page, expected = /<img src=x/) {
      await shows(page, expected);
      assert.doesNotMatch(await page.evaluate(() => document.title + document.querySelector("main").textContent), invisible, page.url());
      assert.equal(await page.locator("main :is(img, script)").count(), 0);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), page.url());
    }
    await check(events);
    const page = await rig.open(rig.url, { viewport: { width: 360, height: 700 } });
    for (const view of views(path).filter((view) => view !== "events" && view !== "cluster")) {
      await visit(page, `${rig.url}#/${view}`);
      await check(page);
    }
    for (const [view, name, expected] of [
      ["lock", "path"],
      ["locks", "search"],
      ["locks", "session"],
      ["", "prefix", /Invalid path/],
      ["events", "prefix"],
    ]) {
      await visit(page, `${rig.url}#/${view}?sort=constructor&skip=-1e9&${name}=/${encodeURIComponent(label)}%zz`);
      await check(page, expected);
    }
    await visit(page, `${rig.url}#/?prefix=${encodeURIComponent(`${start}unused`)}`);
    await check(page);

    await visit(page, `${rig.url}#/locks?search=WWW`);
    await page.locator("table .path").click();
    await shows(page, /released/, "table");
    await button(page, "Force release now…").click();
    await check(page);
    const suggested = await page.locator("dialog code").textContent();
    await rig.shell(suggested);
    await shows(page, /force released/, "table");
    assert.ok(!existsSync(`${rig.dir}/pwned`));
  }));

test("neither a link nor injected markup runs a script", () =>
  Rig.run(async (rig) => {
    await assert.rejects(rig.lease("/a", "ci-7", { link: "javascript:alert(1)" }), /link/);
    await rig.lease("/a", "ci-7", { link: "https://ci.example/" });
    const page = await rig.open(`${rig.url}#/lock?path=/a`);
    await page.locator(".job").waitFor();
    const answer = JSON.stringify(await rig.api("LockService/Explain", { path: "/a", describe: true }));
    const body = answer.replaceAll("https://ci.example/", " JavaScript://ci.example/%0aalert(1)").replaceAll("ci-7", "forged");
    await page.route("**/Explain", (route) => route.fulfill({ body }));
    await shows(page, /forged/);
    assert.equal(await page.locator(".job").count(), 0);

    assert.deepEqual(rig.takeComplaints(), []);
    await assert.rejects(
      page.evaluate((html) => (document.body.innerHTML = html), markup),
      /TrustedHTML/,
    );
    const elsewhere = `http://127.0.0.1:${(await listen()).address().port}`;
    await assert.rejects(page.evaluate((url) => fetch(url, { mode: "no-cors" }), elsewhere));
    await page.close();
    assert.match(rig.takeComplaints().join(), /connect-src/);
  }));

test("other sites and other users cannot use the UI", () =>
  Rig.run(async (rig) => {
    const command = rig.start("lockstep", "ui");
    const ticket = await command.printed(/(http:\S+)/);
    const own = await rig.open(ticket);
    await shows(own, /No blocked requests/);
    assert.doesNotMatch(own.url(), /ticket/);
    await shows(await rig.open(ticket), /Each URL can only be used once/);
    await shows(await rig.open(own.url()), /Each URL can only be used once/);

    const { port } = (await listen()).address();
    const site = await own.context().newPage();
    for (const host of ["evil.example", "127.0.0.1"]) {
      for (const [target, status] of [
        [rig.url, 403],
        [ticket.split("#")[0], 401],
      ]) {
        await site.goto(`http://${host}:${port}/`);
        const url = `${target}lockstep.v1.SessionService/OpenSession`;
        const json = `{"secret":"${"A".repeat(24)}","ttlNs":60e9,"graceNs":9e9,"label":"`;
        await site.setContent(`<iframe src="${target}"></iframe>
          <form method="post" enctype="text/plain" action="${url}"><input name='${json}' value='forged"}'><button>Win</button></form>`);
        await eventually(() => /frame-ancestors/.test(rig.takeComplaints().join()));
        const [response] = await Promise.all([site.waitForResponse(url), button(site, "Win").click()]);
        assert.equal(response.status(), status);
        await site.waitForURL(url);
      }
    }
    assert.doesNotMatch(await rig.shell("lockstep sessions"), /forged/);
    assert.equal((await site.goto(rig.url.replace("127.0.0.1", "rebound.example"))).status(), 403);
    await site.goto(`${own.url()}?ticket=forged`);
    await shows(site, /No blocked requests/);
    command.kill("SIGINT");
    assert.equal(await command.ended, 0);
    await shows(own, /"lockstep ui" has stopped/);
  }));

test("password logins enforce permissions, both directly and behind a proxy", () =>
  Rig.run(async (rig) => {
    const { acl } = await rig.api("ClusterService/GetACL", {});
    await rig.shell(`lockstep acl allow ${acl.principal} / admin --yes
      lockstep acl allow oncall /shop force; lockstep acl allow oncall /bank read`);
    await rig.lease("/bank/a", "teller");
    await rig.deadlock(["/classified/a", "/classified/b"], ["classified", "classified"]);
    for (const url of [`https://${await rig.address("n2")}/`, await startNginx(rig)]) {
      const password = await rig.shell("lockstep passwords issue oncall");
      await rig.lease("/shop/a", "ci-7");
      const page = await rig.open(`${url}#/lock?path=/shop/a`);
      for (const wrong of ["wröng ✗", password.slice(0, -8) + "00000000"]) {
        await logIn(page, wrong);
        await shows(page, /password/, "[role=alert]");
      }
      await logIn(page, password);
      await button(page, "Force release now…").click();
      await button(page, "Force release now").click();
      await shows(page, /force released by oncall/);
      for (const view of views("/bank/a")) {
        await visit(page, `${url}#/${view}`);
        assert.doesNotMatch(await page.locator("main").textContent(), /classified|Force release now|Log in/, view);
        assert.equal(await page.getByRole("alert").count(), 0, view);
      }
      await visit(page, `${url}#/lock?path=/classified/a`);
      await shows(page, /oncall/i, "[role=alert]");
      await visit(page, `${url}#/events`);
      await shows(page, /live/, ".totals");
      await button(page, "Log out").click();
      await logIn(page, password);
      await shows(page, /oncall/, ".account");
      await rig.shell(`lockstep passwords revoke ${password.split("_")[1]}`);
      await button(page, "Log in").waitFor();
    }
  }));
