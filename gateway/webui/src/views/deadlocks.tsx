import { Age, Badge, ClusterBadge, CopyableCommand, EmptyState, Heading, LockLink } from "../components";
import { formatCommand, formatCount, pluralize, second } from "../format";
import { mergeSorted, Results, rowsOf, useClusterPolls } from "../results";
import { formatClientName, type Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { countOmittedRoots, loadWaitGraph, rootKey, rootsOf } from "../wait-graph";
import { arrowsOf, lockBox } from "./arrows";
import { type Arrow, type Box, GraphDrawing } from "./drawing";

const maxActive = 50;

export function DeadlocksView() {
  const polls = useClusterPolls(async (api) => {
    const { deadlockList } = await api.read("LockService/ListDeadlocks", {});
    return { ...(await loadWaitGraph(api, "/", maxActive)), resolved: deadlockList?.deadlocks?.toReversed() };
  }, 2 * second);
  return (
    <>
      <Heading title="Deadlocks" line={formatCommand("deadlocks")} />
      <Results polls={polls}>
        {(results, complete) => {
          const active = rootsOf(results).filter(({ item }) => item.inDeadlock);
          // Deadlocks sort first, so more can only be missing if a response ends with one.
          const omitted = countOmittedRoots(results.filter(({ data }) => data.roots?.at(-1)?.inDeadlock));
          const resolved = mergeSorted(
            results.map(({ data, snapshot }) => rowsOf(snapshot, data.resolved)),
            (a, b) => a.snapshot.age(a.item.timeNs) - b.snapshot.age(b.item.timeNs),
          );
          return (
            <>
              {omitted > 0 && (
                <div class="heading">
                  <p>
                    Showing the first {active.length} active deadlocks. There may be up to {formatCount(omitted)} more.
                  </p>
                  <CopyableCommand line={formatCommand("waiters", "", { tree: true })} />
                </div>
              )}
              {active.map((root) => (
                <article key={rootKey(root)} class="card tree" data-deadlock>
                  <p>
                    <ClusterBadge snapshot={root.snapshot} /> <Badge tone="bad">active</Badge> These clients are blocked until a request
                    times out or is canceled, or you release a lock such as <LockLink path={root.item.path} />.
                  </p>
                  <GraphDrawing arrows={arrowsOf(root.snapshot, root.item)} direction="LR" />
                </article>
              ))}
              {complete && !active.length && !resolved.length && (
                <EmptyState title="No recent deadlocks">A deadlock occurs when clients wait for each other's locks.</EmptyState>
              )}
              {resolved.length > 0 && (
                <h2>
                  Resolved automatically <small>To avoid deadlocks, acquire locks in a consistent order or in a single request.</small>
                </h2>
              )}
              {resolved.map(({ item, snapshot }) => (
                <ResolvedDeadlock key={JSON.stringify([snapshot.cluster, item.position])} snapshot={snapshot} deadlock={item} />
              ))}
              {resolved.length > 0 && <p class="muted">Only the most recent resolved deadlocks are kept.</p>}
            </>
          );
        }}
      </Results>
    </>
  );
}

function ResolvedDeadlock({
  snapshot,
  deadlock: { links = [], cycleLength: length = 0, timeNs },
}: {
  snapshot: Snapshot;
  deadlock: v1.DeadlockJson;
}) {
  const clients = links.map((link, i): Box => ({
    id: `client ${i}`,
    kind: "client",
    name: formatClientName(link),
    caption: i ? undefined : "rejected",
  }));
  const rest: Box = { id: "more", kind: "more", name: pluralize(length - links.length, "other") };
  const last = length > links.length ? rest : clients[0];
  const arrows = links.flatMap((link, i): Arrow[] => [
    { from: clients[i], to: lockBox(link.path), label: "requested" },
    { from: lockBox(link.path), to: clients[i + 1] ?? last, label: link.token ? "held by" : "queued behind" },
  ]);
  return (
    <article class="card">
      <p>
        <ClusterBadge snapshot={snapshot} /> The request from <bdi class="client">{clients[0].name}</bdi> for{" "}
        <LockLink path={links[0].path} /> was rejected <Age snapshot={snapshot} since={timeNs} /> ago to break the cycle.
      </p>
      <GraphDrawing arrows={arrows} direction="LR" />
    </article>
  );
}
