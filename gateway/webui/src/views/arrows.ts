import { hiddenLockLabel } from "../components";
import { formatCount, formatDuration, pluralize } from "../format";
import { lockTitle } from "../names";
import { viewUrl } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { type Arrow, type Box, narrowScreen } from "./drawing";

export const lockBox = (path?: string): Box => ({
  id: `lock ${path}`,
  kind: "lock",
  name: path ? lockTitle(path) : hiddenLockLabel,
  href: path && viewUrl("lock", { path }),
});

/** arrowsOf converts a wait tree to graph edges. */
export function arrowsOf(snapshot: Snapshot, root: v1.BlockingLockJson): Arrow[] {
  const arrows: Arrow[] = [];
  const maxClients = narrowScreen.matches ? 1 : 3; // on each side of a lock
  const clientBox = ({ session, owner }: v1.GrantJson | v1.WaiterJson): Box => ({
    id: `client ${session} ${owner}`,
    kind: "client",
    name: snapshot.clientName(session),
    href: session && viewUrl("locks", { session, cluster: snapshot.cluster }),
  });

  function visit(lock: v1.BlockingLockJson, blocked?: Box): void {
    const { holders = [], omittedHolders: moreHolders = 0, requests = [], omittedRequests: moreRequests = 0 } = lock;
    const box = { ...lockBox(lock.path), caption: lock.inDeadlock ? "deadlock" : undefined };
    const overflowBox = (name: string): Box => ({ id: `more ${arrows.length}`, kind: "more", name, href: box.href });
    for (const grant of holders.slice(0, maxClients)) {
      const holder = { ...clientBox(grant), caption: blocked || lock.inDeadlock || lock.longWaitExpected ? undefined : "root blocker" };
      arrows.push({ from: box, to: holder, label: `held ${formatDuration(snapshot.age(grant.grantedAtNs))} by` });
      if (blocked && blocked.id !== holder.id) {
        arrows.push({ from: holder, to: blocked, label: "runs" });
      }
    }
    if (lock.alreadyListed) {
      return;
    }
    for (const { waiter = {}, heldLocks: holds, omittedLocks } of requests.slice(0, maxClients)) {
      arrows.push({ from: clientBox(waiter), to: box, label: `waiting ${formatDuration(snapshot.age(waiter.queuedAtNs))}` });
      holds?.forEach((held) => visit(held, clientBox(waiter)));
      if (omittedLocks) arrows.push({ from: overflowBox(pluralize(omittedLocks, "more lock")), to: clientBox(waiter), label: "held by" });
    }
    const holding = moreHolders + Math.max(0, holders.length - maxClients);
    const waiting = moreRequests + Math.max(0, requests.length - maxClients);
    if (holding) arrows.push({ from: box, to: overflowBox(`${formatCount(holding)} more`), label: "held by" });
    if (waiting) arrows.push({ from: overflowBox(`${formatCount(waiting)} more`), to: box, label: "waiting" });
    if (lock.lockDelay) arrows.push({ from: box, to: overflowBox("lock delay"), label: "blocked by" });
    if (lock.attempts?.rejectedSinceNs) arrows.push({ from: overflowBox("polling clients"), to: box, label: "retrying" });
  }

  visit(root);
  return arrows;
}
