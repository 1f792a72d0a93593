// Queries every cluster and presents the responses as one list. A standalone cluster is handled as
// a federation with one member.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Api, reachable } from "./api";
import { ClusterName, type Target, Unreachable, useTargets } from "./federation";
import { duration, ms, second, sentence, timeOfDay } from "./format";
import { Notice, withCode } from "./parts";
import { poll, type Polled } from "./poll";
import { type ReadResponse, Snapshot } from "./snapshot";

/** ClusterPoll is the state of a query on one cluster. */
export interface ClusterPoll<T> extends Polled<T | undefined> {
  target: Target;
}

/** Result is one cluster's response. */
export interface Result<T> {
  data: T;
  at: Snapshot;
  stale: boolean;
}

/** Row is a list item, with the snapshot needed to resolve its log times and session IDs. */
export interface Row<T> {
  item: T;
  at: Snapshot;
}

/**
 * useClusterPolls polls each cluster independently, so that a slow one does not delay the rest.
 * The key must change whenever load would send a different request.
 */
export function useClusterPolls<T>(load: (api: Api, index: number) => Promise<T | undefined>, pause: number, key = ""): ClusterPoll<T>[] {
  const targets = useTargets();
  const [states, setStates] = useState(new Map<Api, Polled<T | undefined>>());
  useEffect(() => {
    const stops = targets.map(({ api, skipped }, i) =>
      skipped
        ? undefined
        : poll(
            () => load(api, i),
            pause,
            (update) => setStates((all) => new Map(all).set(api, update(all.get(api) ?? {}))),
          ),
    );
    return () => stops.forEach((stop) => stop?.());
  }, [key, JSON.stringify(targets.map(({ api, skipped }) => [api.cluster, skipped]))]);
  return targets.map((target) => ({ target, ...(!target.skipped && states.get(target.api)) }));
}

export const resultsOf = <T extends ReadResponse>(polls: ClusterPoll<T>[]): Result<T>[] =>
  polls.flatMap(({ data, failure, target }) =>
    data ? [{ data, at: new Snapshot(data, target.api), stale: Boolean(failure) || !data.readInfo?.linearizable }] : [],
  );

export const rowsOf = <T,>(at: Snapshot, items: T[] = []): Row<T>[] => items.map((item) => ({ item, at }));

/** merge interleaves sorted lists. Unlike a sort, it always preserves the order within each list. */
export function merge<T>(lists: T[][], compare: (a: T, b: T) => number): T[] {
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
  reachable.value ? { Cluster: name } : {};

interface Props<T> {
  from: ClusterPoll<T>[];
  /** complete is false if any cluster's response is missing. The view must not claim to be empty in that case. */
  children: (results: Result<T>[], complete: boolean) => ComponentChildren;
}

/** Results renders the responses received so far, below a notice for each one that is stale or missing. */
export function Results<T extends ReadResponse>({ from, children }: Props<T>) {
  // Clusters that do not own the path respond with "moved", which only matters if all of them do.
  const owners = from.filter(({ failure }) => failure?.reason !== "moved");
  const results = resultsOf(from);
  return (
    <>
      {(owners.length ? owners : from).map((state) => (
        <PollStatus key={state.target.name} {...state} />
      ))}
      {results.length > 0 && children(results, results.length === owners.length)}
    </>
  );
}

function PollStatus({ target, data, failure, at }: ClusterPoll<ReadResponse>) {
  if (target.skipped) {
    return <Unreachable member={target} />;
  }
  const name = <ClusterName api={target.api} />;
  if (!data) {
    return failure ? (
      <Notice tone={failure.reason === "moved" ? "warn" : "bad"}>
        {name}
        {withCode(sentence(failure.message))}
      </Notice>
    ) : (
      <p class="loading">{name}Loading…</p>
    );
  }
  if (failure) {
    return (
      <Notice tone="warn">
        {name}
        <strong>Stale data.</strong> {sentence(failure.message)} Last updated at {timeOfDay(at!)}. Retrying…
      </Notice>
    );
  }
  const age = ms(data.readInfo?.stalenessNs);
  return data.readInfo?.linearizable ? null : (
    <Notice tone="warn">
      {name}
      <strong>Stale data.</strong> No leader is reachable. Showing the last known state from {data.readInfo?.node}
      {age > second && `, which is up to ${duration(age)} old`}.
    </Notice>
  );
}
