// Multiplexes all of a cluster's watches onto one stream, and resumes them after a failover.

import { randomUUID } from "node:crypto";
import { ExhaustedError, UnavailableError } from "../errors.js";
import type { LockEvent } from "../types.js";
import { errorFromCode, type Json, parseEnum, positionKey } from "./http.js";
import type { ClusterLink } from "./link.js";
import { parseValue } from "./reads.js";
import { type PathScope, RoutingTable } from "./routes.js";
import type { Condition } from "./sync.js";

const CONFIRM_INTERVAL_MS = 3000; // longer than the idle time that triggers an epoch check
const STREAM_TIMEOUT_MS = 6000;
const MAX_BUFFERED_EVENTS = 4096;
const MAX_TOPICS = 1024;
const CODES_BY_END_REASON: Record<string, string> = {
  invalid: "invalid_argument",
  forbidden: "permission_denied",
  quota: "resource_exhausted",
};

export function parseEvent(kind: string, message: Json): LockEvent {
  return {
    kind,
    path: message.path ?? "",
    token: BigInt(message.token ?? message.holders?.[0].token ?? 0),
    value: parseValue(message),
    reason: parseEnum(message.reason),
  };
}

const streamsByLink = new WeakMap<ClusterLink, WatchStream>();

/** A watch on one cluster. It detaches from the stream while its buffer is full, so it cannot block other watches. */
export class ClusterWatch {
  /** The position of the last event received. 0 requests a listing. */
  resumeAfter = 0n;
  epoch = "";
  error?: unknown;
  /** Delivered before any events. `table` is set if other clusters may own part of the scope. */
  listing?: { locks: LockEvent[]; table?: RoutingTable };
  topic?: WatchTopic;
  readonly events: LockEvent[] = [];
  readonly #stream: WatchStream;
  #isUnconfirmed = false;

  constructor(
    readonly link: ClusterLink,
    readonly scope: PathScope,
    readonly changed: Condition,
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

/** One server watch, shared by cluster watches with equal scopes. Each one skips the events that it already has. */
class WatchTopic {
  readonly watches = new Set<ClusterWatch>();
  readonly #listedLocks: LockEvent[] = [];

  constructor(readonly scope: PathScope) {}

  buildRequest(watchID: number): Json {
    const after = [...this.watches].map((watch) => watch.resumeAfter).reduce((a, b) => (a < b ? a : b));
    const start = after
      ? { afterPosition: { index: String(after >> 32n), ordinal: Number(BigInt.asUintN(32, after)) } }
      : { withListing: true };
    return { watch: watchID, prefix: this.scope[0], exact: !this.scope[1], ...start };
  }

  addPage({ locks = [], more, readInfo: info }: Json): void {
    for (const lock of locks) if (this.#listedLocks.at(-1)?.path !== lock.path) this.#listedLocks.push(parseEvent("listed", lock));
    if (more) return;
    const listing = { locks: this.#listedLocks.splice(0), table: info.routes && new RoutingTable(info.routes) };
    for (const watch of this.watches) {
      watch.resumeAfter = positionKey(info.position);
      watch.epoch = watch.link.epoch;
      watch.listing = listing;
      watch.events.length = 0; // the listing replaces them
      watch.changed.notify();
    }
  }

  addEvents(messages: Json[], through: bigint): void {
    const events = messages.map((message) => ({ at: positionKey(message.position), event: parseEvent(parseEnum(message.kind), message) }));
    for (const watch of this.watches) {
      watch.pushEvents(events.filter(({ at }) => at > watch.resumeAfter).map(({ event }) => event));
      if (through > watch.resumeAfter) watch.resumeAfter = through;
    }
  }

  /** A watch that unsubscribes without an error resumes when the application wants more events. */
  handleEnd(ended: Json): void {
    const reason = ended.reason.slice("REASON_".length).toLowerCase();
    const error = errorFromCode(CODES_BY_END_REASON[reason], ended.detail, reason);
    for (const watch of this.watches) {
      if (reason === "history_gone" && watch.resumeAfter < positionKey(ended.oldestPosition)) watch.resumeAfter = 0n;
      watch.unsubscribe(error instanceof UnavailableError ? undefined : error);
    }
  }
}

/**
 * An HTTP stream has a fixed set of watches, so each change reopens it. Reopening waits for the stream's
 * first confirmation, which follows all listings and missed events, so churn cannot starve a watch.
 */
class WatchStream {
  readonly #id = randomUUID();
  readonly #watches = new Set<ClusterWatch>();
  #topics: WatchTopic[] = [];
  #connection = { stop: new AbortController(), confirmed: false, outdated: false };
  #isRunning = false;

  constructor(readonly link: ClusterLink) {}

  add(watch: ClusterWatch): void {
    if (this.#watches.has(watch)) return;
    this.#watches.add(watch);
    if (this.#isRunning) this.#reopen();
    else void this.#run();
  }

  remove(watch: ClusterWatch): void {
    if (!this.#watches.delete(watch)) return;
    watch.topic?.watches.delete(watch);
    if (!watch.topic?.watches.size) this.#reopen();
  }

  #reopen(): void {
    this.#connection.outdated = true;
    if (this.#connection.confirmed || !this.#topics.some(({ watches }) => watches.size)) this.#connection.stop.abort();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (let tries = 1; this.#watches.size; tries++) {
      try {
        await this.#readStream();
      } catch (error) {
        if (!this.#connection.stop.signal.aborted) this.#handleError(error);
      }
      if (this.#connection.confirmed) tries = 1;
      await this.link.backOff(tries); // also coalesces changes
    }
    this.#isRunning = false;
  }

  #handleError(error: unknown): void {
    const all = [...this.#watches];
    if (error instanceof UnavailableError) return all.forEach((watch) => watch.reportConfirmation("unconfirmed"));
    const added = all.filter((watch) => !watch.resumeAfter); // they may have made the request too large
    for (const watch of added.length ? added : all) watch.unsubscribe(error);
  }

  async #readStream(): Promise<void> {
    const { link } = this;
    this.#topics = this.#groupIntoTopics();
    this.#connection = { stop: new AbortController(), confirmed: false, outdated: false };
    const { signal } = this.#connection.stop;
    const body = {
      watches: this.#topics.map((topic, i) => topic.buildRequest(i + 1)),
      confirmIntervalMs: CONFIRM_INTERVAL_MS,
      streamId: this.#id,
    };
    const { epoch } = link;
    for await (const frame of link.openStream({ method: "LockService/Watch", body, timeoutMs: STREAM_TIMEOUT_MS, signal })) {
      if (epoch && epoch !== link.epoch) return;
      const topic = this.#topics[frame.watch - 1];
      if (frame.listing) topic?.addPage(frame.listing);
      if (frame.events) topic?.addEvents(frame.events.events ?? [], positionKey(frame.events.throughPosition));
      if (frame.ended) topic?.handleEnd(frame.ended);
      if (frame.confirmed) this.#handleConfirmation();
    }
  }

  #handleConfirmation(): void {
    for (const { watches } of this.#topics) for (const watch of watches) watch.reportConfirmation("confirmed");
    this.#connection.confirmed = true;
    if (this.#connection.outdated) this.#reopen();
  }

  /** Running watches come first, so that a limit rejects only new ones. */
  #groupIntoTopics(): WatchTopic[] {
    const topics = new Map<string, WatchTopic>();
    for (const watch of [...this.#watches].sort((a, b) => Number(!a.resumeAfter) - Number(!b.resumeAfter))) {
      if (watch.epoch !== this.link.epoch) watch.resumeAfter = 0n; // a restore invalidates positions
      const key = `${!watch.resumeAfter},${watch.scope}`;
      if (!topics.has(key) && topics.size < MAX_TOPICS) topics.set(key, new WatchTopic(watch.scope));
      watch.topic = topics.get(key);
      if (watch.topic) watch.topic.watches.add(watch);
      else
        watch.unsubscribe(new ExhaustedError(`a client can watch up to ${MAX_TOPICS} paths per cluster: watch a common prefix`, "quota"));
    }
    return [...topics.values()];
  }
}
