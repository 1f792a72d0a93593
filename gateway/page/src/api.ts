// The page's only contact with the cluster: the public HTTP API, at addresses relative to the page.
import { isPassword, randomSecret, secret } from "./credentials";
import { Store } from "./store";
import type * as v1 from "./v1";

/** Reads has the request and response of each method that can answer without a quorum. */
interface Reads {
  "LockService/GetWaitGraph": [v1.GetWaitGraphJson, v1.GetWaitGraphResponseJson];
  "LockService/ListLocks": [v1.ListLocksJson, v1.ListLocksResponseJson];
  "LockService/ListDeadlocks": [v1.ListDeadlocksJson, v1.ListDeadlocksResponseJson];
  "LockService/Explain": [v1.ExplainJson, v1.ExplainResponseJson];
  "SessionService/ListSessions": [v1.ListSessionsJson, v1.ListSessionsResponseJson];
  "ClusterService/GetACL": [v1.GetACLJson, v1.GetACLResponseJson];
}

interface Methods extends Reads {
  "LockService/ListHistory": [v1.ListHistoryJson, v1.ListHistoryResponseJson];
  "ClusterService/GetCluster": [v1.GetClusterJson, v1.GetClusterResponseJson];
  "ClusterService/ListMembers": [v1.ListMembersJson, v1.ListMembersResponseJson];
}

/** How long a request may take, in milliseconds. */
const timeout = 8000;

/** Failure is a request without a result. Its code and reason are those of docs/http.md. The reason is empty if no node has answered. */
export class Failure extends Error {
  constructor(
    readonly code: string,
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }

  /** transient reports whether the same request may succeed soon. */
  get transient(): boolean {
    return this.code === "unavailable" || this.code === "resource_exhausted";
  }
}

export function asFailure(error: unknown): Failure {
  if (error instanceof Failure) {
    return error;
  }
  const ownCommand = secret.value && !isPassword(secret.value) && error instanceof TypeError;
  return new Failure(
    "unavailable",
    "",
    ownCommand ? '"lockstep page" has stopped, or cannot be reached' : `${location.host} does not answer`,
  );
}

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

async function post(method: string, body: BodyInit, headers: Record<string, string>, signal = AbortSignal.timeout(timeout)) {
  const response = await fetch(`./lockstep.v1.${method}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", ...(secret.value && { Authorization: `Bearer ${secret.value}` }), ...headers },
    body,
    signal,
  });
  if (response.ok) {
    return response;
  }
  const reason = response.headers.get("Lockstep-Reason");
  if (!reason) {
    throw new Failure("unavailable", "", `a proxy answers with the status ${response.status}`);
  }
  const { code, message } = await response.json();
  throw new Failure(code, reason, message);
}

export async function call<M extends keyof Methods>(method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
  return (await post(method, JSON.stringify(request), {})).json();
}

/** check throws unless the secret is valid. */
export async function check(candidate: string): Promise<void> {
  await post("ClusterService/GetCluster", "{}", { Authorization: `Bearer ${candidate}` });
}

/** stale is true while no leader answers. Reads then return whatever the node has. */
export const stale = new Store(false);

/** read returns the current state if the cluster has a quorum, and otherwise the last one that the node knows. */
export async function read<M extends keyof Reads>(method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
  if (!stale.value) {
    try {
      return await call(method, request);
    } catch (error) {
      const failure = asFailure(error);
      if (failure.code !== "unavailable" || failure.reason === "busy") {
        throw failure;
      }
      stale.set(true);
    }
  }
  return call(method, { ...request, consistency: { staleNs: "-1" } });
}

/** inTurn runs a slow request in one tab at a time. A browser has only six HTTP/1.1 connections to a host, for all its tabs. */
export const inTurn = (name: string, task: () => Promise<unknown>) =>
  navigator.locks?.request(`${name} ${location.pathname}`, task) ?? task();

/** othersWait reports whether another tab waits for its turn. */
export async function othersWait(name: string): Promise<boolean> {
  return (await navigator.locks?.query())?.pending?.some((request) => request.name === `${name} ${location.pathname}`) ?? false;
}

/** probe finds out whether a leader answers again. If none does, the node hangs up, so that a proxy tries another node. */
export async function probe(): Promise<void> {
  if (stale.value) {
    await inTurn("probe", () => call("ClusterService/ListMembers", {}));
    stale.set(false);
  }
}

/** persist repeats an idempotent request through an election. */
async function persist(method: string, request: object, headers: Record<string, string>): Promise<Response> {
  const deadline = performance.now() + timeout;
  for (;;) {
    try {
      return await post(method, JSON.stringify(request), headers);
    } catch (error) {
      if (asFailure(error).code !== "unavailable" || performance.now() > deadline) {
        throw error;
      }
      await sleep(500);
    }
  }
}

/** revoke revokes one grant, and reports whether it has ended already. The token keeps it from hitting a later holder. */
export async function revoke(request: v1.RevokeJson): Promise<boolean> {
  const opening: v1.OpenSessionJson = { secret: randomSecret(), ttlNs: String(30e9), graceNs: String(5e9), label: "the page" };
  const opened = await persist("SessionService/OpenSession", opening, {});
  const session = { "Lockstep-Session": opened.headers.get("Lockstep-Session") ?? "" };
  try {
    const response = await persist("LockService/Revoke", { ...request, header: { sequence: 1 } }, session);
    const { revoked }: v1.RevokeResponseJson = await response.json();
    return !revoked?.number;
  } finally {
    persist("SessionService/EndSession", { header: { sequence: 2 } }, session).catch(() => {}); // otherwise it expires
  }
}

// A message of a stream has a byte of flags and four bytes of length (https://connectrpc.com/docs/protocol#streaming-request).
const envelopeBytes = 5;
const endOfStream = 2;

function concat(first: Uint8Array, second: Uint8Array): Uint8Array<ArrayBuffer> {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}

/** watch yields the frames of a watch until it ends, or until the signal aborts it. */
export async function* watch(request: v1.StartWatchJson, signal: AbortSignal): AsyncGenerator<v1.WatchFrameJson> {
  const body = concat(new Uint8Array(envelopeBytes), new TextEncoder().encode(JSON.stringify(request)));
  new DataView(body.buffer).setUint32(1, body.length - envelopeBytes);
  const response = await post("LockService/Watch", body, { "Content-Type": "application/connect+json" }, signal);
  const reader = response.body!.getReader();
  let buffer = new Uint8Array();

  async function take(length: number): Promise<Uint8Array> {
    while (buffer.length < length) {
      const { value } = await reader.read();
      if (!value) {
        throw new Failure("unavailable", "", "the connection has ended");
      }
      buffer = concat(buffer, value);
    }
    const taken = buffer.slice(0, length);
    buffer = buffer.subarray(length);
    return taken;
  }

  for (;;) {
    const envelope = await take(envelopeBytes);
    const message = JSON.parse(new TextDecoder().decode(await take(new DataView(envelope.buffer).getUint32(1))));
    if (envelope[0] & endOfStream) {
      throw new Failure(message.error?.code ?? "unavailable", "", message.error?.message ?? "the watch has ended");
    }
    yield message;
  }
}
