// Tests of connections and pipelining. They use the single-node cluster in LOCKSTEP_DATA, and api.ts imports them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns";
import { type EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import https from "node:https";
import { createRequire } from "node:module";
import net from "node:net";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, client } from "lockstep-client";
import { startCluster } from "lockstep-client/testing";

const SILENT_LOGGER = { debug() {}, info() {}, warn() {} };

const readNodeFile = (name: string) => readFileSync(`${process.env.LOCKSTEP_DATA}/n1/${name}`);
const nodeAddress = () => client.config.endpoints[0];
const nodePort = () => Number(nodeAddress().split(":")[1]);

/** Returns the server's address. The test closes it. */
async function listen(t: TestContext, server: net.Server, host = "127.0.0.1", port = 0): Promise<string> {
  server.on("connection", (socket) => t.after(() => socket.on("error", () => {}).destroy()));
  await once(server.listen(port, host), "listening");
  t.after(() => void server.close());
  return `${host}:${(server.address() as net.AddressInfo).port}`;
}

/** Starts an HTTP proxy that drops the Upgrade header. With a path that the node lacks, it responds like a 0.2.0 node. */
function startProxyWithoutUpgrade(t: TestContext, path?: string): Promise<string> {
  const [ca, cert, key] = [client.config.ca, client.config.cert, client.config.key].map((file) => readFileSync(file));
  const options = { host: "127.0.0.1", port: nodePort(), servername: "node.lockstep.internal", ca, cert, key, agent: false };
  const server = https.createServer({ cert: readNodeFile("node.pem"), key: readNodeFile("node-key.pem") }, (request, response) => {
    https.get({ ...options, path: path ?? request.url }, (upstream) => {
      upstream.pipe(response.writeHead(upstream.statusCode!, upstream.headers));
    });
  });
  return listen(t, server);
}

/** Starts a TCP load balancer that sends connections to the backends in turn. `stop` also closes its connections. */
async function startBalancer(t: TestContext, backends: string[]): Promise<{ address: string; stop(): void }> {
  const sockets: net.Socket[] = [];
  let count = 0;
  const server = net.createServer((socket) => {
    const upstream = net.connect(Number(backends[count++ % backends.length].split(":")[1]), "127.0.0.1");
    sockets.push(socket.on("error", () => {}), upstream.on("error", () => {}));
    socket.pipe(upstream).pipe(socket);
  });
  const stop = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  t.after(stop);
  return { address: await listen(t, server), stop };
}

/** Starts a proxy that holds back watch confirmations, like a node that is slow to reach the leader. */
async function startConfirmationDelayingProxy(t: TestContext): Promise<{ address: string; delayed: (() => void)[] }> {
  const { WebSocket, WebSocketServer } = createRequire(`${process.env.root}/client/typescript/`)("ws");
  const [ca, cert, key] = [client.config.ca, client.config.cert, client.config.key].map((file) => readFileSync(file));
  const server = https.createServer({ cert: readNodeFile("node.pem"), key: readNodeFile("node-key.pem") });
  const delayed: (() => void)[] = [];
  new WebSocketServer({ server }).on("connection", (socket: EventEmitter & { send(text: string): void }, { url }: { url: string }) => {
    const upstream = new WebSocket(`wss://${nodeAddress()}${url}`, { servername: "node.lockstep.internal", ca, cert, key });
    t.after(() => upstream.on("error", () => {}).terminate());
    socket.on("message", (data: Buffer) => upstream.send(String(data)));
    upstream.on("message", (data: Buffer) => {
      for (const frame of JSON.parse(String(data))) {
        const forward = () => socket.send(JSON.stringify([frame]));
        if (frame.confirmed) delayed.push(forward);
        else forward();
      }
    });
  });
  return { address: await listen(t, server), delayed };
}

/** Runs the worker thread's link in this thread, where DNS can be replaced. */
async function openLink(t: TestContext, endpoints: string[]) {
  const { ClusterLink } = await import(new URL("link.cjs", import.meta.url).href);
  const link = new ClusterLink({ ...client.config, endpoints, onlyEndpoints: true }, () => {}, {});
  t.after(() => link.close());
  const end = Date.now() + 60_000;
  return { link, read: () => link.call({ getLock: { path: "/node/link" } }, () => Date.now() < end) };
}

test("a node without WebSockets is skipped, and the error names the fix if all lack them", async (t) => {
  const old = await startProxyWithoutUpgrade(t, "/lockstep.v1.Absent/Requests");
  await using mixed = new Client({ endpoints: [old, nodeAddress()] });
  await mixed.lock("/node/mixed", () => {});
  await using balanced = new Client({ endpoints: [(await startBalancer(t, [old, old, nodeAddress()])).address], onlyEndpoints: true });
  await balanced.lock("/node/mixed", () => {});
  await using stranded = new Client({ endpoints: [old] });
  await assert.rejects(stranded.lock("/node/mixed"), { name: "ConfigError", message: /upgrade the nodes/ });
});

test("the error names the fix for a proxy that does not forward the upgrade", async (t) => {
  await using own = new Client({ endpoints: [await startProxyWithoutUpgrade(t)] });
  const expected = { name: "ConfigError", message: /forward the Upgrade header/ };
  await assert.rejects(own.lock("/node/proxied"), expected);
  await assert.rejects(own.getValue("/node/proxied"), expected);
  await assert.rejects(own.watch("/node/proxied").next(), expected);
});

test("the error names the fix for a proxy that rejects the upgrade", async (t) => {
  const certificates = { cert: readNodeFile("node.pem"), key: readNodeFile("node-key.pem") };
  const proxy = https.createServer(certificates, (_, response) => response.writeHead(403).end());
  await using own = new Client({ endpoints: [await listen(t, proxy)] });
  await assert.rejects(own.lock("/node/proxied"), { name: "ConfigError", message: /403.*forward the Upgrade header/ });
});

test("a new watch ignores a confirmation that was requested before its listing", async (t) => {
  const { address, delayed } = await startConfirmationDelayingProxy(t);
  await using own = new Client({ endpoints: [address], onlyEndpoints: true });
  const [older, newer] = [own.watch("/node/confirm", { confirm: true }), own.watch("/node/confirm", { confirm: true })];
  const expectKinds = async (watch: typeof older, ...kinds: string[]) => {
    for (const kind of kinds) assert.equal((await watch.next()).value?.kind, kind);
  };
  await expectKinds(older, "reset", "current");
  while (!delayed.length) await sleep(10);
  await expectKinds(newer, "reset", "current"); // it now shares the older watch's subscription
  delayed.shift()!();
  await expectKinds(older, "confirmed");
  await own.setValue("/node/confirm", "x");
  await expectKinds(newer, "value_set");
  while (!delayed.length) await sleep(10);
  delayed.shift()!();
  await expectKinds(newer, "confirmed");
});

test("close rejects pending writes with ClosedError", async () => {
  const own = new Client();
  await own.setValue("/node/closing", "x");
  const writes = Promise.allSettled(Array.from({ length: 1000 }, () => own.setValue("/node/closing", "x")));
  await own.close();
  const names = (await writes).flatMap((write) => (write.status === "rejected" ? write.reason.name : []));
  assert.deepEqual([...new Set(names)], ["ClosedError"]);
});

test("rejected calls also restore pipelining after a node was busy", async (t) => {
  const { link } = await openLink(t, [nodeAddress()]);
  const socket = (await link.chooseNode()).openSocket();
  const send = socket.call.bind(socket);
  let [inFlight, maxInFlight] = [0, 0];
  const call = t.mock.method(socket, "call", (frame: object) => {
    maxInFlight = Math.max(maxInFlight, ++inFlight);
    return send(frame).finally(() => inFlight--);
  });
  call.mock.mockImplementationOnce(async () => ({ problem: { code: "CODE_RESOURCE_EXHAUSTED" } }));
  const readInvalidPath = () => assert.rejects(link.call({ getLock: { path: "no/path" } }, () => true), { reason: "invalid" });
  await readInvalidPath();
  await Promise.all(Array.from({ length: 200 }, readInvalidPath));
  assert(maxInFlight > 10, `only ${maxInFlight} calls were in flight`);
});

test("each address of a DNS name is an endpoint", { skip: process.platform !== "linux" && "needs 127.0.0.2" }, async (t) => {
  await listen(t, net.createServer(), "127.0.0.2", nodePort()); // like a frozen node, it accepts connections and never responds
  t.mock.method(dns.promises, "lookup", async () => [{ address: "127.0.0.2" }, { address: "127.0.0.1" }]);
  await (await openLink(t, [`locks.test:${nodePort()}`])).read();
});

for (const [name, failLookup] of Object.entries({ fails: () => Promise.reject(new Error("no DNS")), hangs: () => new Promise(() => {}) })) {
  test(`a failover uses cached addresses when DNS ${name}`, async (t) => {
    const lookup = t.mock.method(dns.promises, "lookup", async (): Promise<unknown> => [{ address: "127.0.0.1" }]);
    const [first, second] = [await startBalancer(t, [nodeAddress()]), await startBalancer(t, [nodeAddress()])];
    const { link, read } = await openLink(t, [first.address, second.address.replace("127.0.0.1", "locks.test")]);
    await read();
    await sleep(250); // a name is not looked up again immediately
    lookup.mock.mockImplementation(failLookup);
    ((await link.chooseNode()).address === first.address ? first : second).stop();
    await read();
  });
}

test("a read of the routing table fails over", async (t) => {
  const balancer = await startBalancer(t, [nodeAddress()]);
  const { link, read } = await openLink(t, [balancer.address, nodeAddress()]);
  await read();
  balancer.stop();
  assert.deepEqual(await link.readRoutes(), {});
});

test("requests that exceed the message size fail without closing the socket", async () => {
  await using own = new Client();
  await using grant = await own.lock("/node/large");
  const path = `/${"x".repeat(2 << 20)}`;
  const calls = [own.lock(path), own.getValue(path), own.watch(path).next()];
  for (const { reason } of await Promise.all(calls.map((call) => call.catch((error) => error)))) assert.equal(reason, "invalid");
  grant.check();
});

test("a batch that exceeds the message size is split", async (t) => {
  const { link } = await openLink(t, [nodeAddress()]);
  const socket = (await link.chooseNode()).openSocket();
  const pongs = await Promise.all(Array.from({ length: 400 }, () => socket.call({ ping: { payload: "A".repeat(4000) } })));
  assert(pongs.every(({ pong }) => pong));
});

test("a release does not wait behind a burst of large writes", async (t) => {
  // The balancer runs in this thread, so it forwards nothing until all calls have been made.
  await using own = new Client({ endpoints: [(await startBalancer(t, [nodeAddress()])).address], onlyEndpoints: true });
  const grant = await own.lock("/node/burst/lock");
  const events = own.watch("/node/burst", { recursive: true });
  await events.next();
  const writes = Array.from({ length: 100 }, () => own.setValue("/node/burst/value", "x".repeat(4096)));
  await Promise.all([grant.release(), ...writes]);
  let writesAhead = 0;
  for await (const { kind } of events) {
    if (kind === "grant_ended") break;
    if (kind === "value_set") writesAhead++;
  }
  assert(writesAhead < 60, `the release waited for ${writesAhead} writes`);
});

// A request that was delayed on an abandoned connection can bind the session at any time.
test("an interruption closes the socket before the session has its state", async (t) => {
  const node = await (await openLink(t, [nodeAddress()])).link.chooseNode();
  const [socket, abandoned, secret] = [node.openSocket(), node.openSocket("heartbeats"), btoa(crypto.randomUUID())];
  const { session } = (await socket.call({ openSession: { secret, ttlNs: 600e9, graceNs: 60e9 } })).sessionOpened;
  await abandoned.call({ bindSession: { session, secret } });
  assert.match(String(await socket.call({ getSession: { session } })), /interrupted/);
});

test("a release overtakes acquires that exceed the request quota", async () => {
  await using _ = await startCluster();
  await using own = new Client({ logger: SILENT_LOGGER });
  const grant = await own.lock("/released");
  execFileSync("lockstep", ["acl", "quota", "*", "--requests", "1"], { stdio: "pipe" });
  let [granted, grantedBeforeRelease] = [0, Infinity];
  const events = own.watch(grant.path);
  await events.next();
  for (let i = 0; i < 200; i++) own.lock(`/flood/${i}`).then(() => granted++, () => {});
  while (granted < 2) await sleep(20);
  void grant.release();
  for await (const { kind } of events) {
    grantedBeforeRelease = granted;
    if (kind === "grant_ended") break;
  }
  assert(grantedBeforeRelease < 10, `the release waited for ${grantedBeforeRelease} acquires`);
});

// A node pauses a stream after each request that it rejects, and for longer if it is pausing several.
test("an adopted lease is renewed while reads exceed the request quota", async () => {
  await using _ = await startCluster();
  await using clients = new AsyncDisposableStack();
  const all = Array.from({ length: 16 }, () => clients.use(new Client({ ttlMs: 8000, logger: SILENT_LOGGER })));
  await Promise.all(all.map((own) => own.getValue("/connected")));
  const { secret } = await all[0].acquireLease("/adopted", { ttlMs: 600_000 });
  execFileSync("lockstep", ["acl", "quota", "*", "--requests", "20"], { stdio: "pipe" });
  await all[0].adopt(secret, { marginMs: 0 }, async () => {
    for (const own of all) for (let i = 0; i < 500; i++) own.getValue("/flood").catch(() => {});
    await sleep(9000);
  });
});
