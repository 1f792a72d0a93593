// Maps paths to clusters in a federation. Mirrors the Go package api/routes.

import type { Json } from "./http.js";

/** A path and whether its descendants are included. */
export type Scope = [path: string, recursive: boolean];
/** The prefix is a namespace or "/". */
type Place = [prefix: string, slot: number];

interface Route {
  first: number;
  cluster: string;
  number: number;
  pending?: boolean;
}

export function placeOf(path: string): Place {
  const [, namespace = "", key = ""] = path.split("/", 3);
  let crc = 0;
  for (const byte of Buffer.from(/^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ ((crc >> 15) * 0x1021)) & 0xffff;
  }
  return [`/${namespace}`, (crc % 16384) >> 6];
}

/** Matches the server's sort order. Requests are routed by their smallest path. */
export const byBytes = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b));

/** An immutable routing table. It is authoritative for its cluster's ranges and only a hint for the rest. */
export class Table {
  readonly cluster: string;
  readonly federation: string;
  readonly confirmed: boolean;
  readonly clusters: Map<string, Json>;
  /** Keyed by prefix, in descending slot order. */
  readonly routes = new Map<string, Route[]>();

  constructor(message: Json) {
    this.cluster = message.cluster;
    this.federation = message.federation;
    this.confirmed = !!message.active;
    this.clusters = new Map(message.clusters.map((cluster: Json) => [cluster.name, cluster]));
    for (const { range, cluster, version = 0, sourceCluster } of message.routes ?? []) {
      const earlier = this.routes.get(range.prefix) ?? [];
      this.routes.set(range.prefix, [
        { first: range.firstSlot ?? 0, cluster, number: Number(version), pending: !!sourceCluster },
        ...earlier,
      ]);
    }
  }

  at([prefix, slot]: Place): Route {
    const routes = this.routes.get(prefix) ?? this.routes.get("/");
    return routes?.find(({ first }) => first <= slot) ?? { first: 0, cluster: this.cluster, number: 0 };
  }

  serves(place: Place): boolean {
    const { cluster, pending } = this.at(place);
    return this.confirmed && cluster === this.cluster && !pending;
  }

  hasNewsFor(old: Table): boolean {
    for (const [name, cluster] of this.clusters) {
      const hasRisen = (count: string) => Number(cluster[count] ?? 0) > Number(old.clusters.get(name)?.[count] ?? 0);
      if (["epoch", "stateChanges", "addressRevision"].some(hasRisen)) return true;
    }
    return placesIn(["/", true], [this, old]).some((place) => this.at(place).number > old.at(place).number);
  }
}

/** Returns one representative place for each separately routed part of a scope. */
export function placesIn([path, recursive]: Scope, tables: (Table | undefined)[]): Place[] {
  const found = [placeOf(path)];
  for (const [prefix, routes] of recursive ? tables.flatMap((table) => [...(table?.routes ?? [])]) : []) {
    if (path === "/" || path === prefix) for (const { first } of routes) found.push([prefix, first]);
  }
  return found;
}
