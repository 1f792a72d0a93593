// The default view, which lists blocked requests grouped by root cause.
import type { Api } from "../api";
import { command, count, counted, second } from "../format";
import { Empty, Heading, PrefixFilter, prefixOf } from "../parts";
import { Results, sum, useClusterPolls } from "../results";
import { address, type ViewProps } from "../route";
import { nothingBlocked, omittedRoots, type Root, rootKey, rootsOf, useWaitGraphs } from "../wait-graph";
import { Tree } from "./tree";

export function Blocked({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  const polls = useWaitGraphs(prefix, 30);
  const counts = useCounts();
  const tree = (root: Root) => <Tree key={rootKey(root)} at={root.at} lock={root.item} />;
  return (
    <>
      <Heading title="Blocked requests" line={command("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        {counts && <Totals {...counts} />}
      </div>
      <Results from={polls}>
        {(graphs, complete) => {
          const roots = rootsOf(graphs);
          const blocked = roots.filter(({ item }) => !item.longWaitExpected);
          const expected = roots.filter(({ item }) => item.longWaitExpected);
          const omitted = omittedRoots(graphs);
          return (
            <>
              {complete && !blocked.length && (
                <Empty title={nothingBlocked(prefix)}>
                  {counts?.locks === 0 && !counts.hidden ? (
                    <>
                      No locks are in use. Run <code>lockstep demo</code> to generate sample traffic.
                    </>
                  ) : (
                    "Locks appear here when they block other clients."
                  )}
                </Empty>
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
                  <a href={address("locks")}>{counted(omitted, "more contended lock")}</a>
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

/** useCounts returns the totals for all clusters, or undefined if any cluster is missing. */
function useCounts(): Counts | undefined {
  // Use the same search as the Locks view, so that the two totals agree.
  const load = async (api: Api) => (await api.read("LockService/ListLocks", { prefix: "/", limit: 1, search: {} })).lockList;
  const polls = useClusterPolls(load, 5 * second);
  const statuses = polls.map(({ target }) => {
    const { nodes, leader, node } = target.status.data ?? {};
    return nodes?.find((n) => n.member?.node === (leader ?? node))?.status;
  });
  if (!polls.every(({ data }, i) => data && statuses[i])) {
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
  hidden ? (
    <p class="totals">Showing only the locks you have permission to read.</p>
  ) : (
    <p class="totals">
      <a href={address("locks")}>
        <b>{count(locks)}</b> {locks === 1 ? "lock" : "locks"}
      </a>
      <a href={address("graph")}>
        <b>{count(waiters)}</b> waiting
      </a>
      <a href={address("sessions")}>
        <b>{count(sessions)}</b> {sessions === 1 ? "session or lease" : "sessions and leases"}
      </a>
    </p>
  );
