import type { Api } from "./api";
import { second } from "./format";
import { type ClusterResult, mergeSorted, type Row, rowsOf, sum, useClusterPolls } from "./results";
import type * as v1 from "./v1";

export const loadWaitGraph = async (api: Api, prefix: string, limit: number) =>
  (await api.read("LockService/GetWaitGraph", { prefix, limit })).waitGraph;

export const useWaitGraphs = (prefix: string, limit: number) =>
  useClusterPolls((api) => loadWaitGraph(api, prefix, limit), 2 * second, prefix);

export type RootBlocker = Row<v1.BlockingLockJson>;

function urgency({ item }: RootBlocker): number {
  if (item.inDeadlock) return 2;
  if (item.stuck) return 1;
  return item.longWaitExpected ? -1 : 0;
}

const totalWaitEstimate = ({ item, snapshot }: RootBlocker) => (item.waiters ?? 0) * snapshot.age(item.waitingSinceNs);

/** rootsOf merges the trees from all clusters in the same order as `lockstep waiters --tree`. */
export const rootsOf = (graphs: ClusterResult<v1.WaitGraphJson>[]): RootBlocker[] =>
  mergeSorted(
    graphs.map(({ data, snapshot }) => rowsOf(snapshot, data.roots)),
    (a, b) => urgency(b) - urgency(a) || totalWaitEstimate(b) - totalWaitEstimate(a),
  );

/** countOmittedRoots counts the trees that exceeded the request's limit. */
export const countOmittedRoots = (graphs: ClusterResult<v1.WaitGraphJson>[]) =>
  sum(graphs.map(({ data }) => (data.totalRoots ?? 0) - (data.roots?.length ?? 0)));

export const rootKey = ({ item, snapshot }: RootBlocker) => `${snapshot.cluster} ${item.path}`;

export const noBlockedTitle = (prefix: string) => `No blocked requests${prefix === "/" ? "" : ` under ${prefix}`}`;
