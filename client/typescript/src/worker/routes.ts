// Which cluster of a federation owns a path. api/routes is the reference.

import type { Json } from "./http.js";

/** A path, and whether the locks below it count. */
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

/** Sorts as the service does, which routes a request by the first of its paths. */
export const byBytes = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b));

/** What one cluster knows: the truth about its own ranges, and a hint about the others. It never changes. */
export class Table {
  readonly cluster: string;
  readonly federation: string;
  readonly confirmed: boolean;
  readonly clusters: Map<string, Json>;
  /** By prefix, the last slots first. */
  readonly routes = new Map<string, Route[]>();

  constructor(message: Json) {
    this.cluster = message.cluster;
    this.federation = message.federation;
    this.confirmed = !!message.confirmed;
    this.clusters = new Map(message.clusters.map((cluster: Json) => [cluster.name, cluster]));
    for (const { range, cluster, number = 0, source } of message.routes ?? []) {
      const earlier = this.routes.get(range.prefix) ?? [];
      this.routes.set(range.prefix, [{ first: range.first ?? 0, cluster, number: Number(number), pending: !!source }, ...earlier]);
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
      if (["epoch", "stage", "revision"].some(hasRisen)) return true;
    }
    return placesIn(["/", true], [this, old]).some((place) => this.at(place).number > old.at(place).number);
  }
}

/** Returns a place for each part of a scope that the tables tell apart. */
export function placesIn([path, recursive]: Scope, tables: (Table | undefined)[]): Place[] {
  const found = [placeOf(path)];
  for (const [prefix, routes] of recursive ? tables.flatMap((table) => [...(table?.routes ?? [])]) : []) {
    if (path === "/" || path === prefix) for (const { first } of routes) found.push([prefix, first]);
  }
  return found;
}
