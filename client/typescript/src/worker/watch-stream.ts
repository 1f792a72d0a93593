// Multiplexes all of a cluster's watches onto one socket, and resumes them after a failover.

import { LockstepError, UnavailableError } from "../errors.js";
import type { WatchFrame } from "../messages.js";
import type { LockEvent } from "../types.js";
import { backOffMs, type ClusterLink } from "./link.js";
import type { Node } from "./nodes.js";
import type { PathScope, RoutingTable } from "./routes.js";
import type { Condition } from "./sync.js";
import { WatchSocket } from "./watch-socket.js";
import { parseEvent, type TopicWatch, type WatchConnection, WatchTopic } from "./watch-topic.js";

const MAX_BUFFERED_EVENTS = 4096;
const IDLE_SOCKET_TIMEOUT_MS = 10_000;
const SOCKET_UNUSED = new Error("the socket is no longer needed");

const streamsByLink = new WeakMap<ClusterLink, WatchStream>();

/** A watch on one cluster. It detaches from the stream while its buffer is full, so it cannot block other watches. */
export class ClusterWatch implements TopicWatch {
  resumeAfter = 0n;
  /** The log that `resumeAfter` refers to. */
  epoch = "";
  error?: unknown;
  /** Delivered before any events. `table` is set if other clusters may own part of the scope. */
  listing?: { locks: LockEvent[]; table?: RoutingTable };
  readonly events: LockEvent[] = [];
  readonly #stream: WatchStream;
  #isUnconfirmed = false;

  constructor(
    readonly link: ClusterLink,
    readonly scope: PathScope,
    readonly changed: Condition,
    readonly awaitsConfirmation: boolean,
  ) {
    this.#stream = streamsByLink.get(link) ?? new WatchStream(link);
    streamsByLink.set(link, this.#stream);
  }

  resume(): void {
    if (!this.listing) this.#stream.add(this);
  }

  unsubscribe(error?: unknown): void {
    this.error ??= error;
    this.#stream.remove(this);
    this.changed.notify();
  }

  setListing(listing: ClusterWatch["listing"], position: bigint): void {
    this.resumeAfter = position;
    this.listing = listing;
    this.events.length = 0; // the listing replaces them
    this.changed.notify();
  }

  pushEvents(events: LockEvent[]): void {
    this.events.push(...events);
    if (this.events.length >= MAX_BUFFERED_EVENTS) this.unsubscribe();
    this.changed.notify();
  }

  reportConfirmation(kind: "confirmed" | "unconfirmed"): void {
    if (kind === "confirmed" || !this.#isUnconfirmed) this.pushEvents([parseEvent(kind, { path: this.scope[0] })]);
    this.#isUnconfirmed = kind === "unconfirmed";
  }
}

class WatchStream {
  readonly #topicsByWatch = new Map<ClusterWatch, WatchTopic>();
  readonly #topicsByScope = new Map<string, WatchTopic>();
  /** The topics whose subscriptions have to be updated. */
  readonly #changedTopics = new Set<WatchTopic>();
  /** Set while the socket is open. */
  #connection?: WatchConnection & { epoch: string };
  #isRunning = false;
  #failureCount = 0;
  #updateTimer?: NodeJS.Timeout;
  #idleTimer?: NodeJS.Timeout;

  constructor(readonly link: ClusterLink) {}

  add(watch: ClusterWatch): void {
    if (this.#topicsByWatch.has(watch)) return;
    const topic = this.#topicsByScope.getOrInsertComputed(String(watch.scope), () => new WatchTopic(watch.scope));
    this.#topicsByWatch.set(watch, topic);
    this.#checkEpoch(watch);
    topic.add(watch);
    this.#markChanged(topic);
    clearTimeout(this.#idleTimer);
    if (!this.#isRunning) void this.#run();
  }

  remove(watch: ClusterWatch): void {
    const topic = this.#topicsByWatch.get(watch);
    if (!topic) return;
    this.#topicsByWatch.delete(watch);
    topic.remove(watch);
    if (!topic.watches.size) this.#topicsByScope.delete(String(watch.scope));
    this.#markChanged(topic);
    if (this.#topicsByWatch.size) return;
    this.#idleTimer = setTimeout(() => this.#connection?.socket.close(SOCKET_UNUSED), IDLE_SOCKET_TIMEOUT_MS);
  }

  /** A restore invalidates positions. */
  #checkEpoch(watch: ClusterWatch): void {
    if (!this.#connection || watch.epoch === this.#connection.epoch) return;
    watch.epoch = this.#connection.epoch;
    watch.resumeAfter = 0n;
  }

  #markChanged(topic: WatchTopic): void {
    if (!this.#connection) return;
    this.#changedTopics.add(topic);
    this.#updateTimer ??= setTimeout(() => this.#updateSubscriptions(), backOffMs(this.#failureCount));
  }

  /** Running watches come first, so that a limit rejects only new ones. */
  #updateSubscriptions(): void {
    const connection = this.#connection;
    this.#updateTimer = undefined;
    if (!connection) return;
    for (const topic of this.#changedTopics) topic.resumeWatches(connection);
    for (const topic of this.#changedTopics) topic.requestListing(connection);
    this.#changedTopics.clear();
  }

  async #run(): Promise<void> {
    using _ = this.link.monitorNode();
    this.#isRunning = true;
    while (this.#topicsByWatch.size && !this.link.isClosed) {
      try {
        const node = await this.link.chooseNode();
        const error = await this.#readSocket(node);
        if (error !== SOCKET_UNUSED) this.#handleError(this.link.recordFailure(node, error));
      } catch (error) {
        this.#handleError(error);
      }
      await this.link.backOff(++this.#failureCount);
    }
    this.#isRunning = false;
  }

  /** Returns the error that closed the socket. */
  #readSocket(node: Node): Promise<Error> {
    return new Promise((resolve) => {
      const socket: WatchSocket = new WatchSocket(node, {
        onOpen: (epoch) => this.#handleOpen(socket, epoch),
        onFrame: (frame) => this.#handleFrame(frame),
        onConfirmation: (kind, throughID) => this.#handleConfirmation(kind, throughID),
        onClose: (error) => {
          this.#connection = undefined;
          this.#changedTopics.clear();
          for (const topic of this.#topicsByScope.values()) topic.reset();
          resolve(error);
        },
      });
    });
  }

  #handleOpen(socket: WatchSocket, epoch: string): void {
    if (!this.#topicsByWatch.size) return socket.close(SOCKET_UNUSED);
    this.#connection = { socket, epoch, subscriptions: new Map(), listingIDs: new WeakMap() };
    for (const [watch, topic] of this.#topicsByWatch) {
      this.#checkEpoch(watch);
      this.#changedTopics.add(topic);
    }
    clearTimeout(this.#updateTimer);
    this.#updateSubscriptions();
  }

  #handleFrame({ watch, listing, events, ended }: WatchFrame): void {
    const connection = this.#connection!;
    const subscription = connection.subscriptions.get(Number(watch));
    if (!subscription) return; // it has been stopped
    const { topic } = subscription;
    if (events) return topic.addEvents(subscription, events);
    if (listing) this.link.onAvailability?.(true);
    if (listing) topic.addPage(connection, subscription, listing);
    if (ended?.reason === "REASON_STOPPED") this.#failureCount++;
    if (ended) topic.handleEnd(connection, subscription, ended);
    if (listing || ended) this.#markChanged(topic); // other watches may be waiting for the next listing
  }

  #handleConfirmation(kind: "confirmed" | "unconfirmed", throughID: number): void {
    this.#failureCount = 0;
    if (kind === "confirmed") this.link.onAvailability?.(true);
    const { subscriptions, listingIDs } = this.#connection!;
    for (const { id, watches } of subscriptions.values()) {
      for (const watch of watches) if (Math.max(id, listingIDs.get(watch) ?? 0) <= throughID) watch.reportConfirmation(kind);
    }
  }

  #handleError(error: unknown): void {
    if (!(error instanceof LockstepError)) throw error;
    for (const watch of this.#topicsByWatch.keys()) {
      if (error instanceof UnavailableError) watch.reportConfirmation("unconfirmed");
      else watch.unsubscribe(error);
    }
  }
}
