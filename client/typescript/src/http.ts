// JSON over kept HTTP/1.1 connections with TLS.

import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { createSecureContext, type SecureContext } from "node:tls";
import type { Config } from "./config.js";
import { ConfigError, DeniedError, ExhaustedError, NotAcquiredError, RefusedError, UnavailableError } from "./errors.js";
import { read, splitAddress } from "./files.js";
import { Name } from "./names.js";

const SERVER_NAME = "node.lockstep.internal";
const MAX_ANSWER = 1 << 20;
const MAX_IDLE = 32;
const IDLE_LASTS_MS = 20_000;
const REFUSALS: Record<number, typeof RefusedError> = { 401: DeniedError, 403: DeniedError, 409: NotAcquiredError, 429: ExhaustedError };

/** A node has not answered in time. */
export class Silence extends Error {}

export function loadTLS({ ca, cert, key }: Config): SecureContext {
  try {
    return createSecureContext({ minVersion: "TLSv1.3", ca: [read(ca)], ...(cert && { cert: [read(cert)], key: [read(key)] }) });
  } catch (error) {
    throw new ConfigError(`cannot use the certificates ${[ca, cert, key].filter(Boolean).join(", ")}: ${(error as Error).message}`);
  }
}

/** The connections to one node. */
export class Connections {
  readonly name: Name;
  readonly #address: string;
  readonly #headers: Record<string, string> = { "User-Agent": "lockstep-node", "Content-Type": "application/json" };
  readonly #agent = new Agent({
    keepAlive: true,
    maxFreeSockets: MAX_IDLE,
    timeout: IDLE_LASTS_MS,
    maxCachedSessions: 0, // a resumed session would keep a certificate that was renewed since
    servername: SERVER_NAME,
    rejectUnauthorized: true,
    ALPNProtocols: ["http/1.1"],
  });

  constructor(address: string, password: string) {
    this.#address = address;
    this.name = new Name(address);
    this.#agent.options.lookup = this.name.lookup;
    if (password) this.#headers.Authorization = `Bearer ${password}`;
  }

  /** Sets the certificates for new connections. */
  use(tls: SecureContext): void {
    this.#agent.options.secureContext = tls;
  }

  hasIdle(): boolean {
    return Object.values(this.#agent.freeSockets).some((sockets) => sockets?.some((socket) => !socket.destroyed));
  }

  closeIdle(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  /** Rejects with a Silence after `rpcTimeout.ms`. It waits again while `rpcTimeout.goOn` says so. */
  async post<T>(method: string, body: object, rpcTimeout: { ms: number; goOn?: () => boolean }, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const path = `/lockstep.v1.${method}`;
    const sent = request({ ...splitAddress(this.#address), method: "POST", path, headers: this.#headers, agent: this.#agent });
    const stop = () => sent.destroy(new Silence("no answer in time"));
    const timer = setInterval(() => rpcTimeout.goOn?.() || stop(), rpcTimeout.ms);
    signal?.addEventListener("abort", stop);
    try {
      return await new Promise<T>((resolve, reject) => {
        sent.on("error", reject).on("response", (response) => decode<T>(response).then(resolve, reject));
        sent.end(JSON.stringify(body));
      });
    } finally {
      clearInterval(timer);
      signal?.removeEventListener("abort", stop);
    }
  }
}

async function decode<T>(response: IncomingMessage): Promise<T> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    if ((text += chunk).length > MAX_ANSWER) throw new Error("the answer is too large");
  }
  const answer = JSON.parse(text);
  const [status = 0, reason = ""] = [response.statusCode, response.headers["lockstep-reason"]];
  if (status === 200) return answer;
  const Kind = status >= 500 || !reason ? UnavailableError : (REFUSALS[status] ?? RefusedError);
  throw new Kind(answer.message ?? `status ${status}`, String(reason));
}
