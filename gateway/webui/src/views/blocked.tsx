// The default view, which lists blocked requests grouped by root cause.
import type { Api } from "../api";
import { EmptyState, Heading, normalizePrefix, PrefixFilter } from "../components";
import { formatCommand, formatCount, pluralize, second } from "../format";
import { Results, sum, useClusterPolls } from "../results";
import { type ViewProps, viewUrl } from "../route";
import { countOmittedRoots, noBlockedTitle, type RootBlocker, rootKey, rootsOf, useWaitGraphs } from "../wait-graph";
import { WaitTree } from "./tree";

export function BlockedView({ query }: ViewProps) {
  const prefix = normalizePrefix(query.prefix);
  const polls = useWaitGraphs(prefix, 30);
  const counts = useCounts();
  const tree = (root: RootBlocker) => <WaitTree key={rootKey(root)} snapshot={root.snapshot} lock={root.item} />;
  return (
    <>
      <Heading title="Blocked requests" line={formatCommand("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        {counts && <Totals {...counts} />}
      </div>
      <Results polls={polls}>
        {(graphs, complete) => {
          const roots = rootsOf(graphs);
          const blocked = roots.filter(({ item }) => !item.longWaitExpected);
          const expected = roots.filter(({ item }) => item.longWaitExpected);
          const omitted = countOmittedRoots(graphs);
          return (
            <>
              {complete && !blocked.length && (
                <EmptyState title={noBlockedTitle(prefix)}>
                  {counts?.locks === 0 && !counts.hidden ? (
                    <>
                      No locks are in use. Run <code>lockstep demo</code> to generate sample traffic.
                    </>
                  ) : (
                    "Locks appear here when they block other clients."
                  )}
                </EmptyState>
              )}
              {blocked.map(tree)}
              {expected.length > 0 && (
                <h2>
                  Expected waits{" "}
                  <small>
                    Election standbys and other paths in <code>alerts.ignore</code>
                  </small>
                </h2>
              )}
              {expected.map(tree)}
              {omitted > 0 && (
                <p>
                  <a href={viewUrl("locks")}>{pluralize(omitted, "more contended lock")}</a>
                </p>
              )}
            </>
          );
        }}
      </Results>
    </>
  );
}

interface Counts {
  locks: number;
  waiters: number;
  sessions: number;
  /** Set if the principal is not allowed to see cluster-wide counts. */
  hidden: boolean;
}

/** useCounts returns the totals for all clusters, or undefined if any cluster is missing or has stopped responding. */
function useCounts(): Counts | undefined {
  // Use the same search as the Locks view, so that the two totals agree.
  const load = async (api: Api) => (await api.read("LockService/ListLocks", { prefix: "/", limit: 1, search: {} })).lockList;
  const polls = useClusterPolls(load, 5 * second);
  const statuses = polls.map(({ target }) => {
    const { nodes, leader, node } = target.status.data ?? {};
    return nodes?.find((n) => n.member?.node === (leader ?? node))?.status;
  });
  if (!polls.every(({ data, failure }, i) => data && !failure && statuses[i])) {
    return undefined;
  }
  return {
    locks: sum(polls.map(({ data }) => data?.total)),
    waiters: sum(statuses.map((s) => s?.waiters)),
    sessions: sum(statuses.flatMap((s) => [s?.sessions, s?.leases])),
    hidden: statuses.some((s) => s?.countsHidden),
  };
}

const Totals = ({ locks, waiters, sessions, hidden }: Counts) =>
  hidden ? null : (
    <p class="totals">
      <a href={viewUrl("locks")}>
        <b>{formatCount(locks)}</b> {locks === 1 ? "lock" : "locks"}
      </a>
      <a href={viewUrl("graph")}>
        <b>{formatCount(waiters)}</b> waiting
      </a>
      <a href={viewUrl("sessions")}>
        <b>{formatCount(sessions)}</b> {sessions === 1 ? "session or lease" : "sessions and leases"}
      </a>
    </p>
  );
