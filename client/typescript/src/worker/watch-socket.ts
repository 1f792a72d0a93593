// The socket that carries a cluster's watches. Regular confirmations keep proxies from closing it.

import { UnavailableError } from "../errors.js";
import type { StartWatch, WatchFrame, WatchRequest, Welcome } from "../messages.js";
import { errorFromProblem } from "./frames.js";
import type { Node } from "./nodes.js";
import { FRAME_TOO_LARGE, FrameSocket } from "./socket.js";

const CONFIRM_INTERVAL_MS = 3000;
const TIMEOUT_MS = 6000; // a node pauses the watches of a principal that uses too much CPU time

export interface WatchSocketListener {
  /** `epoch` identifies the log that positions on this socket refer to. */
  onOpen(epoch: string): void;
  /** Receives the frames of individual watches. */
  onFrame(frame: WatchFrame): void;
  /** Reports whether the watches up to this ID are up to date. */
  onConfirmation(kind: "confirmed" | "unconfirmed", throughID: number): void;
  onClose(error: Error): void;
}

export class WatchSocket extends FrameSocket<WatchRequest, WatchFrame> {
  readonly #node: Node;
  readonly #listener: WatchSocketListener;
  #lastID = 0;
  #isConfirming = false;
  #isConfirmationDue = false;
  #lastConfirmRequest = { throughID: 0, ageMs: 0 };

  constructor(node: Node, listener: WatchSocketListener) {
    super(node, "Watches", TIMEOUT_MS);
    this.#node = node;
    this.#listener = listener;
    node.sockets.watches = this;
  }

  /** Returns the watch ID. */
  start(request: StartWatch): number {
    const watch = ++this.#lastID;
    if (!this.write({ start: { ...request, watch } })) {
      queueMicrotask(() => this.error || this.#listener.onFrame({ watch, ended: { reason: "REASON_INVALID", detail: FRAME_TOO_LARGE } }));
    }
    return watch;
  }

  stop(watch: number): void {
    this.write({ stop: { watch } });
  }

  /** Requests a confirmation without waiting for the next tick. Calls share a request while one is in flight. */
  confirmSoon(): void {
    this.#isConfirmationDue = true;
    queueMicrotask(() => this.#isConfirmationDue && this.#requestConfirmation());
  }

  protected expectsData(): boolean {
    return this.#isConfirming;
  }

  protected override onWelcome({ clusterId, epoch }: Welcome): void {
    if (!clusterId) throw new UnavailableError("the node has not joined a cluster");
    this.#listener.onOpen(`${clusterId}/${epoch}`);
  }

  protected onFrame(frame: WatchFrame): void {
    if (!frame.confirmed && !frame.unconfirmed) return this.#listener.onFrame(frame);
    this.#isConfirming = false;
    const error = frame.unconfirmed && errorFromProblem(frame.unconfirmed);
    if (error && error.reason !== "busy") return this.close(error); // the node may be partitioned
    this.#listener.onConfirmation(error ? "unconfirmed" : "confirmed", this.#lastConfirmRequest.throughID);
    if (this.#isConfirmationDue && !error) this.#requestConfirmation();
  }

  protected onTick(): void {
    const last = this.#lastConfirmRequest;
    const isRecent = last.throughID === this.#lastID && this.ageMs - last.ageMs < CONFIRM_INTERVAL_MS;
    if (this.#isConfirmationDue || !isRecent) this.#requestConfirmation();
  }

  protected onClose(error: Error): void {
    this.#listener.onClose(error);
  }

  #requestConfirmation(): void {
    if (!this.welcome || this.error || this.#isConfirming) return;
    this.#isConfirming = true;
    this.#isConfirmationDue = false;
    this.#lastConfirmRequest = { throughID: this.#lastID, ageMs: this.ageMs };
    this.write({ confirm: {} });
    this.#node.openSocket(); // its keepalives detect an unresponsive node between confirmations
  }
}
