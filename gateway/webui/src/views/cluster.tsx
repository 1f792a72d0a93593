import { healthTone, type Status, useMembers, useTargets } from "../federation";
import { command, count, counted, dateAndTime, day, duration, ms, second, sentence, size, timeOfDay } from "../format";
import { Badge, Command, Heading, Notice, withCode } from "../parts";
import type * as v1 from "../v1";

export function Cluster() {
  const members = useMembers();
  const targets = useTargets();
  return (
    <>
      <Heading title={members.length > 1 ? "Clusters" : `Cluster ${members[0].name}`} line={command("status")} listing={false} />
      {targets.map(({ name, status }) => (
        <section key={name} class="cluster">
          {members.length > 1 && <h2>Cluster {name}</h2>}
          <Nodes {...status} />
        </section>
      ))}
      <div class="advice">
        <p class="muted">To collect diagnostics for a bug report, run this command as an operator. Secrets are excluded.</p>
        <Command line={command("report")} />
      </div>
    </>
  );
}

function Nodes({ data, failure, at }: Status) {
  return (
    <>
      {failure && (
        <Notice tone="bad">
          {data && <strong>Stale data. </strong>}
          {sentence(failure.message)} {at && `Last updated at ${timeOfDay(at)}.`}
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
            {withCode(sentence(p.message))}
          </strong>
          {p.advice && <p>{withCode(sentence(p.advice))}</p>}
        </Notice>
      ))}
      {data && (
        <h2>
          Nodes <small>Reported by {data.node}</small>
        </h2>
      )}
      <div class="nodes">
        {data?.nodes?.map((node) => (
          <Node
            key={node.member?.node}
            node={node}
            leader={data.leader}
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
  failure?: v1.HealthProblemJson;
}

const Node = ({ node, leader, failure }: NodeProps) => (
  <article class="card">
    <p class="title">
      {node.member?.node} <Role node={node} leader={leader} failure={failure} />
    </p>
    <p class="muted">{node.member?.address}</p>
    {node.problem && <p>{withCode(sentence(node.problem))}</p>}
    {node.status && (
      <dl>
        {Object.entries(factsOf(node.status)).map(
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

function Role({ node: { member, status }, leader, failure }: NodeProps) {
  if (!status) return <Badge tone="bad">unreachable</Badge>;
  if (failure) return <Badge tone="bad">{failure.code?.replaceAll("_", " ")}</Badge>;
  if (member?.node === leader) return <Badge tone="good">leader</Badge>;
  if (status.role !== "follower") return <Badge tone="warn">{status.role ?? "waiting"}</Badge>;
  return <Badge>{member?.voter ? "follower" : "replica"}</Badge>;
}

function factsOf(s: v1.StatusJson) {
  const expires = Number(s.certificates?.validUntilS ?? 0) * second;
  const days = Math.floor((expires - Date.now()) / day);
  return {
    Lag: s.lagTimeNs ? `no contact for ${duration(ms(s.lagTimeNs))}` : counted(s.lagEntries, "entry", "entries"),
    Disk: s.diskFreeBytes && `${size(Number(s.diskFreeBytes))} free`,
    Certificate: expires > 0 && <span title={dateAndTime(expires)}>{days < 0 ? "expired" : `${counted(days, "day")} left`}</span>,
    "Last backup": s.backups && (s.backups.lastUnixNs ? dateAndTime(ms(s.backups.lastUnixNs)) : "none yet"),
    Connections: !s.countsHidden && count(s.clients),
    Uptime: duration(ms(s.uptimeNs)),
    Version: s.version,
  };
}
