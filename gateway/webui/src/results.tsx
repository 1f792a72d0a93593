// Queries every cluster and presents the responses as one list. A standalone cluster is handled as
// a federation with one member.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { type Api, proxiedClusters } from "./api";
import { Notice, renderMessage } from "./components";
import { ClusterName, type QueryTarget, UnreachableNotice, useTargets } from "./federation";
import { formatDuration, nsToMs, second, timeOfDay } from "./format";
import { poll, type Polled, useKeyedState } from "./poll";
import { type ReadResponse, Snapshot } from "./snapshot";

/** ClusterPoll is the state of a query on one cluster. */
export interface ClusterPoll<T> extends Polled<T | undefined> {
  target: QueryTarget;
}

export interface ClusterResult<T> {
  data: T;
  snapshot: Snapshot;
  stale: boolean;
}

/** Row is a list item, with the snapshot needed to resolve its log times and session IDs. */
export interface Row<T> {
  item: T;
  snapshot: Snapshot;
}

/**
 * useClusterPolls polls each cluster independently, so that a slow one does not delay the rest.
 * The key must change whenever load would send a different request.
 */
export function useClusterPolls<T>(
  load: (api: Api, index: number) => Promise<T | undefined>,
  intervalMs: number,
  key = "",
): ClusterPoll<T>[] {
  const targets = useTargets();
  const [states, setStates] = useKeyedState(new Map<Api, Polled<T | undefined>>(), key);
  useEffect(() => {
    const stops = targets.map(({ api, skipped }, i) =>
      skipped
        ? undefined
        : poll(
            api.skipWhileDenied(() => load(api, i)),
            intervalMs,
            (update) => setStates((all) => new Map(all).set(api, update(all.get(api) ?? {}))),
          ),
    );
    return () => stops.forEach((stop) => stop?.());
  }, [key, JSON.stringify(targets.map(({ api, skipped }) => [api.cluster, skipped]))]);
  return targets.map((target) => ({ target, ...(!target.skipped && states.get(target.api)) }));
}

export const resultsOf = <T extends ReadResponse>(polls: ClusterPoll<T>[]): ClusterResult<T>[] =>
  polls.flatMap(({ data, failure, target }) =>
    data ? [{ data, snapshot: new Snapshot(data, target.api), stale: Boolean(failure) || !data.readInfo?.linearizable }] : [],
  );

export const rowsOf = <T,>(snapshot: Snapshot, items: T[] = []): Row<T>[] => items.map((item) => ({ item, snapshot }));

/** mergeSorted interleaves sorted lists. Unlike a sort, it always preserves the order within each list. */
export function mergeSorted<T>(lists: T[][], compare: (a: T, b: T) => number): T[] {
  const merged: T[] = [];
  let queues = lists.filter((list) => list.length).map((list) => [...list]);
  while (queues.length) {
    const first = queues.reduce((best, queue) => (compare(queue[0], best[0]) < 0 ? queue : best));
    merged.push(first.shift()!);
    queues = queues.filter((queue) => queue.length);
  }
  return merged;
}

export const sum = (values: (number | string | undefined)[]) => values.reduce((total: number, n) => total + Number(n ?? 0), 0);

/** clusterColumn adds a Cluster column to a table in a federation. */
export const clusterColumn = <T,>(name: (row: T) => string): Record<string, (row: T) => string> =>
  proxiedClusters.value ? { Cluster: name } : {};

interface ResultsProps<T> {
  polls: ClusterPoll<T>[];
  /** complete is false if any cluster's response is missing. The view must not claim to be empty in that case. */
  children: (results: ClusterResult<T>[], complete: boolean) => ComponentChildren;
}

/** Results renders the responses received so far, below a notice for each one that is stale or missing. */
export function Results<T extends ReadResponse>({ polls, children }: ResultsProps<T>) {
  // Clusters that do not own the path respond with "moved", which only matters if all of them do.
  const owners = polls.filter(({ failure }) => failure?.reason !== "moved");
  const results = resultsOf(polls);
  return (
    <>
      {(owners.length ? owners : polls).map((state) => (
        <PollStatus key={state.target.name} {...state} />
      ))}
      {results.length > 0 && children(results, results.length === owners.length)}
    </>
  );
}

function PollStatus({ target, data, failure, receivedAt }: ClusterPoll<ReadResponse>) {
  if (target.skipped) {
    return <UnreachableNotice member={target} />;
  }
  const name = <ClusterName api={target.api} />;
  if (!data) {
    return failure ? (
      <Notice tone={failure.reason === "moved" ? "warn" : "bad"}>
        {name}
        {renderMessage(failure.message)}
      </Notice>
    ) : (
      <p class="loading">{name}Loading…</p>
    );
  }
  if (failure) {
    return (
      <Notice tone="warn">
        {name}
        <strong>Stale data.</strong> {renderMessage(failure.message)} Last updated at {timeOfDay(receivedAt!)}. Retrying…
      </Notice>
    );
  }
  const age = nsToMs(data.readInfo?.stalenessNs);
  return data.readInfo?.linearizable ? null : (
    <Notice tone="warn">
      {name}
      <strong>Stale data.</strong> No leader is reachable. Showing the last known state from {data.readInfo?.node}
      {age > second && `, which is up to ${formatDuration(age)} old`}.
    </Notice>
  );
}
