import { count, duration } from "../format";
import { lockTitle } from "../names";
import { hiddenLock } from "../parts";
import { address } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { type Arrow, type Box, narrow } from "./drawing";

export const lockBox = (path?: string): Box => ({
  id: `lock ${path}`,
  kind: "lock",
  name: path ? lockTitle(path) : hiddenLock,
  href: path && address("lock", { path }),
});

/** arrowsOf converts a wait tree to graph edges. */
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
    const { holders = [], omittedHolders: moreHolders = 0, requests = [], omittedRequests: moreRequests = 0 } = lock;
    const box = { ...lockBox(lock.path), mark: lock.inDeadlock ? "deadlock" : undefined };
    const other = (name: string): Box => ({ id: `more ${arrows.length}`, kind: "more", name, href: box.href });
    for (const grant of holders.slice(0, maxClients)) {
      const holder = { ...clientBox(grant), mark: blocked || lock.inDeadlock || lock.longWaitExpected ? undefined : "root blocker" };
      arrows.push({ from: box, to: holder, label: `held ${duration(at.age(grant.grantedAtNs))} by` });
      if (blocked && blocked.id !== holder.id) {
        arrows.push({ from: holder, to: blocked, label: "runs" });
      }
    }
    if (lock.alreadyListed) {
      return;
    }
    for (const { waiter = {}, heldLocks: holds } of requests.slice(0, maxClients)) {
      arrows.push({ from: clientBox(waiter), to: box, label: `waiting ${duration(at.age(waiter.queuedAtNs))}` });
      holds?.forEach((held) => visit(held, clientBox(waiter)));
    }
    const holding = moreHolders + Math.max(0, holders.length - maxClients);
    const waiting = moreRequests + Math.max(0, requests.length - maxClients);
    if (holding) arrows.push({ from: box, to: other(`${count(holding)} more`), label: "held by" });
    if (waiting) arrows.push({ from: other(`${count(waiting)} more`), to: box, label: "waiting" });
    if (lock.lockDelay) arrows.push({ from: box, to: other("lock delay"), label: "blocked by" });
    if (lock.attempts?.rejectedSinceNs) arrows.push({ from: other("polling clients"), to: box, label: "retrying" });
  }

  visit(root);
  return arrows;
}
