import type { ViewProps } from "../app";
import { EachCluster } from "../federation";
import { command, count, counted, duration } from "../format";
import { Empty, Heading, hiddenLock, Loaded, PrefixFilter, prefixOf } from "../parts";
import { address } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { type Arrow, type Box, Drawing, narrow } from "./drawing";
import { nobodyWaits, useWaitGraph } from "./stuck";

export function Graph({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  return (
    <>
      <Heading title="Who waits for whom" line={command("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        <p class="totals">Locks are square, and clients are round. Follow the arrows to the cause.</p>
      </div>
      <EachCluster>
        <Drawings prefix={prefix} />
      </EachCluster>
    </>
  );
}

function Drawings({ prefix }: { prefix: string }) {
  const graph = useWaitGraph(prefix, 8);
  return (
    <Loaded from={graph}>
      {({ roots = [], totalRoots = 0 }, at) => (
        <>
          {!roots.length && <Empty title={nobodyWaits(prefix)}>A chain of waits is drawn here while it lasts.</Empty>}
          <div class="gallery">
            {roots.map((root) => (
              <div key={root.path} class="card">
                <Drawing arrows={arrowsOf(at, root)} direction="BT" />
              </div>
            ))}
          </div>
          {totalRoots > roots.length && <p class="muted">Not drawn: {counted(totalRoots - roots.length, "lock")} with less waiting.</p>}
        </>
      )}
    </Loaded>
  );
}

export const lockBox = (path?: string): Box => ({
  id: `lock ${path}`,
  kind: "lock",
  name: path ?? hiddenLock,
  href: path && address("lock", { path }),
});

/** arrowsOf returns the arrows of one tree. */
export function arrowsOf(at: Snapshot, root: v1.BlockingLockJson): Arrow[] {
  const arrows: Arrow[] = [];
  const maxClients = narrow.matches ? 1 : 3; // on each side of a lock
  const clientBox = ({ session, owner }: v1.GrantJson | v1.WaiterJson): Box => ({
    id: `client ${session} ${owner}`,
    kind: "client",
    name: at.name(session),
    href: session && address("locks", { session, cluster: at.cluster }),
  });

  function visit(lock: v1.BlockingLockJson, blocked?: Box): void {
    const { holders = [], moreHolders = 0, requests = [], moreRequests = 0 } = lock;
    const box = { ...lockBox(lock.path), mark: lock.deadlock ? "deadlock" : undefined };
    const other = (name: string): Box => ({ id: `more ${arrows.length}`, kind: "more", name, href: box.href });
    for (const grant of holders.slice(0, maxClients)) {
      const holder = { ...clientBox(grant), mark: blocked || lock.deadlock ? undefined : "first blocker" };
      arrows.push({ from: box, to: holder, label: `held ${duration(at.age(grant.sinceNs))} by` });
      if (blocked && blocked.id !== holder.id) {
        arrows.push({ from: holder, to: blocked, label: "runs" });
      }
    }
    if (lock.repeated) {
      return;
    }
    for (const { waiter = {}, holds } of requests.slice(0, maxClients)) {
      arrows.push({ from: clientBox(waiter), to: box, label: `waits ${duration(at.age(waiter.sinceNs))}` });
      holds?.forEach((held) => visit(held, clientBox(waiter)));
    }
    const holding = moreHolders + Math.max(0, holders.length - maxClients);
    const waiting = moreRequests + Math.max(0, requests.length - maxClients);
    if (holding) arrows.push({ from: box, to: other(`${count(holding)} more`), label: "held by" });
    if (waiting) arrows.push({ from: other(`${count(waiting)} more`), to: box, label: "waiting" });
    if (lock.lockDelay) arrows.push({ from: box, to: other("a lock delay"), label: "closed by" });
    if (lock.attempts?.rejectedSinceNs) arrows.push({ from: other("callers"), to: box, label: "keep trying" });
  }

  visit(root);
  return arrows;
}
