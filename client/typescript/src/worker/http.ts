// Connect protocol client using JSON over persistent HTTP/1.1 connections with TLS.

import { readFileSync } from "node:fs";
import type { ClientRequest, IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { checkServerIdentity, createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { splitAddress } from "../address.js";
import * as errors from "../errors.js";
import { isPEM } from "../protocol.js";
import type { Config } from "../types.js";
import { CachingResolver } from "./dns.js";

/** A JSON-encoded api/lockstep/v1 message. */
export type Json = any;

/** Turns END_REASON_HOLD_EXPIRED into hold_expired. */
export const parseEnum = (name = "") => name.split("_").slice(2).join("_").toLowerCase();

export const nanoseconds = (ms: number) => Math.round(ms * 1e6);

/** Turns a log position into a comparable number. A missing position is 0. */
export const positionKey = (position: Json) => (BigInt(position?.index ?? 0) << 32n) + BigInt(position?.ordinal ?? 0);

/** Attaches the traceparent header to a request body across retries. Symbol keys are not serialized. */
export const TRACEPARENT = Symbol("traceparent");

/** The connection pool size. Heartbeats and streams don't count toward it. */
export const POOL_SIZE = 6;
const DEFAULT_SERVER_NAME = "node.lockstep.internal";
const MAX_RESPONSE_BYTES = 64 << 20; // the state of a session with 100,000 locks
const IDLE_CONNECTION_TIMEOUT_MS = 20_000;
const IDLE_TICK_INTERVAL_MS = 250;
const VERIFY_INTERVAL_MS = 5000;
const END_OF_STREAM_FLAG = 2;

const ERRORS_BY_REASON: Record<string, typeof errors.LockstepError> = {
  "": errors.UnavailableError,
  not_bound: errors.UnavailableError,
  too_slow: errors.UnavailableError,
  adopted: errors.NotAcquiredError,
  deadlock: errors.DeadlockError,
  wait_die: errors.DeadlockError,
  version_mismatch: errors.ValueChangedError,
  moved: errors.RejectedError,
  moving: errors.RejectedError,
  already_run: errors.RejectedError,
  run_active: errors.RejectedError,
  run_unknown: errors.RejectedError,
  run_too_old: errors.RunRejectedError,
};
const ERRORS_BY_CODE: Record<string, typeof errors.LockstepError> = {
  unauthenticated: errors.DeniedError,
  permission_denied: errors.DeniedError,
  aborted: errors.NotAcquiredError,
  resource_exhausted: errors.ExhaustedError,
  invalid_argument: errors.RejectedError,
  failed_precondition: errors.RejectedError,
  not_found: errors.RejectedError,
};

/** Maps a Connect error code to a client error. */
export function errorFromCode(code = "", message = "the stream has ended", reason = ""): errors.LockstepError {
  return new (ERRORS_BY_REASON[reason] ?? ERRORS_BY_CODE[code] ?? errors.UnavailableError)(message, reason);
}

/** The CA certificates that each context trusts, as PEM blocks. */
const trustedCAs = new WeakMap<SecureContext, string[]>();

/** Returns a function that reloads rotated certificates. Errors never include the PEM contents. */
export function newCertificateLoader(config: Config): () => SecureContext {
  const given = [config.ca, config.cert, config.key].filter(Boolean);
  let [context, loaded]: [SecureContext | undefined, string] = [undefined, ""];
  return () => {
    try {
      const texts = given.map((value) => (isPEM(value) ? value : readFileSync(value, "utf8")));
      if (!texts.every(isPEM)) throw new Error("file is not in PEM format");
      // Allow trusting an intermediate CA without its root.
      const options = { ca: texts[0], cert: texts[1], key: texts[2], allowPartialTrustChain: true };
      if (texts.join() !== loaded) {
        context = createSecureContext(options);
        trustedCAs.set(context, texts[0]?.match(/-----BEGIN CERTIFICATE-----[^-]+/g) ?? []);
      }
      loaded = texts.join();
    } catch (error) {
      const files = given.filter((value) => !isPEM(value)).join(", ") || "from PEM text";
      if (!context) throw new errors.ConfigError(`failed to load certificates ${files}: ${(error as Error).message}`);
    }
    return context!;
  };
}

export interface RpcRequest {
  method: string;
  body: Json;
  session?: string;
  /** The maximum time to wait for data from the node. */
  timeoutMs: number;
  /** Called several times per second while waiting for data. */
  onIdle(ms: number): void;
  signal?: AbortSignal;
}

/** The connections to one node. */
export class ConnectionPool {
  readonly resolver: CachingResolver;
  readonly #headers: Record<string, string>;
  readonly #agent: Agent;

  constructor(readonly address: string, config: Config, readonly loadTLSContext: () => SecureContext) {
    const servername = config.serverName || DEFAULT_SERVER_NAME;
    this.resolver = new CachingResolver(address);
    this.#headers = { Host: servername, "User-Agent": "lockstep-node" };
    if (config.password) this.#headers.Authorization = `Bearer ${config.password}`;
    this.#agent = new Agent({
      keepAlive: true,
      maxFreeSockets: POOL_SIZE + 1,
      timeout: IDLE_CONNECTION_TIMEOUT_MS,
      maxCachedSessions: 0, // TLS resumption would keep using a rotated certificate
      servername,
      rejectUnauthorized: true,
      // Only check DNS names, because many CAs don't validate the common name.
      checkServerIdentity: (name, certificate) =>
        checkServerIdentity(name, { ...certificate, subject: { ...certificate.subject, CN: "" } }),
      ALPNProtocols: ["http/1.1"],
      lookup: this.resolver.lookup,
    });
  }

  closeIdle(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  closeAll(): void {
    this.#agent.destroy();
  }

  async post(rpc: RpcRequest): Promise<Json> {
    const parts = [];
    let size = 0;
    for await (const part of this.#readBody(rpc, "json", Buffer.from(JSON.stringify(rpc.body)))) {
      parts.push(part);
      size += part.length;
      if (size > MAX_RESPONSE_BYTES) throw new Error("response is too large");
    }
    return JSON.parse(Buffer.concat(parts).toString());
  }

  /** Yields the messages of a stream, and throws at its end. */
  async *stream(rpc: RpcRequest): AsyncGenerator<Json, never> {
    const envelope = Buffer.from(`\0\0\0\0\0${JSON.stringify(rpc.body)}`);
    envelope.writeUInt32BE(envelope.length - 5, 1);
    let [parts, size, needed] = [[] as Buffer[], 0, 5];
    for await (const part of this.#readBody(rpc, "connect+json", envelope)) {
      parts.push(part);
      size += part.length;
      while (size >= needed) {
        const buffer = parts.length > 1 ? Buffer.concat(parts) : parts[0]!;
        needed = 5 + buffer.readUInt32BE(1);
        if (needed > MAX_RESPONSE_BYTES) throw new Error("response is too large");
        if (size < needed) break;
        const message = JSON.parse(buffer.toString("utf8", 5, needed));
        const { error, metadata } = message;
        if (buffer[0]! & END_OF_STREAM_FLAG) throw errorFromCode(error?.code, error?.message, metadata?.["Lockstep-Reason"]?.[0]);
        [parts, size, needed] = [[buffer.subarray(needed)], size - needed, 5];
        yield message;
      }
    }
    throw new Error("stream ended unexpectedly");
  }

  async *#readBody(rpc: RpcRequest, media: string, body: Buffer): AsyncGenerator<Buffer> {
    const sent = this.#startRequest(rpc, media);
    let idleMs = 0; // counted in ticks to exclude process pauses
    const timer = setInterval(() => {
      idleMs += IDLE_TICK_INTERVAL_MS;
      if (idleMs >= rpc.timeoutMs) sent.destroy(new Error("request timed out"));
      else rpc.onIdle(idleMs);
    }, IDLE_TICK_INTERVAL_MS);
    const resetIdleTime = () => {
      idleMs = 0;
      timer.refresh();
    };
    sent.once("socket", (socket) => {
      if (!sent.reusedSocket) socket.once("connect", resetIdleTime).once("secureConnect", resetIdleTime);
    });
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => sent.on("error", reject).on("response", resolve).end(body));
      if (response.statusCode !== 200) throw await readErrorResponse(response);
      for await (const part of response) {
        idleMs = -Infinity;
        yield part;
        resetIdleTime();
      }
    } finally {
      clearInterval(timer);
    }
  }

  #startRequest({ method, body, session, signal }: RpcRequest, media: string): ClientRequest {
    const agent = this.#agent;
    if (!Object.values(agent.freeSockets).some((free) => free?.some((item) => !item.destroyed)))
      agent.options.secureContext = this.loadTLSContext();
    const headers: Record<string, string> = { ...this.#headers, "Content-Type": `application/${media}` };
    if (session) headers["Lockstep-Session"] = session;
    if (body[TRACEPARENT]) headers.traceparent = body[TRACEPARENT];
    const context = agent.options.secureContext!;
    const sent = request({ ...splitAddress(this.address), method: "POST", path: `/lockstep.v1.${method}`, headers, agent, signal });
    return sent.once("socket", (socket) => {
      if (!sent.reusedSocket) socket.once("secureConnect", () => this.#closeWhenUntrusted(socket as TLSSocket, context));
    });
  }

  /** Closes a connection once the node certificate has expired, or a CA has been removed since the handshake. */
  #closeWhenUntrusted(socket: TLSSocket, context: SecureContext): void {
    const expires = Date.parse(socket.getPeerCertificate().valid_to);
    const timer = setInterval(() => {
      const current = trustedCAs.get(this.loadTLSContext());
      if (Date.now() > expires || trustedCAs.get(context)?.some((ca) => !current?.includes(ca))) socket.destroy();
    }, VERIFY_INTERVAL_MS).unref();
    socket.once("close", () => clearInterval(timer));
  }
}

async function readErrorResponse(response: IncomingMessage): Promise<Error> {
  let text = "";
  for await (const part of response.setEncoding("utf8")) text = (text + part).slice(0, 1 << 20);
  const reason = response.headers["lockstep-reason"];
  if (!reason) return new errors.UnavailableError(`proxy returned HTTP status ${response.statusCode}`);
  const { code, message } = JSON.parse(text);
  return errorFromCode(code, message, String(reason));
}
