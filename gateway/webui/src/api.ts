// A client for the public HTTP API. URLs are relative, so the UI works behind a proxy prefix.
import { isPassword, randomSecret, secret } from "./credentials";
import { Store } from "./store";
import type * as v1 from "./v1";

/** StaleReadMethods lists the request and response types for methods that support stale reads. */
interface StaleReadMethods {
  "LockService/GetWaitGraph": [v1.GetWaitGraphJson, v1.GetWaitGraphResponseJson];
  "LockService/ListLocks": [v1.ListLocksJson, v1.ListLocksResponseJson];
  "LockService/ListDeadlocks": [v1.ListDeadlocksJson, v1.ListDeadlocksResponseJson];
  "LockService/Explain": [v1.ExplainJson, v1.ExplainResponseJson];
  "RateLimitService/ListLimiters": [v1.ListLimitersJson, v1.ListLimitersResponseJson];
  "RunService/ListJobs": [v1.ListJobsJson, v1.ListJobsResponseJson];
  "RunService/SearchRuns": [v1.SearchRunsJson, v1.SearchRunsResponseJson];
  "SessionService/ListSessions": [v1.ListSessionsJson, v1.ListSessionsResponseJson];
  "ClusterService/GetACL": [v1.GetACLJson, v1.GetACLResponseJson];
}

interface ApiMethods extends StaleReadMethods {
  "LockService/ListHistory": [v1.ListHistoryJson, v1.ListHistoryResponseJson];
  "ClusterService/GetCluster": [v1.GetClusterJson, v1.GetClusterResponseJson];
  "ClusterService/GetRoutes": [v1.GetRoutesJson, v1.GetRoutesResponseJson];
  "ClusterService/GetStatus": [v1.GetStatusJson, v1.GetStatusResponseJson];
  "ClusterService/ListMembers": [v1.ListMembersJson, v1.ListMembersResponseJson];
}

const requestTimeoutMs = 8000;

/** ApiError is an API error (see docs/reference/errors.md). The reason is empty if no node responded. */
export class ApiError extends Error {
  constructor(
    readonly code: string,
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }

  /** isDenied is true if a change to the ACL could make the request succeed. */
  get isDenied(): boolean {
    return this.reason === "forbidden";
  }

  get isTransient(): boolean {
    return this.code === "unavailable" || this.code === "resource_exhausted" || this.reason === "moved";
  }
}

export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) {
    return error;
  }
  const ownCommand = secret.value && !isPassword(secret.value) && error instanceof TypeError;
  return new ApiError("unavailable", "", ownCommand ? '"lockstep ui" has stopped or is unreachable' : `${location.host} is not responding`);
}

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** withTabLock runs a slow request in one tab at a time, because all tabs share six HTTP/1.1 connections per host. */
export const withTabLock = (name: string, task: () => Promise<unknown>) =>
  navigator.locks?.request(`${name} ${location.pathname}`, task) ?? task();

export async function hasTabLockWaiters(name: string): Promise<boolean> {
  return (await navigator.locks?.query())?.pending?.some((request) => request.name === `${name} ${location.pathname}`) ?? false;
}

// Each stream message starts with a flags byte and a four-byte length (https://connectrpc.com/docs/protocol#streaming-request).
const envelopeBytes = 5;
const endOfStreamFlag = 2;

function concat(first: Uint8Array, second: Uint8Array): Uint8Array<ArrayBuffer> {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}

/** proxiedClusters is the comma-separated list of clusters that uiproxy forwards to. It is empty if a node serves the UI. */
export const proxiedClusters = new Store("");

/** Api sends requests to one cluster. */
export class Api {
  /** isStale is true while no leader is reachable. Reads then return the node's local state. */
  readonly isStale = new Store(false);

  /** The name is empty for the home cluster. */
  constructor(private readonly name: string) {}

  /** cluster is the name to use in URLs and labels. It is empty unless the UI is connected to a federation. */
  get cluster(): string {
    return this.name || decodeURIComponent(proxiedClusters.value.split(",")[0]);
  }

  async getCluster(): Promise<v1.ClusterJson | undefined> {
    const { cluster } = await this.call("ClusterService/GetCluster", {});
    if (this.name && cluster?.name !== this.name) {
      throw new ApiError("unavailable", "", `the configured address now belongs to cluster ${cluster?.name}`);
    }
    return cluster;
  }

  private async post(method: string, body: BodyInit, headers: Record<string, string>, signal = AbortSignal.timeout(requestTimeoutMs)) {
    const response = await fetch(`./lockstep.v1.${method}`, {
      method: "POST",
      headers: {
        "Content-Type": "application/json",
        ...(secret.value && { Authorization: `Bearer ${secret.value}` }),
        ...(this.name && { "Lockstep-Cluster": encodeURIComponent(this.name) }),
        ...headers,
      },
      body,
      signal,
    });
    proxiedClusters.set(response.headers.get("Lockstep-Clusters") ?? proxiedClusters.value);
    if (response.ok) {
      return response;
    }
    const reason = response.headers.get("Lockstep-Reason");
    if (!reason) {
      throw new ApiError("unavailable", "", `the proxy returned HTTP ${response.status}`);
    }
    const { code, message } = await response.json();
    throw new ApiError(code, reason, message);
  }

  async call<M extends keyof ApiMethods>(method: M, request: ApiMethods[M][0]): Promise<ApiMethods[M][1]> {
    return (await this.post(method, JSON.stringify(request), {})).json();
  }

  /** checkSecret throws if the server does not accept the secret. */
  async checkSecret(candidate: string): Promise<void> {
    await this.post("ClusterService/GetCluster", "{}", { Authorization: `Bearer ${candidate}` });
  }

  /** read performs a linearizable read, and falls back to a stale read if the cluster has no quorum. */
  async read<M extends keyof StaleReadMethods>(method: M, request: ApiMethods[M][0]): Promise<ApiMethods[M][1]> {
    if (!this.isStale.value) {
      try {
        return await this.call(method, request);
      } catch (error) {
        const failure = toApiError(error);
        if (failure.code !== "unavailable" || failure.reason === "busy" || failure.reason === "moving") {
          throw failure;
        }
        this.isStale.set(true);
      }
    }
    return this.call(method, { ...request, consistency: { maxStalenessNs: "-1" } });
  }

  /** probeLeader checks whether a leader is back. If not, the node closes the connection so that a proxy tries another node. */
  async probeLeader(): Promise<void> {
    if (this.isStale.value) {
      await withTabLock("probe", () => this.call("ClusterService/ListMembers", {}));
      this.isStale.set(false);
    }
  }

  /**
   * skipWhileDenied wraps a request that is made repeatedly. Once it is denied, it is only sent again if the ACL
   * has changed, because every denied request adds an entry to the audit log.
   */
  skipWhileDenied<T>(request: () => Promise<T>): () => Promise<T> {
    let denial: ApiError | undefined;
    let triedVersion: string | undefined;
    return async () => {
      if (denial) {
        const { version = "0" } = (await this.read("ClusterService/GetACL", {})).acl ?? {};
        if (version === triedVersion) {
          throw denial;
        }
        denial = undefined;
        triedVersion = version;
      }
      try {
        return await request();
      } catch (error) {
        denial = error instanceof ApiError && error.isDenied ? error : undefined;
        throw error;
      }
    };
  }

  /** postWithRetry retries an idempotent request for long enough to ride out a leader election. */
  private async postWithRetry(method: string, request: object, headers: Record<string, string>): Promise<Response> {
    const deadline = performance.now() + requestTimeoutMs;
    for (;;) {
      try {
        return await this.post(method, JSON.stringify(request), headers);
      } catch (error) {
        if (toApiError(error).code !== "unavailable" || performance.now() > deadline) {
          throw error;
        }
        await sleep(500);
      }
    }
  }

  /** revoke revokes the grant with the given token, and reports whether the lock was released immediately. */
  async revoke(request: v1.RevokeJson): Promise<boolean> {
    const opening: v1.OpenSessionJson = { secret: randomSecret(), ttlNs: String(30e9), graceNs: String(5e9), label: "web UI" };
    const opened = await this.postWithRetry("SessionService/OpenSession", opening, {});
    const session = { "Lockstep-Session": opened.headers.get("Lockstep-Session") ?? "" };
    try {
      const response = await this.postWithRetry("LockService/Revoke", { ...request, header: { sequence: 1 } }, session);
      const { revoked }: v1.RevokeResponseJson = await response.json();
      return !revoked?.revocationNumber;
    } finally {
      this.postWithRetry("SessionService/EndSession", { header: { sequence: 2 } }, session).catch(() => {}); // best effort; the session has a TTL
    }
  }

  /** watch yields frames until the stream closes or the signal is aborted. */
  async *watch(request: v1.WatchSetJson, signal: AbortSignal): AsyncGenerator<v1.WatchFrameJson> {
    const body = concat(new Uint8Array(envelopeBytes), new TextEncoder().encode(JSON.stringify(request)));
    new DataView(body.buffer).setUint32(1, body.length - envelopeBytes);
    const response = await this.post("LockService/Watch", body, { "Content-Type": "application/connect+json" }, signal);
    const reader = response.body!.getReader();
    let buffer = new Uint8Array();

    async function readBytes(length: number): Promise<Uint8Array> {
      while (buffer.length < length) {
        const { value } = await reader.read();
        if (!value) {
          throw new ApiError("unavailable", "", "the connection was closed");
        }
        buffer = concat(buffer, value);
      }
      const taken = buffer.slice(0, length);
      buffer = buffer.subarray(length);
      return taken;
    }

    for (;;) {
      const envelope = await readBytes(envelopeBytes);
      const message = JSON.parse(new TextDecoder().decode(await readBytes(new DataView(envelope.buffer).getUint32(1))));
      if (envelope[0] & endOfStreamFlag) {
        throw new ApiError(message.error?.code ?? "unavailable", "", message.error?.message ?? "the watch was closed");
      }
      yield message;
    }
  }
}

export const homeApi = new Api("");
const apisByCluster = new Map<string, Api>();

export function apiOf(name: string): Api {
  if (!apisByCluster.has(name)) {
    apisByCluster.set(name, new Api(name));
  }
  return apisByCluster.get(name)!;
}
