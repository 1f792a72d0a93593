// Lists run records across pages and clusters.

import { isDeepStrictEqual } from "node:util";
import type { Json } from "./http.js";
import type { Link, Wanted } from "./link.js";
import { isMove, pause, type Router } from "./router.js";
import { byBytes, placesIn, Table } from "./routes.js";

/** Lists runs under the prefix in every cluster. Restarts if the routing tables are inconsistent. */
export async function listRuns(router: Router, prefix: string, wanted: Wanted): Promise<Json[]> {
  for (let tries = 1; ; tries++) {
    const listed = await Promise.all([...router.linksFor([prefix, true])].map((link) => listAt(router, link, prefix, wanted)));
    const parts = listed.filter((part) => !!part);
    const tables = parts.map(({ table }) => table);
    const covered = placesIn([prefix, true], tables).every((place) => tables.filter((table) => table?.serves(place) ?? true).length === 1);
    if (covered) return parts.flatMap(({ runs }) => runs).sort((a, b) => byBytes(a.path, b.path));
    await pause(tries);
  }
}

/** Returns nothing if the cluster's routes change during the listing. */
async function listAt(router: Router, link: Link, prefix: string, wanted: Wanted): Promise<{ runs: Json[]; table?: Table } | undefined> {
  const isOwner = () => router.linksFor([prefix, true]).has(link);
  const pages: Json[] = [];
  try {
    do {
      const last = pages.at(-1)?.runs.at(-1);
      pages.push(await link.call("RunService/ListRuns", { prefix, afterPath: last?.path, afterId: last?.id }, () => wanted() && isOwner()));
    } while (pages.at(-1).more);
  } catch (error) {
    if (isMove(error)) await router.fetch(link, { replace: true });
    else if (isOwner()) throw error;
    return undefined;
  }
  const { routes } = pages[0].readInfo;
  if (!pages.every(({ readInfo }) => isDeepStrictEqual(readInfo.routes, routes))) return undefined;
  const table = routes && new Table(routes);
  if (table) router.offer(table);
  return { runs: pages.flatMap((page) => page.runs ?? []), table };
}
