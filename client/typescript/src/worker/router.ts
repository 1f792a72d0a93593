// Routes requests to clusters. Without federation, all requests go to the configured cluster.

import { setTimeout as sleep } from "node:timers/promises";
import { now } from "../clock.js";
import { type LockstepError, UnavailableError } from "../errors.js";
import type { Settings } from "../protocol.js";
import { Link, type Listener, reasonOf, type Wanted } from "./link.js";
import { placeOf, placesIn, type Scope, Table } from "./routes.js";

const TABLE_LASTS_MS = 60_000;
const ASK_AROUND_EVERY_MS = 1000;
const ASK_AROUND_IN_OUTAGE_EVERY_MS = 10_000;
const CLUSTERS_ASKED = 3;
const PAUSE_STEP_MS = 30;
const MAX_PAUSE_MS = 500;
const REMOVED = 2;

/** These rejections mean that the request had no effect and should be retried. */
export const isMove = (error: unknown): error is LockstepError => ["moved", "moving"].includes(reasonOf(error));

export const pause = (tries: number) => sleep(Math.min(PAUSE_STEP_MS * tries, MAX_PAUSE_MS) * (0.5 + Math.random() / 2));

/** Holds the routing table and a lazily connected link per cluster. */
export class Router implements Listener {
  readonly home: Link;
  table?: Table;
  readonly #links = new Map<string, Link>();
  readonly #fetching = new Map<Link, Promise<Table | undefined>>();
  #fetchedAt = -Infinity;
  #askedAroundAt = -Infinity;

  constructor(
    readonly settings: Settings,
    log: Link["log"],
    readonly onChange: () => void,
  ) {
    this.home = new Link(settings.config, log, this);
  }

  linkFor(path: string): Link {
    return this.table ? this.#linkTo(this.table.at(placeOf(path)).cluster) : this.home;
  }

  linksFor(scope: Scope): Set<Link> {
    const { table } = this;
    return new Set(table ? placesIn(scope, [table]).map((place) => this.#linkTo(table.at(place).cluster)) : [this.home]);
  }

  links(): Link[] {
    const present = [...(this.table?.clusters.keys() ?? [])].map((cluster) => this.#linkTo(cluster)).filter((link) => !link.removed);
    return present.length ? present : [this.home];
  }

  close(): void {
    for (const link of [this.home, ...this.#links.values()]) link.close();
  }

  /** Fetches a cluster's routing table and returns whether it succeeded. Concurrent calls share a request. */
  async fetch(link: Link, { replace = false } = {}): Promise<boolean> {
    if (!this.#fetching.has(link)) this.#fetching.set(link, this.#read(link));
    const table = await this.#fetching.get(link);
    if (!table) return false;
    this.#fetchedAt = now();
    this.offer(table, { replace });
    return true;
  }

  /** Adopts a routing table if it has newer information. Tables cannot be merged because they are filtered by ACLs. */
  offer(table: Table, { replace = false } = {}): void {
    const old = this.table;
    if (table === old || (old?.confirmed && !(table.confirmed && (replace || table.hasNewsFor(old))))) return;
    // An unrelated cluster with the same CA must never get a lock request.
    if (old?.confirmed ? table.federation !== old.federation : !table.clusters.has(this.home.cluster || table.cluster)) return;
    this.home.cluster ||= table.cluster;
    for (const [cluster, { addresses = [], stateChanges = 0 }] of table.clusters) {
      const link = this.#linkTo(cluster);
      link.join(cluster, addresses);
      link.removed = stateChanges % 3 === REMOVED;
    }
    this.table = table;
    if (old ? !table.hasNewsFor(old) : table.cluster === this.home.cluster) return;
    for (const link of [this.home, ...this.#links.values()]) link.interruptIfSilent();
    this.onChange();
  }

  /** Queries other clusters to check whether an unavailable cluster still owns its ranges. */
  askAround(failing: Link): void {
    if (!this.table && (failing !== this.home || !failing.cluster)) return;
    if (now() - this.#askedAroundAt < (failing.breaker.isOpen ? ASK_AROUND_IN_OUTAGE_EVERY_MS : ASK_AROUND_EVERY_MS)) return;
    this.#askedAroundAt = now();
    const known = this.table ? this.links() : [...this.settings.otherClusters.keys()].map((cluster) => this.#linkTo(cluster));
    const others = known.filter((link) => link !== failing);
    const ranked = others.map((link) => ({ link, rank: Number(link.breaker.isSuspicious) + Math.random() }));
    for (const { link } of ranked.sort((a, b) => a.rank - b.rank).slice(0, CLUSTERS_ASKED)) void this.fetch(link);
  }

  /** Refreshes the routing table so that other clusters are known if this one fails. */
  refresh(link: Link): void {
    if (now() - this.#fetchedAt > TABLE_LASTS_MS) void this.fetch(link);
  }

  #linkTo(cluster: string): Link {
    if (cluster === this.home.cluster) return this.home;
    if (!this.#links.has(cluster)) {
      const route = this.settings.otherClusters.get(cluster) ?? { endpoints: [], onlyEndpoints: false };
      this.#links.set(cluster, new Link({ ...this.settings.config, ...route, cluster }, this.home.log, this));
    }
    return this.#links.get(cluster)!;
  }

  async #read(link: Link): Promise<Table | undefined> {
    const response = await link.readStale("ClusterService/GetRoutes").catch(() => {});
    this.#fetching.delete(link);
    return response?.routes.table && new Table(response.routes.table);
  }
}

/** The destination cluster for a call. */
export class Target {
  link: Link;
  /** The rejection that paused the call, if any. */
  rejection?: LockstepError;
  #redirected = false;
  #pauses = 0;

  constructor(
    readonly router: Router,
    readonly path: string,
  ) {
    this.link = router.linkFor(path);
  }

  choose(): Link {
    this.link = this.router.linkFor(this.path);
    return this.link;
  }

  isOutdated(): boolean {
    return this.router.linkFor(this.path) !== this.link;
  }

  unavailable(): UnavailableError {
    if (!this.rejection || this.link.breaker.isSuspicious) return this.link.unavailable();
    if (this.rejection.reason === "moving") return new UnavailableError(this.rejection.message, "moving");
    return new UnavailableError("no cluster is currently serving the path: if this persists, run `lockstep status`", "moving");
  }

  /** Waits until the call should be retried. Two clusters may briefly redirect to each other as a move completes. */
  async redirect(rejection: LockstepError): Promise<void> {
    const again = this.#redirected;
    this.#redirected = rejection.reason === "moved";
    if (rejection.reason === "moved") {
      this.link.log("debug", `${this.path} has moved: ${rejection.message}`);
      if (!this.isOutdated()) await this.router.fetch(this.link, { replace: true });
      if (this.isOutdated() && !again) return;
    }
    this.rejection = rejection;
    this.#pauses++;
    if (this.#pauses > 2) this.router.askAround(this.link); // the cluster may have lost its table
    await pause(this.#pauses);
  }

  /**
   * Sends a request, following moves. If the request aborts because of its second argument, it must have had no effect.
   *
   * With `stays`, a request that may have reached a cluster is only rerouted if that cluster rejects it.
   */
  async call<T>(request: (link: Link, wantedHere: Wanted) => Promise<T>, wanted: Wanted, { stays = false } = {}): Promise<T> {
    while (wanted()) {
      let left = false;
      const wantedHere = () => {
        left = this.isOutdated() && !(stays && this.link.hasConnected);
        return wanted() && !left;
      };
      try {
        return await request(this.choose(), wantedHere);
      } catch (error) {
        if (isMove(error)) await this.redirect(error);
        else if (!left) throw error;
      }
    }
    throw this.unavailable();
  }
}
