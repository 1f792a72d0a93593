// Shows a lock's previous holders, based on the audit log.
import { useRef } from "preact/hooks";
import { Badge, CopyableCommand, JobLink, renderMessage, Table } from "../components";
import { dateAndTime, day, formatCommand, formatDuration, fromBase64, pluralize, second, timeOfDay } from "../format";
import { usePoll } from "../poll";
import { formatProcessName, type Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { forcedWarning } from "./revoke";
import { GrantRunOutcome, type GrantRuns, GrantRunsFailure, isFailedGrant, useGrantRuns } from "./runs";

const maxLanes = 8;
const maxRows = 5;

/** AuditRecord is the subset of audit.Record that the timeline uses. */
interface AuditRecord {
  time: string;
  action: string;
  client?: string;
  host?: string;
  principal?: string;
  token?: string;
  previous_token?: string;
  held_ms?: number;
  actor?: string;
  reason?: string;
  link?: string;
}

interface HoldPeriod {
  cluster: string;
  path: string;
  token?: string;
  client: string;
  startedAt: number;
  endedAt: number;
  link?: string;
  endRecord?: AuditRecord;
  /** The request to release the grant, if there was one. */
  revocation?: AuditRecord;
}

/** endActions lists the audit actions that invalidate a token. */
const endActions: Record<string, { label: string; lost?: boolean } | undefined> = {
  released: { label: "released" },
  converted: { label: "mode changed" },
  "key-dropped": { label: "deleted" },
  expired: { label: "expired", lost: true },
  revoked: { label: "revoked", lost: true },
  broken: { label: "force released", lost: true },
};

/** useHistory queries the audit log when the holders change. It queries twice because the log is written asynchronously. */
function useHistory(snapshot: Snapshot, path: string, lock: v1.LockJson) {
  const last = useRef({ state: "", searches: 0, history: {} as v1.HistoryJson });
  const state = `${lock.lastToken} ${lock.holders?.map((grant) => grant.token)}`;
  const polled = usePoll(async () => {
    const searches = state === last.current.state ? last.current.searches : 0;
    if (searches < 2) {
      const { history = {} } = await snapshot.api.call("LockService/ListHistory", {
        prefix: path,
        exact: true,
        actions: ["granted", "revoking", ...Object.keys(endActions)],
        sinceNs: String(BigInt(Math.floor(Math.max(0, snapshot.now - 7 * day))) * 1_000_000n),
        limit: 80,
        timeoutNs: String(0.5e9),
      });
      last.current = { state, searches: searches + 1, history };
    }
    return last.current.history;
  }, 3 * second);
  return { ...polled, upToDate: state === last.current.state };
}

/** pastHolds returns the completed holds, newest first. */
function pastHolds(cluster: string, path: string, history: v1.HistoryJson = {}): HoldPeriod[] {
  const records = (history.records ?? []).map((record): AuditRecord => JSON.parse(fromBase64(record)));
  const beginnings = new Map(records.filter((r) => r.action === "granted" || r.action === "converted").map((r) => [r.token, r]));
  const revocations = new Map(records.filter((r) => r.action === "revoking" && r.actor).map((r) => [r.token, r]));
  return records
    .filter((r) => endActions[r.action])
    .map((end) => {
      const token = end.previous_token ?? end.token;
      const beginning = beginnings.get(token);
      const to = Date.parse(end.time);
      const from = beginning ? Date.parse(beginning.time) : to - (end.held_ms ?? 0);
      return {
        cluster,
        path,
        token,
        client: end.client ?? beginning?.client ?? end.principal ?? "unknown",
        startedAt: from,
        endedAt: to,
        link: beginning?.link,
        endRecord: end,
        revocation: revocations.get(token),
      };
    });
}

export function Timeline({ snapshot, path, lock }: { snapshot: Snapshot; path: string; lock: v1.LockJson }) {
  const { data, failure, upToDate } = useHistory(snapshot, path, lock);
  const past = pastHolds(snapshot.cluster, path, data);
  const runs = useGrantRuns(past, second / 2);
  const current = (snapshot.now ? (lock.holders ?? []) : [])
    .filter((grant) => !past.some((hold) => hold.token === grant.token))
    .map((grant) => ({
      cluster: snapshot.cluster,
      path,
      token: grant.token,
      client: snapshot.clientName(grant.session),
      startedAt: snapshot.toWallTime(grant.grantedAtNs),
      endedAt: snapshot.now,
    }));
  const lengths = past.map((hold) => hold.endedAt - hold.startedAt).sort((a, b) => a - b);
  return (
    <>
      <div class="heading">
        <h2>
          Timeline{" "}
          {past.length >= 3 && (
            <small>
              Usually held for {formatDuration(lengths[lengths.length >> 1])} (median of the last {past.length}).
            </small>
          )}
        </h2>
        <CopyableCommand line={formatCommand("history", path)} />
      </div>
      {current.length + past.length > 0 && <TimelineLanes holds={[...current, ...past]} now={snapshot.now} runs={runs} />}
      <GrantRunsFailure runs={runs} />
      {past.length > 0 && <PastHoldsTable holds={past.slice(0, maxRows)} runs={runs} />}
      {!data && !failure && <p class="loading">Searching the audit log…</p>}
      <p class="muted">
        {failure && <>The audit log is not available. {renderMessage(failure.message)} </>}
        {(past.length > maxRows || (past.length > 0 && data?.nextPosition)) &&
          `The table shows only the last ${pluralize(Math.min(past.length, maxRows), "holder")}. `}
        {data &&
          upToDate &&
          !past.length &&
          (data.nextPosition
            ? "No previous holders were found in the most recent audit records. "
            : "No previous holders in the last 7 days. ")}
        {data?.gaps?.some((gap) => gap.afterPosition) && "Some audit records are missing. "}
        {data?.nodes?.map(({ node, problem }) => problem && `The audit log on ${node} could not be searched. `)}
      </p>
    </>
  );
}

function holdClassName({ endRecord }: HoldPeriod): string {
  if (!endRecord) return "current";
  return endActions[endRecord.action]?.lost ? "lost" : "released";
}

function TimelineLanes({ holds, now, runs }: { holds: HoldPeriod[]; now: number; runs: GrantRuns }) {
  const clients = [...new Set(holds.map((hold) => hold.client))];
  const lanes = clients.slice(0, maxLanes).sort();
  const shown = holds.filter((hold) => lanes.includes(hold.client));
  const end = Math.max(now, ...shown.map((hold) => hold.endedAt));
  const start = Math.min(end - second, ...shown.map((hold) => hold.startedAt));
  const percent = (time: number) => `${(100 * time) / (end - start)}%`;
  return (
    <figure class="card timeline">
      {lanes.map((client) => (
        <>
          <bdi>{client}</bdi>
          <div class="lane">
            {shown
              .filter((hold) => hold.client === client)
              .map((hold) => (
                <i
                  class={isFailedGrant(runs, hold) ? "failed" : holdClassName(hold)}
                  style={{ right: percent(end - hold.endedAt), width: percent(hold.endedAt - hold.startedAt) }}
                  title={`token ${hold.token}: ${formatDuration(hold.endedAt - hold.startedAt)} from ${dateAndTime(hold.startedAt)}`}
                />
              ))}
          </div>
        </>
      ))}
      <span class="muted">{clients.length > maxLanes && `and ${pluralize(clients.length - maxLanes, "other")}`}</span>
      <div class="axis">
        <span>{formatDuration(end - start)} earlier</span>
        <span>{timeOfDay(end)}</span>
      </div>
      <figcaption>
        <i class="current" /> held <i class="released" /> released <i class="lost" /> lost
        {shown.some((hold) => isFailedGrant(runs, hold)) && (
          <>
            {" "}
            <i class="failed" /> run failed or unfinished
          </>
        )}
      </figcaption>
    </figure>
  );
}

const PastHoldsTable = ({ holds, runs }: { holds: HoldPeriod[]; runs: GrantRuns }) => (
  <Table
    rows={holds}
    keyOf={(hold) => hold.token}
    columns={{
      "Previous holder": (hold) => (
        <>
          <bdi>{hold.client}</bdi> <JobLink link={hold.link} />
        </>
      ),
      Acquired: (hold) => dateAndTime(hold.startedAt),
      "Held for": (hold) => formatDuration(hold.endedAt - hold.startedAt),
      Outcome: (hold) => <HoldOutcome hold={hold} runs={runs} />,
    }}
  />
);

const formatCause = (actor?: string, reason?: string) => [actor && `by ${actor}`, reason].filter(Boolean).join(": ");

function HoldOutcome({ hold, runs }: { hold: HoldPeriod; runs: GrantRuns }) {
  const { client, endRecord, revocation } = hold;
  const { action, actor, reason, host } = endRecord!;
  const { label, lost } = endActions[action]!;
  // The actor of an expiry is the operator whose revocation was pending, who did not cause it.
  const cause = action === "expired" ? reason : formatCause(actor, reason);
  return (
    <>
      {lost ? (
        <>
          <Badge tone="warn">{label}</Badge> {cause}
        </>
      ) : (
        label
      )}
      <GrantRunOutcome runs={runs} grant={hold} />
      {revocation && !(action === "revoked" && actor) && <p>after a revocation {formatCause(revocation.actor, revocation.reason)}</p>}
      {action === "broken" && <p class="muted">{forcedWarning(formatProcessName(client, host))}</p>}
    </>
  );
}
