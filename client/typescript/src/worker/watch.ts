// Multiplexes all of a cluster's watches onto one stream, and resumes them after a failover.

import { randomUUID } from "node:crypto";
import { ExhaustedError, UnavailableError } from "../errors.js";
import type { LockEvent } from "../types.js";
import { errorFor, type Json, ordinal, word } from "./http.js";
import type { Link } from "./link.js";
import { valueOf } from "./reads.js";
import { type Scope, Table } from "./routes.js";
import type { Signal } from "./signal.js";

const CONFIRM_MS = 3000; // longer than the idle time that triggers an epoch check
const REOPEN_AFTER_MS = 6000;
const MAX_BUFFER = 4096;
const MAX_TOPICS = 1024;
const REJECTIONS: Record<string, string> = { invalid: "invalid_argument", forbidden: "permission_denied", quota: "resource_exhausted" };

export function eventOf(kind: string, of: Json): LockEvent {
  return { kind, path: of.path ?? "", token: BigInt(of.token ?? of.holders?.[0].token ?? 0), value: valueOf(of), reason: word(of.reason) };
}

const streams = new WeakMap<Link, Stream>();

/** A watch on one cluster. It detaches from the stream while its buffer is full, so it cannot block other watches. */
export class Reader {
  /** The position of the last event received. 0 requests a listing. */
  after = 0n;
  epoch = "";
  error?: unknown;
  /** Delivered before any events. `table` is set if other clusters may own part of the scope. */
  listing?: { locks: LockEvent[]; table?: Table };
  topic?: Topic;
  readonly events: LockEvent[] = [];
  readonly #stream: Stream;
  #unconfirmed = false;

  constructor(
    readonly link: Link,
    readonly scope: Scope,
    readonly changed: Signal,
  ) {
    this.#stream = streams.get(link) ?? new Stream(link);
    streams.set(link, this.#stream);
  }

  resume(): void {
    if (!this.listing) this.#stream.add(this);
  }

  leave(error?: unknown): void {
    this.error ??= error;
    this.#stream.remove(this);
    this.changed.notify();
  }

  put(events: LockEvent[]): void {
    this.events.push(...events);
    if (this.events.length >= MAX_BUFFER) this.leave();
    this.changed.notify();
  }

  report(kind: "confirmed" | "unconfirmed"): void {
    if (kind === "confirmed" || !this.#unconfirmed) this.put([eventOf(kind, { path: this.scope[0] })]);
    this.#unconfirmed = kind === "unconfirmed";
  }
}

/** One server watch, shared by readers with equal scopes. Each reader skips the events that it already has. */
class Topic {
  readonly readers = new Set<Reader>();
  readonly #locks: LockEvent[] = [];

  constructor(readonly scope: Scope) {}

  request(watch: number): Json {
    const after = [...this.readers].map((reader) => reader.after).reduce((a, b) => (a < b ? a : b));
    const start = after
      ? { afterPosition: { index: String(after >> 32n), ordinal: Number(BigInt.asUintN(32, after)) } }
      : { withListing: true };
    return { watch, prefix: this.scope[0], exact: !this.scope[1], ...start };
  }

  list({ locks = [], more, readInfo: info }: Json): void {
    for (const lock of locks) if (this.#locks.at(-1)?.path !== lock.path) this.#locks.push(eventOf("listed", lock));
    if (more) return;
    const listing = { locks: this.#locks.splice(0), table: info.routes && new Table(info.routes) };
    for (const reader of this.readers) {
      reader.after = ordinal(info.position);
      reader.epoch = reader.link.epoch;
      reader.listing = listing;
      reader.events.length = 0; // the listing replaces them
      reader.changed.notify();
    }
  }

  distribute(messages: Json[], through: bigint): void {
    const events = messages.map((message) => ({ at: ordinal(message.position), event: eventOf(word(message.kind), message) }));
    for (const reader of this.readers) {
      reader.put(events.filter(({ at }) => at > reader.after).map(({ event }) => event));
      if (through > reader.after) reader.after = through;
    }
  }

  /** A reader that leaves without an error resumes when the application wants more events. */
  end(ended: Json): void {
    const reason = ended.reason.slice("REASON_".length).toLowerCase();
    const error = errorFor(REJECTIONS[reason], ended.detail, reason);
    for (const reader of this.readers) {
      if (reason === "history_gone" && reader.after < ordinal(ended.oldestPosition)) reader.after = 0n;
      reader.leave(error instanceof UnavailableError ? undefined : error);
    }
  }
}

/**
 * An HTTP stream has a fixed set of watches, so each change reopens it. Reopening waits for the stream's
 * first confirmation, which follows all listings and missed events, so churn cannot starve a watch.
 */
class Stream {
  readonly #id = randomUUID();
  readonly #readers = new Set<Reader>();
  #topics: Topic[] = [];
  #current = { stop: new AbortController(), confirmed: false, outdated: false };
  #running = false;

  constructor(readonly link: Link) {}

  add(reader: Reader): void {
    if (this.#readers.has(reader)) return;
    this.#readers.add(reader);
    if (this.#running) this.#reopen();
    else void this.#run();
  }

  remove(reader: Reader): void {
    if (!this.#readers.delete(reader)) return;
    reader.topic?.readers.delete(reader);
    if (!reader.topic?.readers.size) this.#reopen();
  }

  #reopen(): void {
    this.#current.outdated = true;
    if (this.#current.confirmed || !this.#topics.some(({ readers }) => readers.size)) this.#current.stop.abort();
  }

  async #run(): Promise<void> {
    this.#running = true;
    for (let tries = 1; this.#readers.size; tries++) {
      try {
        await this.#read();
      } catch (error) {
        if (!this.#current.stop.signal.aborted) this.#fail(error);
      }
      if (this.#current.confirmed) tries = 1;
      await this.link.backOff(tries); // also coalesces changes
    }
    this.#running = false;
  }

  #fail(error: unknown): void {
    const all = [...this.#readers];
    if (error instanceof UnavailableError) return all.forEach((reader) => reader.report("unconfirmed"));
    const added = all.filter((reader) => !reader.after); // they may have made the request too large
    for (const reader of added.length ? added : all) reader.leave(error);
  }

  async #read(): Promise<void> {
    const { link } = this;
    this.#topics = this.#group();
    this.#current = { stop: new AbortController(), confirmed: false, outdated: false };
    const { signal } = this.#current.stop;
    const body = { watches: this.#topics.map((topic, i) => topic.request(i + 1)), confirmIntervalMs: CONFIRM_MS, streamId: this.#id };
    const { epoch } = link;
    for await (const frame of link.stream({ method: "LockService/Watch", body, timeoutMs: REOPEN_AFTER_MS, signal })) {
      if (epoch && epoch !== link.epoch) return;
      const topic = this.#topics[frame.watch - 1];
      if (frame.listing) topic?.list(frame.listing);
      if (frame.events) topic?.distribute(frame.events.events ?? [], ordinal(frame.events.throughPosition));
      if (frame.ended) topic?.end(frame.ended);
      if (frame.confirmed) this.#confirm();
    }
  }

  #confirm(): void {
    for (const { readers } of this.#topics) for (const reader of readers) reader.report("confirmed");
    this.#current.confirmed = true;
    if (this.#current.outdated) this.#reopen();
  }

  /** Running watches come first, so that a limit rejects only new ones. */
  #group(): Topic[] {
    const topics = new Map<string, Topic>();
    for (const reader of [...this.#readers].sort((a, b) => Number(!a.after) - Number(!b.after))) {
      if (reader.epoch !== this.link.epoch) reader.after = 0n; // a restore invalidates positions
      const key = `${!reader.after},${reader.scope}`;
      if (!topics.has(key) && topics.size < MAX_TOPICS) topics.set(key, new Topic(reader.scope));
      reader.topic = topics.get(key);
      if (reader.topic) reader.topic.readers.add(reader);
      else reader.leave(new ExhaustedError(`a client can watch up to ${MAX_TOPICS} paths per cluster: watch a common prefix`, "quota"));
    }
    return [...topics.values()];
  }
}
