// The watches on one cluster that have the same scope, and the server watches that they share.

import type { Event, Lock, LockList, WatchEnded, WatchEvents } from "../messages.js";
import type { LockEvent } from "../types.js";
import { errorFromReason, parseEnum, parseReason, positionKey } from "./frames.js";
import { parseValue } from "./reads.js";
import { type PathScope, RoutingTable } from "./routes.js";
import type { WatchSocket } from "./watch-socket.js";

/** After any other reason, the watch resumes. */
const FINAL_END_REASONS = ["invalid", "forbidden", "quota", "moved"];

export function parseEvent(kind: string, message: Event & Lock): LockEvent {
  return {
    kind,
    path: message.path ?? "",
    token: BigInt(message.token ?? message.holders?.[0]?.token ?? 0),
    value: parseValue(message),
    reason: parseEnum(message.reason),
  };
}

export interface TopicWatch {
  /** The position of the last event received. 0 requests a listing. */
  resumeAfter: bigint;
  /** Set if the watch is useless until its listing is confirmed. */
  readonly awaitsConfirmation: boolean;
  setListing(listing: { locks: LockEvent[]; table?: RoutingTable }, position: bigint): void;
  pushEvents(events: LockEvent[]): void;
  reportConfirmation(kind: "confirmed" | "unconfirmed"): void;
  unsubscribe(error?: unknown): void;
}

/** One server watch. Its local watches are at or ahead of its position, and skip the events that they already have. */
export interface Subscription {
  readonly topic: WatchTopic;
  readonly id: number;
  position: bigint;
  watches: Set<TopicWatch>;
  readonly listedLocks: (LockEvent & { holderTokens: bigint[] })[];
}

/** The subscriptions on one socket. */
export interface WatchConnection {
  readonly socket: WatchSocket;
  readonly subscriptions: Map<number, Subscription>;
  /** The subscription that listed each watch. A confirmation that was requested before it says nothing about that listing. */
  readonly listingIDs: WeakMap<TopicWatch, number>;
}

/** Has at most two subscriptions: one that delivers events, and one that is fetching a listing for new watches. */
export class WatchTopic {
  readonly watches = new Set<TopicWatch>();
  /** The watches that have no subscription. */
  #waiting = new Set<TopicWatch>();
  #live?: Subscription;
  #listing?: Subscription;

  constructor(readonly scope: PathScope) {}

  add(watch: TopicWatch): void {
    this.watches.add(watch);
    this.#waiting.add(watch);
  }

  remove(watch: TopicWatch): void {
    for (const set of [this.watches, this.#waiting, this.#live?.watches, this.#listing?.watches]) set?.delete(watch);
  }

  /** Forgets the subscriptions of a socket that has closed. */
  reset(): void {
    this.#live = this.#listing = undefined;
    this.#waiting = new Set(this.watches);
  }

  /** Stops unused subscriptions, and resumes the waiting watches that have a position. */
  resumeWatches(connection: WatchConnection): void {
    if (this.#live?.watches.size === 0) this.#stop(connection, this.#live);
    if (this.#listing?.watches.size === 0) this.#stop(connection, this.#listing);
    const resuming = [...this.#waiting].filter((watch) => watch.resumeAfter);
    if (!resuming.length) return;
    const earliest = resuming.map((watch) => watch.resumeAfter).reduce((a, b) => (a < b ? a : b));
    const previous = this.#live;
    if (!previous || previous.position > earliest) {
      if (previous) this.#stop(connection, previous);
      this.#live = this.#start(connection, earliest, previous?.watches ?? new Set());
    }
    for (const watch of resuming) {
      this.#waiting.delete(watch);
      this.#live!.watches.add(watch);
    }
  }

  /** A watch never joins a listing that is in progress, because its caller may expect to see its own writes. */
  requestListing(connection: WatchConnection): void {
    if (this.#listing || !this.#waiting.size) return;
    this.#listing = this.#start(connection, 0n, this.#waiting);
    this.#waiting = new Set();
  }

  addPage(connection: WatchConnection, subscription: Subscription, { locks = [], more, readInfo = {} }: LockList): void {
    const { listedLocks } = subscription;
    for (const lock of locks) {
      // A lock with many holders is split across consecutive records.
      if (listedLocks.at(-1)?.path !== lock.path) listedLocks.push({ ...parseEvent("listed", lock), holderTokens: [] });
      for (const { token } of lock.holders ?? []) listedLocks.at(-1)!.holderTokens.push(BigInt(token!));
    }
    if (more) return;
    const listing = { locks: listedLocks.splice(0), table: readInfo.routes && new RoutingTable(readInfo.routes) };
    subscription.position = positionKey(readInfo.position);
    for (const watch of subscription.watches) {
      watch.setListing(listing, subscription.position);
      connection.listingIDs.set(watch, subscription.id);
      if (watch.awaitsConfirmation) connection.socket.confirmSoon();
    }
    // The subscription that is further behind can serve the watches of both.
    const live = this.#live;
    const [kept, redundant] = live && live.position <= subscription.position ? [live, subscription] : [subscription, live];
    if (redundant) this.#stop(connection, redundant);
    for (const watch of redundant?.watches ?? []) kept.watches.add(watch);
    this.#live = kept;
    this.#listing = undefined;
  }

  addEvents(subscription: Subscription, { events: messages = [], throughPosition }: WatchEvents): void {
    const events = messages.map((message) => ({ at: positionKey(message.position), event: parseEvent(parseEnum(message.kind), message) }));
    const through = positionKey(throughPosition);
    if (through > subscription.position) subscription.position = through;
    for (const watch of subscription.watches) {
      const unseen = events.filter(({ at }) => at > watch.resumeAfter).map(({ event }) => event);
      if (through > watch.resumeAfter) watch.resumeAfter = through;
      if (unseen.length) watch.pushEvents(unseen);
    }
  }

  /** A watch that unsubscribes without an error resumes when the application wants more events. */
  handleEnd(connection: WatchConnection, subscription: Subscription, ended: WatchEnded): void {
    const reason = parseReason(ended.reason);
    const error = FINAL_END_REASONS.includes(reason) ? errorFromReason(reason, ended.detail) : undefined;
    this.#forget(connection, subscription);
    for (const watch of subscription.watches) {
      if (reason === "history_gone" && watch.resumeAfter < positionKey(ended.oldestPosition)) watch.resumeAfter = 0n;
      watch.unsubscribe(error);
    }
  }

  #start({ socket, subscriptions }: WatchConnection, position: bigint, watches: Set<TopicWatch>): Subscription {
    const [prefix, recursive] = this.scope;
    const afterPosition = position ? { index: String(position >> 32n), ordinal: Number(BigInt.asUintN(32, position)) } : undefined;
    const id = socket.start({ prefix, exact: !recursive, afterPosition, withListing: !position });
    const subscription = { topic: this, id, position, watches, listedLocks: [] };
    subscriptions.set(id, subscription);
    return subscription;
  }

  #stop(connection: WatchConnection, subscription: Subscription): void {
    connection.socket.stop(subscription.id);
    this.#forget(connection, subscription);
  }

  #forget({ subscriptions }: WatchConnection, subscription: Subscription): void {
    subscriptions.delete(subscription.id);
    if (this.#live === subscription) this.#live = undefined;
    if (this.#listing === subscription) this.#listing = undefined;
  }
}
