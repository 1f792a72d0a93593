// Follows the changes of locks, through changes of the node. Equal watches share a stream.

import { UnavailableError } from "../errors.js";
import type { LockEvent } from "../types.js";
import { errorFor, type Json } from "./http.js";
import type { Link } from "./link.js";
import { valueOf } from "./reads.js";
import { Table } from "./routes.js";
import { word } from "./session.js";
import type { Signal } from "./signal.js";

const CONFIRM_MS = 3000; // the link checks the epoch after a shorter silence
const REOPEN_AFTER_MS = 6000;
const MAX_BUFFER = 4096;
const REJECTIONS: Record<string, string> = { invalid: "invalid_argument", forbidden: "permission_denied", quota: "resource_exhausted" };

export function eventOf(kind: string, of: Json): LockEvent {
  return { kind, path: of.path ?? "", token: BigInt(of.token ?? of.holders?.[0].token ?? 0), value: valueOf(of), reason: word(of.reason) };
}

/** Packs a position into one number. No listing has the position 0. */
const packed = ({ index = 0, n = 0 }: Json = {}) => (BigInt(index) << 32n) | BigInt(n);
const unpacked = (position: bigint) => ({ index: String(position >> 32n), n: Number(BigInt.asUintN(32, position)) });

/** One watch at one cluster. With a full buffer it leaves its subscription, so a slow program delays nobody. */
export class Reader {
  readonly scope: string;
  subscription?: Subscription;
  /** It has had all events up to here, in `epoch`. 0 asks for a listing. */
  after = 0n;
  epoch = "";
  error?: unknown;
  /** It comes before the events. It has a table if other clusters may have a part of the scope. */
  listing?: { locks: LockEvent[]; table?: Table };
  readonly events: LockEvent[] = [];

  constructor(
    readonly topics: Topics,
    readonly path: string,
    readonly recursive: boolean,
    readonly changed: Signal,
  ) {
    this.scope = `${recursive} ${path}`;
  }

  resume(): void {
    if (!this.subscription && !this.listing) this.topics.subscribe(this);
  }

  leave(): void {
    this.subscription?.remove(this);
    this.changed.notify();
  }

  put(events: LockEvent[]): void {
    for (const event of events) this.events.push(event);
    if (this.events.length >= MAX_BUFFER) this.leave();
    this.changed.notify();
  }
}

/** Keeps one subscription for each scope. A second one exists only while it fetches a listing. */
export class Topics {
  readonly #running = new Map<string, Subscription>();
  /** The first has begun, and the second waits for it. */
  readonly #listing = new Map<string, Subscription[]>();

  constructor(readonly link: Link) {}

  subscribe(reader: Reader): void {
    if (reader.epoch !== this.link.epoch) reader.after = 0n;
    if (reader.after) {
      const own = new Subscription(this, reader);
      this.merge(own);
      return own.start();
    }
    // A listing that has begun may lack what the program has written since.
    const line = this.#listing.get(reader.scope) ?? [];
    if (line[1]) line[1].add(reader);
    else line.push(new Subscription(this, reader));
    this.#listing.set(reader.scope, line);
    line[0]!.start();
  }

  /** Of two subscriptions, the one that is behind can serve the readers of both. */
  merge(added: Subscription): void {
    const old = this.#running.get(added.scope);
    const [kept, dropped] = old?.epoch === added.epoch && old.after <= added.after ? [old, added] : [added, old];
    this.#running.set(added.scope, kept);
    for (const reader of dropped?.readers ?? []) {
      reader.leave();
      if (reader.epoch === kept.epoch) kept.add(reader);
    }
    this.#listNext(added);
  }

  forget(ended: Subscription): void {
    if (this.#running.get(ended.scope) === ended) this.#running.delete(ended.scope);
    this.#listNext(ended);
  }

  #listNext(done: Subscription): void {
    const line = this.#listing.get(done.scope)?.filter((one) => one !== done) ?? [];
    if (line.length) this.#listing.set(done.scope, line);
    else this.#listing.delete(done.scope);
    line[0]?.start();
  }
}

/** One stream, which ends with its last reader. The readers are at its position or beyond, and skip the events that they know. */
class Subscription {
  readonly readers = new Set<Reader>();
  readonly scope: string;
  after: bigint;
  epoch: string;
  readonly #request: { prefix: string; exact: boolean; confirmMs: number };
  readonly #stop = new AbortController();
  #running?: Promise<void>;
  #unconfirmed = false;

  constructor(
    readonly topics: Topics,
    first: Reader,
  ) {
    this.scope = first.scope;
    this.after = first.after;
    this.epoch = first.epoch;
    this.#request = { prefix: first.path, exact: !first.recursive, confirmMs: CONFIRM_MS };
    this.add(first);
  }

  add(reader: Reader): void {
    this.readers.add(reader);
    reader.subscription = this;
  }

  remove(reader: Reader): void {
    this.readers.delete(reader);
    reader.subscription = undefined;
    if (this.readers.size) return;
    this.#stop.abort();
    this.topics.forget(this);
  }

  start(): void {
    this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    for (let tries = 1; this.readers.size; tries++) {
      const error = await this.#read().catch((error) => error);
      if (error instanceof UnavailableError) {
        if (!this.#unconfirmed) this.#report("unconfirmed");
        await this.topics.link.backOff(tries);
        continue;
      }
      for (const reader of this.readers) {
        reader.error = error;
        reader.leave();
      }
    }
  }

  /** Returns when the readers need another subscription. */
  async #read(): Promise<void> {
    const { link } = this.topics;
    const body = { ...this.#request, ...(this.after ? { after: unpacked(this.after) } : { withListing: true }) };
    const listed: LockEvent[] = [];
    for await (const frame of link.stream({ method: "LockService/Watch", body, timeoutMs: REOPEN_AFTER_MS, signal: this.#stop.signal })) {
      if (this.after && this.epoch !== link.epoch) return; // positions mean nothing after a restore
      if (frame.ended) return this.#end(frame.ended);
      for (const lock of frame.listing?.locks ?? []) if (listed.at(-1)?.path !== lock.path) listed.push(eventOf("listed", lock));
      if (frame.listing && !frame.listing.more) this.#list(listed.splice(0), frame.listing.info);
      if (frame.events) this.#distribute(frame.events.events ?? [], packed(frame.events.through));
      if (frame.confirmed) this.#report("confirmed");
    }
  }

  #report(kind: "confirmed" | "unconfirmed"): void {
    this.#unconfirmed = kind === "unconfirmed";
    for (const reader of this.readers) reader.put([eventOf(kind, { path: this.#request.prefix })]);
  }

  #list(locks: LockEvent[], info: Json): void {
    const at = packed(info.position);
    const listing = { locks, table: info.routes && new Table(info.routes) };
    this.after = at;
    this.epoch = this.topics.link.epoch;
    for (const reader of this.readers) {
      reader.after = at;
      reader.epoch = this.epoch;
      reader.listing = listing;
      reader.events.length = 0; // only reports about the connection
      reader.changed.notify();
    }
    if (this.readers.size) this.topics.merge(this);
  }

  #distribute(messages: Json[], through: bigint): void {
    const events = messages.map((message) => ({ at: packed(message.position), event: eventOf(word(message.kind), message) }));
    this.after = through;
    for (const reader of this.readers) {
      reader.put(events.filter(({ at }) => at > reader.after).map(({ event }) => event));
      if (through > reader.after) reader.after = through;
    }
  }

  #end(ended: Json): void {
    const reason = ended.reason.slice("REASON_".length).toLowerCase();
    if (reason !== "history_gone") throw errorFor(REJECTIONS[reason], ended.detail, reason);
    for (const reader of this.readers) if (reader.after < packed(ended.oldest)) reader.after = 0n;
  }
}
