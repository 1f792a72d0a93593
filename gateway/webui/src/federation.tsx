// Tracks the clusters in a federation, along with their health and routing tables.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { type Api, apiOf, homeApi, proxiedClusters } from "./api";
import { Badge, Notice, renderMessage } from "./components";
import { compareText, pluralize, second } from "./format";
import { type Polled, usePoll } from "./poll";
import { route, urlWithQuery } from "./route";
import type * as v1 from "./v1";

export type PolledStatus = Polled<v1.ClusterJson | undefined>;

interface ClusterReport {
  status: PolledStatus;
  routes?: v1.RoutesJson;
}

export interface FederationMember extends ClusterReport {
  name: string;
  /** Undefined if the UI is served by a node in another cluster. */
  api?: Api;
  entry?: v1.FederatedClusterJson;
}

const MembersContext = createContext<FederationMember[]>([]);

/** useMembers returns all known clusters, starting with the home cluster. */
export const useMembers = () => useContext(MembersContext);

/** QueryTarget is a cluster that the current view covers. */
export interface QueryTarget extends FederationMember {
  api: Api;
  /** Views skip unresponsive federation members, whose pending requests would exhaust the browser's six connections. */
  skipped: boolean;
}

/** useTargets returns the clusters to query, sorted by name. The URL's cluster parameter selects a single one. */
export function useTargets(): QueryTarget[] {
  const members = useMembers();
  const federated = members.length > 1;
  const only = route.use().query.cluster;
  return members
    .filter(({ name, api }) => api && (!federated || name === (only ?? name)))
    .map((member) => ({ ...member, api: member.api!, skipped: federated && Boolean(member.status.failure) }))
    .sort((a, b) => compareText(a.name, b.name));
}

export const membershipState = (entry?: v1.FederatedClusterJson) =>
  (["active", "leaving", "removed"] as const)[(entry?.stateChanges ?? 0) % 3];

function useRoutes(api: Api, { data, failure }: PolledStatus) {
  const enabled = !failure && Boolean(data?.nodes?.some((node) => node.status?.federation));
  const load = async () =>
    enabled ? (await api.call("ClusterService/GetRoutes", { consistency: { maxStalenessNs: "-1" } })).routes : undefined;
  return usePoll(load, 3 * second, String(enabled)).data;
}

/** FederationProvider polls each cluster's status and routes, and provides them through useMembers. */
export function FederationProvider({ status, children }: { status: PolledStatus; children: ComponentChildren }) {
  const routes = useRoutes(homeApi, status);
  const [own, ...others] = proxiedClusters.use().split(",").map(decodeURIComponent);
  const [reports, setReports] = useState(new Map<string, ClusterReport>());
  const members: FederationMember[] = [
    { name: status.data?.name ?? own, api: homeApi, status, routes },
    ...others.map((name) => ({ name, api: apiOf(name), status: {}, ...reports.get(name) })),
  ];
  for (const entry of members.flatMap((member) => member.routes?.table?.clusters ?? [])) {
    const member = members.find(({ name }) => name === entry.name);
    if (member) {
      member.entry ??= entry;
    } else if (!own && membershipState(entry) !== "removed") {
      members.push({ name: entry.name!, status: {}, entry });
    }
  }
  return (
    <MembersContext.Provider value={members}>
      {others.map((name) => (
        <ClusterMonitor key={name} api={apiOf(name)} onReport={(report) => setReports((before) => new Map(before).set(name, report))} />
      ))}
      {children}
    </MembersContext.Provider>
  );
}

function ClusterMonitor({ api, onReport }: { api: Api; onReport: (report: ClusterReport) => void }) {
  const status = usePoll(() => api.getCluster(), 3 * second);
  const routes = useRoutes(api, status);
  usePoll(async () => status.failure || api.probeLeader(), second);
  useEffect(() => onReport({ status, routes }), [status, routes]);
  return null;
}

export function HealthBadge({ status: { data, failure } }: { status: PolledStatus }) {
  if (failure) return <Badge tone="bad">unreachable</Badge>;
  if (!data) return <Badge>connecting</Badge>;
  const warnings = data.health === "OK" && data.problems?.length;
  return <Badge tone={healthTone(data.health)}>{warnings ? `OK, ${pluralize(warnings, "warning")}` : data.health}</Badge>;
}

export function healthTone(health?: string) {
  if (health === "OK") return "good";
  return health === "DEGRADED" ? "warn" : "bad";
}

/** ClusterName prefixes a message with the cluster name in a federation. */
export const ClusterName = ({ api }: { api: Api }) => (api.cluster ? <strong>Cluster {api.cluster}: </strong> : null);

export const UnreachableNotice = ({ member: { name, status } }: { member: FederationMember }) => (
  <Notice tone="bad">
    <strong>Cluster {name} is unreachable, so these results may be incomplete.</strong> {renderMessage(status.failure?.message)}
  </Notice>
);

/** ClusterScopeNotice displays a notice when the view covers only part of a federation. */
export function ClusterScopeNotice() {
  const [own, ...others] = useMembers();
  const only = route.use().query.cluster;
  const missing = others.filter((member) => !member.api);
  return (
    <>
      {missing.length > 0 && (
        <Notice tone="warn">
          This node shows only cluster {own.name}. Run <code>lockstep ui</code> to see the whole federation, or open{" "}
          {missing.map(({ name, entry }, i) => (
            <>
              {i > 0 && ", "}
              <a href={`https://${entry?.addresses?.[0]}/${location.hash}`}>cluster {name}</a>
            </>
          ))}
          .
        </Notice>
      )}
      {only && others.length > 0 && (
        <p>
          Filtered to cluster <bdi>{only}</bdi>. <a href={urlWithQuery({ cluster: "", session: "" })}>Show all clusters</a>
        </p>
      )}
    </>
  );
}
