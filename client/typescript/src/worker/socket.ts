// A WebSocket that carries one stream of the native protocol. See docs/reference/websocket-api.md.

import type { IncomingMessage } from "node:http";
import type { SecureContext, TLSSocket } from "node:tls";
import { WebSocket } from "ws";
import { now } from "../clock.js";
import { ConfigError, DeniedError, UnavailableError } from "../errors.js";
import type { Welcome } from "../messages.js";
import type { Config } from "../types.js";
import { errorFromProblem } from "./frames.js";
import { connectTLS } from "./tls.js";

/** Timeouts are counted in ticks, so that a process pause is not mistaken for an unresponsive node. */
export const TICK_INTERVAL_MS = 250;
const DEFAULT_SERVER_NAME = "node.lockstep.internal";
const UNUSED_TIMEOUT_MS = 20_000;
/** A node only responds to a complete message, so on a slow network a larger one would look like a failure. */
const MAX_BATCH_LENGTH = 8 << 10;
/** A node closes the socket if a message exceeds 1 MiB. */
const MAX_FRAME_BYTES = 768 << 10;
const MAX_RESPONSE_BYTES = 256 << 20; // the state of a session with 100,000 locks that have the longest paths and links
const MAX_ERROR_LENGTH = 64 << 10;
/** From a proxy, other statuses may only mean that no node is available. */
const UPGRADE_REJECTED_STATUSES = [400, 403, 405, 426, 501];
const PROXY_ADVICE = "it must use HTTP/1.1, and forward the Upgrade header and the Connection header";

export const FRAME_TOO_LARGE = `the request is too large: the limit is ${MAX_FRAME_BYTES} bytes`;

/** The node, or a proxy in front of it, does not support WebSockets. */
export class UpgradeError extends ConfigError {}

/** The node that a socket connects to. */
export interface SocketTarget {
  readonly host: string;
  readonly port: number;
  readonly config: Config;
  readonly loadTLSContext: () => SecureContext;
  /** Throws if the node must not be used. */
  acceptWelcome(welcome: Welcome): void;
}

/** Sends frames in batches, and closes itself if the node is unresponsive. It never reconnects. */
export abstract class FrameSocket<Sent, Received> {
  /** How long the socket has been waiting for data. */
  idleMs = 0;
  ageMs = 0;
  lastDataAt = -Infinity;
  /** Why the socket is closed. */
  error?: Error;
  /** Frames are only sent after this has been accepted, so that they never reach the wrong cluster. */
  welcome?: Welcome;
  #unusedMs = 0;
  #hasCompletedMessage = false;
  #unsentFrames: string[] = [];
  #connection?: TLSSocket;
  #webSocket?: WebSocket;
  readonly #ticker = setInterval(() => this.#tick(), TICK_INTERVAL_MS);

  constructor(
    readonly target: SocketTarget,
    stream: "Requests" | "Watches",
    readonly timeoutMs: number,
  ) {
    try {
      this.#connect(stream);
    } catch (error) {
      queueMicrotask(() => this.close(error as Error));
    }
  }

  /** Reports whether the node should be sending data. */
  protected abstract expectsData(): boolean;
  protected abstract onFrame(frame: Received): void;
  protected abstract onTick(): void;
  protected abstract onClose(error: Error): void;
  protected onWelcome(_welcome: Welcome): void {}
  /** Called for each part of a large message. */
  protected onPartialMessage(): void {}

  close(error: Error = new Error("the connection was closed")): void {
    if (this.error) return;
    this.error = error;
    clearInterval(this.#ticker);
    this.#webSocket?.terminate();
    this.#connection?.destroy();
    this.onClose(error);
  }

  /** Queues a frame for the next message, and returns its length. It returns 0 if the frame is too large to send. */
  protected write(frame: Sent): number {
    const text = JSON.stringify(frame);
    if (text.length > MAX_BATCH_LENGTH && Buffer.byteLength(text) > MAX_FRAME_BYTES) return 0;
    this.#unusedMs = 0;
    if (this.#unsentFrames.push(text) === 1 && this.welcome) setImmediate(this.#flush);
    return text.length;
  }

  readonly #flush = (): void => {
    if (this.error) return;
    let batch = "";
    for (const text of this.#unsentFrames) {
      if (batch && batch.length + text.length > MAX_BATCH_LENGTH) {
        this.#webSocket!.send(`${batch}]`);
        batch = "";
      }
      batch += (batch ? "," : "[") + text;
    }
    if (batch) this.#webSocket!.send(`${batch}]`);
    this.#unsentFrames = [];
  };

  #connect(stream: string): void {
    const { host, port, config, loadTLSContext } = this.target;
    const serverName = config.serverName || DEFAULT_SERVER_NAME;
    const headers: Record<string, string> = { Host: serverName, "User-Agent": "lockstep-node" };
    if (config.password) headers.Authorization = `Bearer ${config.password}`;
    const connection = connectTLS(host, port, serverName, loadTLSContext);
    const resetIdleTime = () => (this.idleMs = 0);
    const close = (error: Error) => this.close(error);
    this.#connection = connection.once("connect", resetIdleTime).once("secureConnect", resetIdleTime).on("error", close);
    const options = { createConnection: () => connection, headers, perMessageDeflate: false, maxPayload: MAX_RESPONSE_BYTES };
    this.#webSocket = new WebSocket(`wss://${DEFAULT_SERVER_NAME}/lockstep.v1.Stream/${stream}`, options)
      .on("open", () => connection.on("data", () => this.#recordData()))
      .on("message", (data) => this.#handleMessage(data as Buffer))
      .on("unexpected-response", (_, response) => void readUpgradeFailure(response).then(close, close))
      .on("error", close)
      .on("close", () => this.close());
  }

  /** Runs after the library has delivered the messages that this data completes. */
  #recordData(): void {
    this.idleMs = 0;
    this.lastDataAt = now();
    if (!this.#hasCompletedMessage) this.onPartialMessage();
    this.#hasCompletedMessage = false;
  }

  #handleMessage(data: Buffer): void {
    this.#hasCompletedMessage = true;
    if (this.error) return;
    let frames: Received[];
    try {
      frames = JSON.parse(data.toString());
      if (!Array.isArray(frames)) throw new Error("the node sent an invalid message");
      if (!this.welcome) return this.#handleWelcome(frames[0] as Welcome);
    } catch (error) {
      return this.close(error as Error);
    }
    for (const frame of frames) if (!this.error) this.onFrame(frame);
  }

  #handleWelcome(welcome: Welcome): void {
    if (welcome.problem) throw errorFromProblem(welcome.problem);
    this.target.acceptWelcome(welcome);
    this.welcome = welcome;
    setImmediate(this.#flush);
    this.onWelcome(welcome);
  }

  #tick(): void {
    const isWaiting = !this.welcome || this.expectsData();
    this.ageMs += TICK_INTERVAL_MS;
    this.idleMs = isWaiting ? this.idleMs + TICK_INTERVAL_MS : 0;
    this.#unusedMs = isWaiting ? 0 : this.#unusedMs + TICK_INTERVAL_MS;
    if (this.idleMs > this.timeoutMs) this.close(new Error("request timed out"));
    else if (this.#unusedMs >= UNUSED_TIMEOUT_MS) this.close();
    else this.onTick();
  }
}

async function readUpgradeFailure(response: IncomingMessage): Promise<Error> {
  const reason = response.headers["lockstep-reason"] as string | undefined;
  if (!reason) {
    const status = `proxy returned HTTP status ${response.statusCode}`;
    const isRejected = UPGRADE_REJECTED_STATUSES.includes(response.statusCode!);
    return isRejected ? new UpgradeError(`${status}: ${PROXY_ADVICE}`) : new UnavailableError(status);
  }
  if (reason === "unknown_method") return new UpgradeError("the node is older than 0.3.0: upgrade the nodes before their clients");
  if (reason === "upgrade_required") return new UpgradeError(`a proxy blocks WebSockets: ${PROXY_ADVICE}`);
  let text = "";
  for await (const part of response.setEncoding("utf8")) text = (text + part).slice(0, MAX_ERROR_LENGTH);
  const { code, message } = JSON.parse(text) as { code: string; message: string };
  return new (["unauthenticated", "permission_denied"].includes(code) ? DeniedError : UnavailableError)(message, reason);
}
