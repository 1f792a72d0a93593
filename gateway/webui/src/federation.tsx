// The clusters of a federation. Sessions, positions and log times mean something only within one, so each has a section of its own.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { type Api, apiOf, home, reachable, Source } from "./api";
import { counted, second, sentence } from "./format";
import { Badge, Notice } from "./parts";
import { type Polled, usePoll } from "./poll";
import { changed, route } from "./route";
import type * as v1 from "./v1";

export type Status = Polled<v1.ClusterJson | undefined>;

interface Report {
  status: Status;
  routes?: v1.RoutesJson;
}

export interface Member extends Report {
  name: string;
  /** Absent if the page cannot reach the cluster. */
  api?: Api;
  entry?: v1.FederatedClusterJson;
}

const Members = createContext<Member[]>([]);

/** useMembers returns the clusters, the page's own first. Without a federation, that is the only one. */
export const useMembers = () => useContext(Members);

/** useMember returns the cluster of the enclosing section. */
export function useMember(): Member {
  const api = useContext(Source);
  return useMembers().find((member) => member.api === api)!;
}

export const stateOf = (entry?: v1.FederatedClusterJson) => (["active", "leaving", "removed"] as const)[(entry?.stage ?? 0) % 3];

function useRoutes(api: Api, { data, failure }: Status) {
  const asks = !failure && Boolean(data?.nodes?.some((node) => node.status?.federation));
  const load = async () => (asks ? (await api.call("ClusterService/GetRoutes", { consistency: { staleNs: "-1" } })).routes : undefined);
  return usePoll(load, 3 * second, String(asks)).data;
}

/** Federation follows the status and the routes of all clusters, for its children. */
export function Federation({ status, children }: { status: Status; children: ComponentChildren }) {
  const routes = useRoutes(home, status);
  const [own, ...others] = reachable.use().split(",").map(decodeURIComponent);
  const [reports, setReports] = useState(new Map<string, Report>());
  const members: Member[] = [
    { name: status.data?.name ?? own, api: home, status, routes },
    ...others.map((name) => ({ name, api: apiOf(name), status: {}, ...reports.get(name) })),
  ];
  for (const entry of members.flatMap((member) => member.routes?.table?.clusters ?? [])) {
    const member = members.find(({ name }) => name === entry.name);
    if (member) {
      member.entry ??= entry;
    } else if (!own && stateOf(entry) !== "removed") {
      members.push({ name: entry.name!, status: {}, entry });
    }
  }
  return (
    <Members.Provider value={members}>
      {others.map((name) => (
        <Monitor key={name} api={apiOf(name)} onReport={(report) => setReports((before) => new Map(before).set(name, report))} />
      ))}
      {children}
    </Members.Provider>
  );
}

function Monitor({ api, onReport }: { api: Api; onReport: (report: Report) => void }) {
  const status = usePoll(() => api.status(), 3 * second);
  const routes = useRoutes(api, status);
  usePoll(async () => status.failure || api.probe(), second);
  useEffect(() => onReport({ status, routes }), [status, routes]);
  return null;
}

export function Health({ status: { data, failure } }: { status: Status }) {
  if (failure) return <Badge tone="bad">no answer</Badge>;
  if (!data) return <Badge>connecting</Badge>;
  const warnings = data.health === "OK" && data.problems?.length;
  return <Badge tone={healthTone(data.health)}>{warnings ? `OK, ${counted(warnings, "warning")}` : data.health}</Badge>;
}

export function healthTone(health?: string) {
  if (health === "OK") return "good";
  return health === "DEGRADED" ? "warn" : "bad";
}

/** EachCluster shows its children for each cluster that the page reaches, or for the one that the address names. */
export function EachCluster({ children }: { children: ComponentChildren }) {
  const members = useMembers();
  const only = route.use().query.cluster;
  if (members.length === 1) {
    return <>{children}</>;
  }
  return (
    <>
      {only && (
        <p>
          Only cluster <bdi>{only}</bdi>. <a href={changed({ cluster: "", session: "" })}>Show all clusters</a>
        </p>
      )}
      {members.map(
        ({ name, api, status }) =>
          api &&
          name === (only ?? name) && (
            <section key={name} class="cluster">
              <h2>Cluster {name}</h2>
              {status.failure ? (
                // Requests to a silent cluster would use up the browser's six connections.
                <Notice tone="bad">
                  <strong>Cluster {name} does not answer, so its part is missing.</strong> {sentence(status.failure.message)}
                </Notice>
              ) : (
                <Source.Provider value={api}>{children}</Source.Provider>
              )}
            </section>
          ),
      )}
    </>
  );
}

/** Unreached says which clusters the page of a node lacks, and links to the same view there. */
export function Unreached() {
  const [own, ...others] = useMembers();
  const missing = others.filter((member) => !member.api);
  return (
    missing.length > 0 && (
      <Notice tone="warn">
        This page shows only cluster {own.name}, and lacks{" "}
        {missing.map(({ name, entry }, i) => (
          <>
            {i > 0 && ", "}
            <a href={`https://${entry?.addresses?.[0]}/${location.hash}`}>cluster {name}</a>
          </>
        ))}
        . <code>lockstep ui</code> shows all of them.
      </Notice>
    )
  );
}
