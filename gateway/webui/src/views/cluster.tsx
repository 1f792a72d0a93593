import { Badge, CopyableCommand, Heading, Notice, renderMessage } from "../components";
import { healthTone, type PolledStatus, useMembers, useTargets } from "../federation";
import { dateAndTime, day, formatBytes, formatCommand, formatCount, formatDuration, nsToMs, pluralize, second, timeOfDay } from "../format";
import type * as v1 from "../v1";

export function ClusterView() {
  const members = useMembers();
  const targets = useTargets();
  return (
    <>
      <Heading
        title={members.length > 1 ? "Clusters" : `Cluster ${members[0].name}`}
        line={formatCommand("status")}
        supportsStale={false}
      />
      {targets.map(({ name, status }) => (
        <section key={name} class="cluster">
          {members.length > 1 && <h2>Cluster {name}</h2>}
          <ClusterStatus {...status} />
        </section>
      ))}
      <div class="advice">
        <p class="muted">To collect diagnostics for a bug report, run this command as an operator. Secrets are excluded.</p>
        <CopyableCommand line={formatCommand("report")} />
      </div>
    </>
  );
}

function ClusterStatus({ data, failure, receivedAt }: PolledStatus) {
  return (
    <>
      {failure && (
        <Notice tone="bad">
          {data && <strong>Stale data. </strong>}
          {renderMessage(failure.message)} {receivedAt && `Last updated at ${timeOfDay(receivedAt)}.`}
        </Notice>
      )}
      {!data && !failure && <p class="loading">Loading…</p>}
      {data && !failure && !data.problems?.some((p) => p.severity === "critical") && (
        <Notice tone={healthTone(data.health)}>
          <strong>{data.health}:</strong> {data.summary}
        </Notice>
      )}
      {data?.problems?.map((p) => (
        <Notice tone={p.severity === "warning" ? "warn" : "bad"}>
          <strong>
            {p.severity === "critical" && `${data.health}: `}
            {renderMessage(p.message)}
          </strong>
          {p.advice && <p>{renderMessage(p.advice)}</p>}
        </Notice>
      ))}
      {data && (
        <h2>
          Nodes <small>Reported by {data.node}</small>
        </h2>
      )}
      <div class="nodes">
        {data?.nodes?.map((node) => (
          <NodeCard
            key={node.member?.node}
            node={node}
            leader={data.leader}
            isStale={Boolean(failure)}
            failure={data.problems?.find((p) => p.node === node.member?.node && p.severity !== "warning")}
          />
        ))}
      </div>
    </>
  );
}

interface NodeProps {
  node: v1.Cluster_NodeJson;
  leader?: string;
  /** Set if the cluster has stopped responding, so the node may have failed since. */
  isStale: boolean;
  failure?: v1.HealthProblemJson;
}

const NodeCard = ({ node, leader, isStale, failure }: NodeProps) => (
  <article class="card">
    <p class="title">
      {node.member?.node} <RoleBadge node={node} leader={leader} isStale={isStale} failure={failure} />
    </p>
    <p class="muted">{node.member?.address}</p>
    {node.problem && <p>{renderMessage(node.problem)}</p>}
    {node.status && !isStale && (
      <dl>
        {Object.entries(nodeDetails(node.status)).map(
          ([name, value]) =>
            value && (
              <div>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
    )}
  </article>
);

function RoleBadge({ node: { member, status }, leader, isStale, failure }: NodeProps) {
  if (isStale) return <Badge tone="warn">unknown</Badge>;
  if (!status) return <Badge tone="bad">unreachable</Badge>;
  if (failure) return <Badge tone="bad">{failure.code?.replaceAll("_", " ")}</Badge>;
  if (member?.node === leader) return <Badge tone="good">leader</Badge>;
  if (status.role !== "follower") return <Badge tone="warn">{status.role ?? "waiting"}</Badge>;
  return <Badge>{member?.voter ? "follower" : "replica"}</Badge>;
}

function nodeDetails(s: v1.StatusJson) {
  const expires = Number(s.certificates?.validUntilS ?? 0) * second;
  const days = Math.floor((expires - Date.now()) / day);
  return {
    Lag: s.lagTimeNs ? `no contact for ${formatDuration(nsToMs(s.lagTimeNs))}` : pluralize(s.lagEntries, "entry", "entries"),
    Disk: s.diskFreeBytes && `${formatBytes(Number(s.diskFreeBytes))} free`,
    Certificate: expires > 0 && <span title={dateAndTime(expires)}>{days < 0 ? "expired" : `${pluralize(days, "day")} left`}</span>,
    "Last backup": s.backups && (s.backups.lastUnixNs ? dateAndTime(nsToMs(s.backups.lastUnixNs)) : "none yet"),
    Connections: !s.countsHidden && formatCount(s.clients),
    Uptime: formatDuration(nsToMs(s.uptimeNs)),
    Version: s.version,
  };
}
