// Pagination for merged lists. A page starts at a different offset in each cluster, so the skip
// parameter records the offsets of every page visited: "30.20_55.45" is page 3 of two clusters.
import { useEffect } from "preact/hooks";
import type { Api } from "./api";
import { formatCount } from "./format";
import { type ClusterPoll, mergeSorted, resultsOf, type Row, rowsOf, sum, useClusterPolls } from "./results";
import { replaceQuery, route, urlWithQuery } from "./route";
import type { ReadResponse } from "./snapshot";

export const pageSize = 50;
/** The server's limit for LockSearch.skip and SessionSearch.skip. */
const maxSkip = 10_000;

interface Listing<T> extends ReadResponse {
  items?: T[];
  total?: string;
}

interface Page<T> {
  polls: ClusterPoll<Listing<T>>[];
  rows: Row<T>[];
  /** The number of rows on earlier pages. */
  start: number;
  total: number;
  /** Each cluster's offset for the next page. */
  next: number[];
}

const useVisitedPages = () => route.use().query.skip?.split("_") ?? [];

/** usePage polls the current page. compare must match the order in which the server sorts the items. */
export function usePage<T>(
  load: (api: Api, skip: number) => Promise<Listing<T>>,
  compare: (a: Row<T>, b: Row<T>) => number,
  intervalMs: number,
  key: string,
): Page<T> {
  const visited = useVisitedPages();
  const offsets = visited.at(-1)?.split(".") ?? [];
  const offset = (i: number) => Math.min(maxSkip, Math.max(0, parseInt(offsets[i]) || 0));
  const polls = useClusterPolls(async (api, i) => ({ ...(await load(api, offset(i))), skip: offset(i) }), intervalMs, `${key} ${offsets}`);
  const results = resultsOf(polls);
  const merged = mergeSorted(
    results.map(({ data, snapshot }) => rowsOf(snapshot, data.items)),
    compare,
  );
  // Responses have a size limit. Stop at the end of a truncated one, since its next item could sort first.
  const ends = results
    .filter(({ data }) => data.items && data.skip + data.items.length < Number(data.total))
    .map(({ snapshot }) => merged.findLastIndex((row) => row.snapshot === snapshot) + 1);
  const rows = merged.slice(0, Math.min(pageSize, ...ends));
  const total = sum(results.map(({ data }) => data.total));
  // If the list has shrunk and this page no longer exists, go to the last one that does.
  const isPastEnd = visited.length > 0 && !rows.length && results.length === polls.length;
  useEffect(() => {
    if (isPastEnd) {
      const remaining = visited.slice(0, -1).filter((page) => sum(page.split(".")) < total);
      replaceQuery({ skip: remaining.join("_") });
    }
  }, [isPastEnd, visited.length]);
  return {
    polls: isPastEnd ? polls.map(({ target }) => ({ target })) : polls,
    rows,
    start: sum(results.map(({ data }) => Math.min(data.skip, Number(data.total ?? 0)))),
    total,
    next: polls.map(({ data, target }, i) => (data?.skip ?? offset(i)) + rows.filter(({ snapshot }) => snapshot.api === target.api).length),
  };
}

export function Pager({ page: { rows, start, total, next } }: { page: Page<unknown> }) {
  const visited = useVisitedPages();
  const end = start + rows.length;
  return (
    <p class="pager">
      {rows.length > 0 && (
        <span>
          {formatCount(start + 1)}–{formatCount(end)} of {formatCount(total)}
        </span>
      )}
      {visited.length > 0 && <a href={urlWithQuery({ skip: visited.slice(0, -1).join("_") })}>Previous</a>}
      {end < total &&
        (Math.max(...next) <= maxSkip ? (
          <a href={urlWithQuery({ skip: [...new Set([...visited, next.join(".")])].join("_") })}>Next</a>
        ) : (
          <span>Narrow the search to see more results.</span>
        ))}
    </p>
  );
}
