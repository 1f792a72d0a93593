import type { Api } from "./api";
import { second } from "./format";
import { merge, type Result, type Row, rowsOf, sum, useClusterPolls } from "./results";
import type * as v1 from "./v1";

export const loadWaitGraph = async (api: Api, prefix: string, limit: number) =>
  (await api.read("LockService/GetWaitGraph", { prefix, limit })).waitGraph;

export const useWaitGraphs = (prefix: string, limit: number) =>
  useClusterPolls((api) => loadWaitGraph(api, prefix, limit), 2 * second, prefix);

export type Root = Row<v1.BlockingLockJson>;

function urgency({ item }: Root): number {
  if (item.inDeadlock) return 2;
  if (item.stuck) return 1;
  return item.longWaitExpected ? -1 : 0;
}

const weight = ({ item, at }: Root) => (item.waiters ?? 0) * at.age(item.waitingSinceNs);

/** rootsOf merges the trees from all clusters in the same order as `lockstep waiters --tree`. */
export const rootsOf = (graphs: Result<v1.WaitGraphJson>[]): Root[] =>
  merge(
    graphs.map(({ data, at }) => rowsOf(at, data.roots)),
    (a, b) => urgency(b) - urgency(a) || weight(b) - weight(a),
  );

/** omittedRoots counts the trees that exceeded the request's limit. */
export const omittedRoots = (graphs: Result<v1.WaitGraphJson>[]) =>
  sum(graphs.map(({ data }) => (data.totalRoots ?? 0) - (data.roots?.length ?? 0)));

export const rootKey = ({ item, at }: Root) => `${at.cluster} ${item.path}`;

export const nothingBlocked = (prefix: string) => `No blocked requests${prefix === "/" ? "" : ` under ${prefix}`}`;
