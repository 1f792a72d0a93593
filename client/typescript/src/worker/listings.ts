// Lists run records and values across pages and clusters.

import { isDeepStrictEqual } from "node:util";
import type { Lock, ReadInfo, Run } from "../messages.js";
import type { Value } from "../types.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import { parseValue } from "./reads.js";
import { backOff, isMoveError, type Router } from "./router.js";
import { compareBytes, routeKeysIn, RoutingTable } from "./routes.js";

type Page<T> = { items?: T[]; more?: boolean; readInfo?: ReadInfo };
type PageReader<T> = (link: ClusterLink, last: T | undefined, isWanted: WantedCheck) => Promise<Page<T>>;

export async function listRuns(router: Router, prefix: string, isWanted: WantedCheck): Promise<Run[]> {
  const all = await listAll<Run>(router, prefix, isWanted, async (link, last, isWantedHere) => {
    const page = (await link.call({ listRuns: { prefix, afterPath: last?.path, afterId: last?.id } }, isWantedHere)).runList!;
    return { ...page, items: page.runs };
  });
  return all.sort((a, b) => compareBytes(a.path!, b.path!));
}

/** Returns the values at and below the prefix, in no particular order. Each page is a linearizable read. */
export async function listValues(router: Router, prefix: string, isWanted: WantedCheck): Promise<{ path: string; value: Value }[]> {
  const all = await listAll<Lock>(router, prefix, isWanted, async (link, last, isWantedHere) => {
    const page = (await link.call({ listLocks: { prefix, afterPath: last?.path } }, isWantedHere)).lockList!;
    return { ...page, items: page.locks };
  });
  return all.filter((lock) => lock.value).map((lock) => ({ path: lock.path!, value: parseValue(lock) }));
}

/** Lists the prefix in every cluster. Restarts if the routing tables are inconsistent. */
async function listAll<T>(router: Router, prefix: string, isWanted: WantedCheck, readPage: PageReader<T>): Promise<T[]> {
  for (let tries = 1; ; tries++) {
    const links = [...router.linksFor([prefix, true])];
    const listed = await Promise.all(links.map((link) => listCluster(router, link, prefix, isWanted, readPage)));
    const parts = listed.filter((part) => !!part);
    const tables = parts.map(({ table }) => table);
    const covered = routeKeysIn([prefix, true], tables).every(
      (key) => tables.filter((table) => table?.isAuthoritativeFor(key) ?? true).length === 1,
    );
    if (covered) return parts.flatMap(({ items }) => items);
    for (const table of tables) router.adoptIfNamespaceIsNew(table);
    await backOff(tries);
  }
}

/** Returns nothing if the cluster's routes change during the listing. */
async function listCluster<T>(
  router: Router,
  link: ClusterLink,
  prefix: string,
  isWanted: WantedCheck,
  readPage: PageReader<T>,
): Promise<{ items: T[]; table?: RoutingTable } | undefined> {
  const isOwner = () => router.linksFor([prefix, true]).has(link);
  const pages: Page<T>[] = [];
  try {
    do {
      pages.push(await readPage(link, pages.at(-1)?.items!.at(-1), () => isWanted() && isOwner()));
    } while (pages.at(-1)!.more);
  } catch (error) {
    if (isMoveError(error)) await router.fetchTable(link, { replace: true });
    else if (isOwner()) throw error;
    return undefined;
  }
  const { routes } = pages[0]!.readInfo!;
  if (!pages.every(({ readInfo }) => isDeepStrictEqual(readInfo!.routes, routes))) return undefined;
  const table = routes && new RoutingTable(routes);
  if (table) router.adoptIfNewer(table);
  return { items: pages.flatMap((page) => page.items ?? []), table };
}
