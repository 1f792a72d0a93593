import { useApi } from "../api";
import { EachCluster } from "../federation";
import { command, counted, second } from "../format";
import { Age, Badge, Empty, Heading, Loaded, Path } from "../parts";
import { usePoll } from "../poll";
import { nameOf, Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { type Arrow, type Box, Drawing } from "./drawing";
import { arrowsOf, lockBox } from "./graph";
import { useWaitGraph } from "./stuck";

export const Deadlocks = () => (
  <>
    <Heading title="Deadlocks" line={command("deadlocks")} />
    <EachCluster>
      <Cycles />
    </EachCluster>
  </>
);

function Cycles() {
  const api = useApi();
  const list = usePoll(async () => (await api.read("LockService/ListDeadlocks", {})).deadlockList, 2 * second);
  const graph = useWaitGraph("/", 8).data ?? {};
  const standing = graph.roots?.filter((root) => root.deadlock) ?? [];
  return (
    <Loaded from={list}>
      {({ deadlocks = [] }, at) => (
        <>
          {standing.map((root) => (
            <article key={root.path} class="card tree" data-deadlock>
              <p>
                <Badge tone="bad">now</Badge> These wait until one of them gives up, or until you free a lock such as{" "}
                <Path path={root.path} />.
              </p>
              <Drawing arrows={arrowsOf(new Snapshot(graph, at.cluster), root)} direction="LR" />
            </article>
          ))}
          {!standing.length && !deadlocks.length && (
            <Empty title="No recent deadlocks">When clients wait for each other in a cycle, the cycle is drawn here.</Empty>
          )}
          {deadlocks.length > 0 && (
            <h2>
              Broken by the service <small>Clients avoid these by taking their locks in one order, or in one request.</small>
            </h2>
          )}
          {deadlocks.toReversed().map((deadlock) => (
            <Broken key={JSON.stringify(deadlock.position)} at={at} deadlock={deadlock} />
          ))}
        </>
      )}
    </Loaded>
  );
}

function Broken({ at, deadlock: { links = [], length = 0, timeNs } }: { at: Snapshot; deadlock: v1.DeadlockJson }) {
  const clients = links.map((link, i): Box => ({
    id: `client ${i}`,
    kind: "client",
    name: nameOf(link),
    mark: i ? undefined : "rejected",
  }));
  const rest: Box = { id: "more", kind: "more", name: counted(length - links.length, "other") };
  const last = length > links.length ? rest : clients[0];
  const arrows = links.flatMap((link, i): Arrow[] => [
    { from: clients[i], to: lockBox(link.path), label: "wanted" },
    { from: lockBox(link.path), to: clients[i + 1] ?? last, label: link.token ? "held by" : "queued for by" },
  ]);
  return (
    <article class="card">
      <p>
        <Age at={at} since={timeNs} /> ago, <bdi class="client">{clients[0].name}</bdi> was rejected <Path path={links[0].path} />, so that
        the others could go on.
      </p>
      <Drawing arrows={arrows} direction="LR" />
    </article>
  );
}
