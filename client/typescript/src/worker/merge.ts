// Makes one watch of those at all clusters that have a part of its scope.

import type { LockEvent } from "../types.js";
import type { Core } from "./core.js";
import type { Link } from "./link.js";
import { isMove, pause } from "./router.js";
import { byBytes, isCovered, type Scope } from "./routes.js";
import { Signal } from "./signal.js";
import { eventOf, Reader } from "./watch.js";

const CHECK_ROUTES_EVERY_MS = 1000;
const UNCONFIRMED_AFTER = 5; // restarts in a row; a move needs one or two

/** Begins with listings that cover the scope. A move ends the watch at its source, and the merge then begins again. */
export class Merge {
  readonly #events: LockEvent[] = [];
  readonly #changed = new Signal();
  readonly #confirmed = new Set<Link>();
  #readers: Reader[] = [];
  #listed = false;
  #restarts = 0;
  #error?: unknown;
  #closed = false;

  constructor(
    readonly core: Core,
    readonly scope: Scope,
  ) {}

  /** Returns the next events, or none once the watch is closed. */
  async next(): Promise<LockEvent[]> {
    const { core, scope } = this;
    while (!this.#events.length && !this.#closed) {
      if (this.#error) throw this.#error;
      if (!this.#readers.length) {
        this.#readers = [...core.router.linksFor(scope)].map((link) => new Reader(core.topics(link), ...scope, this.#changed));
      }
      this.#collect();
      if (this.#mustRestart()) {
        await this.#restart();
        continue;
      }
      for (const reader of this.#readers) reader.resume();
      if (!this.#events.length) await this.#changed.wait(core.router.table ? CHECK_ROUTES_EVERY_MS : Infinity);
    }
    return this.#events.splice(0);
  }

  close(): void {
    this.#closed = true;
    for (const reader of this.#readers) reader.leave();
  }

  #collect(): void {
    const [path] = this.scope;
    const listings = this.#readers.flatMap((reader) => reader.listing ?? []);
    const tables = listings.map((listing) => listing.table);
    if (listings.length === this.#readers.length && isCovered(this.scope, tables)) {
      const locks = listings.flatMap((listing) => listing.locks);
      if (listings.length > 1) locks.sort((a, b) => byBytes(a.path, b.path));
      for (const event of [eventOf("reset", { path }), ...locks, eventOf("current", { path })]) this.#events.push(event);
      this.#listed = true;
      this.#restarts = 0;
      for (const reader of this.#readers) reader.listing = undefined;
    }
    for (const { listing, events, topics } of this.#readers) {
      if (!listing) for (const event of events.splice(0)) this.#passOn(topics.link, event);
    }
  }

  #passOn(link: Link, event: LockEvent): void {
    if (event.kind === "confirmed") {
      this.#confirmed.add(link);
      if (this.#confirmed.size < this.#readers.length) return;
    }
    if (event.kind === "confirmed" || event.kind === "unconfirmed") this.#confirmed.clear();
    const namesCluster = event.kind === "unconfirmed" && link.federated;
    this.#events.push(namesCluster ? { ...event, reason: `cluster ${link.cluster} does not answer` } : event);
  }

  #mustRestart(): boolean {
    const readers = this.#readers;
    if (readers.every(({ listing }) => listing) || readers.some(({ error, listing }) => error || (this.#listed && listing))) return true;
    return readers.some(({ topics: { link } }) => link.breaker.isSuspicious && !this.core.router.linksFor(this.scope).has(link));
  }

  async #restart(): Promise<void> {
    const { router } = this.core;
    const readers = this.#readers.splice(0);
    for (const reader of readers) reader.leave();
    this.#listed = false;
    this.#confirmed.clear();
    this.#restarts++;
    for (const { error, listing, topics } of readers) {
      if (error && !isMove(error)) {
        this.#error = error;
        return;
      }
      if (error) await router.fetch(topics.link, { replace: true });
      else if (listing?.table) router.offer(listing.table);
      if (error && this.#restarts > 2) router.askAround(topics.link);
    }
    await pause(this.#restarts);
    if (this.#restarts !== UNCONFIRMED_AFTER) return;
    this.#events.push({ ...eventOf("unconfirmed", { path: this.scope[0] }), reason: "no cluster serves some of the paths" });
  }
}
