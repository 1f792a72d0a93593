import { command, counted, second } from "../format";
import { Age, Badge, ClusterBadge, Empty, Heading, Path } from "../parts";
import { merge, Results, rowsOf, useClusterPolls } from "../results";
import { nameOf, type Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { loadWaitGraph, rootKey, rootsOf } from "../wait-graph";
import { arrowsOf, lockBox } from "./arrows";
import { type Arrow, type Box, Drawing } from "./drawing";

export function Deadlocks() {
  const polls = useClusterPolls(async (api) => {
    const { deadlockList } = await api.read("LockService/ListDeadlocks", {});
    return { ...(await loadWaitGraph(api, "/", 8)), resolved: deadlockList?.deadlocks?.toReversed() };
  }, 2 * second);
  return (
    <>
      <Heading title="Deadlocks" line={command("deadlocks")} />
      <Results from={polls}>
        {(results, complete) => {
          const active = rootsOf(results).filter(({ item }) => item.inDeadlock);
          const resolved = merge(
            results.map(({ data, at }) => rowsOf(at, data.resolved)),
            (a, b) => a.at.age(a.item.timeNs) - b.at.age(b.item.timeNs),
          );
          return (
            <>
              {active.map((root) => (
                <article key={rootKey(root)} class="card tree" data-deadlock>
                  <p>
                    <ClusterBadge at={root.at} /> <Badge tone="bad">active</Badge> These clients are blocked until a request times out or is
                    canceled, or you release a lock such as <Path path={root.item.path} />.
                  </p>
                  <Drawing arrows={arrowsOf(root.at, root.item)} direction="LR" />
                </article>
              ))}
              {complete && !active.length && !resolved.length && (
                <Empty title="No recent deadlocks">A deadlock occurs when clients wait for each other's locks.</Empty>
              )}
              {resolved.length > 0 && (
                <h2>
                  Resolved automatically <small>To avoid deadlocks, acquire locks in a consistent order or in a single request.</small>
                </h2>
              )}
              {resolved.map(({ item, at }) => (
                <Resolved key={JSON.stringify([at.cluster, item.position])} at={at} deadlock={item} />
              ))}
            </>
          );
        }}
      </Results>
    </>
  );
}

function Resolved({ at, deadlock: { links = [], cycleLength: length = 0, timeNs } }: { at: Snapshot; deadlock: v1.DeadlockJson }) {
  const clients = links.map((link, i): Box => ({
    id: `client ${i}`,
    kind: "client",
    name: nameOf(link),
    mark: i ? undefined : "rejected",
  }));
  const rest: Box = { id: "more", kind: "more", name: counted(length - links.length, "other") };
  const last = length > links.length ? rest : clients[0];
  const arrows = links.flatMap((link, i): Arrow[] => [
    { from: clients[i], to: lockBox(link.path), label: "requested" },
    { from: lockBox(link.path), to: clients[i + 1] ?? last, label: link.token ? "held by" : "queued behind" },
  ]);
  return (
    <article class="card">
      <p>
        <ClusterBadge at={at} /> The request from <bdi class="client">{clients[0].name}</bdi> for <Path path={links[0].path} /> was rejected{" "}
        <Age at={at} since={timeNs} /> ago to break the cycle.
      </p>
      <Drawing arrows={arrows} direction="LR" />
    </article>
  );
}
