// Merges the watches on all clusters that own part of a scope.

import type { LockEvent } from "../types.js";
import type { ClusterLink } from "./link.js";
import { backOff, isMoveError, type Router } from "./router.js";
import { compareBytes, type PathScope, routeKeysIn } from "./routes.js";
import { Condition } from "./sync.js";
import { ClusterWatch } from "./watch-stream.js";
import { parseEvent } from "./watch-topic.js";

const ROUTE_CHECK_INTERVAL_MS = 1000;
const RESTARTS_UNTIL_UNCONFIRMED = 5; // restarts in a row; a move needs one or two

/** Starts with listings that cover the scope, and restarts when a move terminates the watch on the source cluster. */
export class MergedWatch {
  readonly #events: LockEvent[] = [];
  readonly #changed = new Condition();
  readonly #confirmedLinks = new Set<ClusterLink>();
  #watches: ClusterWatch[] = [];
  #hasSentListing = false;
  #restartCount = 0;
  #error?: unknown;
  #closed = false;

  constructor(
    readonly router: Router,
    readonly scope: PathScope,
    readonly awaitsConfirmation: boolean,
  ) {}

  /** Returns the next events, or none once the watch is closed. */
  async next(): Promise<LockEvent[]> {
    const { router, scope } = this;
    while (!this.#events.length && !this.#closed) {
      if (this.#error) throw this.#error;
      if (!this.#watches.length) {
        this.#watches = [...router.linksFor(scope)].map((link) => new ClusterWatch(link, scope, this.#changed, this.awaitsConfirmation));
      }
      this.#collectEvents();
      if (this.#mustRestart()) {
        await this.#restart();
        continue;
      }
      for (const watch of this.#watches) watch.resume();
      if (!this.#events.length) await this.#changed.wait(router.table || !this.#hasSentListing ? ROUTE_CHECK_INTERVAL_MS : Infinity);
    }
    return this.#events.splice(0);
  }

  close(): void {
    this.#closed = true;
    for (const watch of this.#watches) watch.unsubscribe();
  }

  #collectEvents(): void {
    if (this.#hasListings() && this.#isCovered()) this.#emitListing();
    for (const { listing, events, link } of this.#watches) {
      if (!listing) for (const event of events.splice(0)) this.#forwardEvent(link, event);
    }
  }

  /** Reports whether every reachable cluster has sent its listing. An unreachable cluster must not delay the others. */
  #hasListings(): boolean {
    const missing = this.#watches.filter(({ listing }) => !listing);
    return missing.length < this.#watches.length && missing.every(({ resumeAfter, link }) => !resumeAfter && link.breaker.isOpen);
  }

  /** Reports whether each path is in exactly one listing, or belongs to a cluster that is down. */
  #isCovered(): boolean {
    const tables = this.#watches.flatMap(({ listing }) => (listing ? [listing.table] : []));
    const down = this.#watches.flatMap(({ listing, link }) => (listing ? [] : link.cluster));
    return routeKeysIn(this.scope, tables).every((key) => {
      const listings = tables.filter((table) => table?.isAuthoritativeFor(key) ?? true).length; // no table means all paths
      return listings ? listings === 1 : down.includes(this.router.table?.lookup(key).cluster ?? "");
    });
  }

  /** Omits the "current" event if the listing is incomplete. The watch restarts when the missing cluster recovers. */
  #emitListing(): void {
    const [path] = this.scope;
    const locks = this.#watches.flatMap(({ listing }) => listing?.locks ?? []);
    if (this.#watches.length > 1) locks.sort((a, b) => compareBytes(a.path, b.path));
    for (const event of [parseEvent("reset", { path }), ...locks]) this.#events.push(event);
    if (this.#watches.every(({ listing }) => listing)) this.#events.push(parseEvent("current", { path }));
    for (const watch of this.#watches) watch.listing = undefined;
    this.#hasSentListing = true;
    this.#restartCount = 0;
  }

  #forwardEvent(link: ClusterLink, event: LockEvent): void {
    if (event.kind === "confirmed") {
      this.#confirmedLinks.add(link);
      if (this.#confirmedLinks.size < this.#watches.length) return;
    }
    if (event.kind === "confirmed" || event.kind === "unconfirmed") this.#confirmedLinks.clear();
    const namesCluster = event.kind === "unconfirmed" && link.federated;
    this.#events.push(namesCluster ? { ...event, reason: `cluster ${link.cluster} is not responding` } : event);
  }

  #mustRestart(): boolean {
    const watches = this.#watches;
    if (this.#hasListings() || watches.some(({ error, listing }) => error || (this.#hasSentListing && listing))) return true;
    return watches.some(({ link }) => link.breaker.isStalled && !this.router.linksFor(this.scope).has(link));
  }

  async #restart(): Promise<void> {
    const { router } = this;
    const isUncovered = this.#hasListings() && !this.#isCovered();
    const watches = this.#watches.splice(0);
    for (const watch of watches) watch.unsubscribe();
    this.#hasSentListing = false;
    this.#confirmedLinks.clear();
    this.#restartCount++;
    for (const { error, listing, link } of watches) {
      if (error && !isMoveError(error)) {
        this.#error = error;
        return;
      }
      if (error) await router.fetchTable(link, { replace: true });
      else if (listing?.table) router.adoptIfNewer(listing.table);
      if (error && this.#restartCount > 2) router.refreshFromOthers(link);
    }
    if (isUncovered) for (const { listing } of watches) router.adoptIfNamespaceIsNew(listing?.table);
    await backOff(this.#restartCount);
    if (this.#restartCount !== RESTARTS_UNTIL_UNCONFIRMED) return;
    this.#events.push({ ...parseEvent("unconfirmed", { path: this.scope[0] }), reason: "some paths are not served by any cluster" });
  }
}
