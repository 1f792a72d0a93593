// Shows a lock's previous holders, based on the audit log.
import { useRef } from "preact/hooks";
import { command, counted, dateAndTime, day, duration, fromBase64, second, sentence, timeOfDay } from "../format";
import { Badge, Command, JobLink, Table } from "../parts";
import { usePoll } from "../poll";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

const maxLanes = 8;
const maxRows = 5;

/** AuditRecord is the subset of audit.Record that the timeline uses. */
interface AuditRecord {
  time: string;
  action: string;
  client?: string;
  principal?: string;
  token?: string;
  previous_token?: string;
  held_ms?: number;
  actor?: string;
  reason?: string;
  link?: string;
}

/** Hold is the period during which a client held the lock. */
interface Hold {
  token?: string;
  client: string;
  from: number;
  to: number;
  link?: string;
  end?: AuditRecord;
}

/** endings lists the audit actions that invalidate a token. */
const endings: Record<string, { label: string; lost?: boolean } | undefined> = {
  released: { label: "released" },
  converted: { label: "mode changed" },
  "key-dropped": { label: "deleted" },
  expired: { label: "expired", lost: true },
  revoked: { label: "revoked", lost: true },
  broken: { label: "force released", lost: true },
};

/** useHistory queries the audit log when the holders change. It queries twice because the log is written asynchronously. */
function useHistory(at: Snapshot, path: string, lock: v1.LockJson) {
  const last = useRef({ state: "", searches: 0, history: {} as v1.HistoryJson });
  const state = `${lock.lastToken} ${lock.holders?.map((grant) => grant.token)}`;
  const polled = usePoll(async () => {
    const searches = state === last.current.state ? last.current.searches : 0;
    if (searches < 2) {
      const { history = {} } = await at.api.call("LockService/ListHistory", {
        prefix: path,
        exact: true,
        actions: ["granted", ...Object.keys(endings)],
        sinceNs: String(BigInt(Math.floor(Math.max(0, at.now - 7 * day))) * 1_000_000n),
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
function pastHolds(history: v1.HistoryJson = {}): Hold[] {
  const records = (history.records ?? []).map((record): AuditRecord => JSON.parse(fromBase64(record)));
  const beginnings = new Map(records.filter((r) => r.action === "granted" || r.action === "converted").map((r) => [r.token, r]));
  return records
    .filter((r) => endings[r.action])
    .map((end) => {
      const token = end.previous_token ?? end.token;
      const beginning = beginnings.get(token);
      const to = Date.parse(end.time);
      const from = beginning ? Date.parse(beginning.time) : to - (end.held_ms ?? 0);
      return { token, client: end.client ?? beginning?.client ?? end.principal ?? "unknown", from, to, link: beginning?.link, end };
    });
}

export function Timeline({ at, path, lock }: { at: Snapshot; path: string; lock: v1.LockJson }) {
  const { data, failure, upToDate } = useHistory(at, path, lock);
  const past = pastHolds(data);
  const current = (at.now ? (lock.holders ?? []) : [])
    .filter((grant) => !past.some((hold) => hold.token === grant.token))
    .map((grant) => ({ token: grant.token, client: at.name(grant.session), from: at.at(grant.grantedAtNs), to: at.now }));
  const lengths = past.map((hold) => hold.to - hold.from).sort((a, b) => a - b);
  return (
    <>
      <div class="heading">
        <h2>
          Timeline{" "}
          {past.length >= 3 && (
            <small>
              Usually held for {duration(lengths[lengths.length >> 1])} (median of the last {past.length}).
            </small>
          )}
        </h2>
        <Command line={command("history", path)} />
      </div>
      {current.length + past.length > 0 && <Lanes holds={[...current, ...past]} now={at.now} />}
      {past.length > 0 && <PastTable holds={past.slice(0, maxRows)} />}
      <p class="muted">
        {!data && !failure && "Searching the audit log… "}
        {failure && `The audit log is not available. ${sentence(failure.message)} `}
        {data &&
          upToDate &&
          !past.length &&
          (data.nextPosition
            ? "No previous holders were found in the most recent audit records. "
            : "No previous holders in the last 7 days. ")}
        {data?.gaps?.some((gap) => gap.afterPosition) && "Some audit records are missing."}
      </p>
    </>
  );
}

function kindOf({ end }: Hold): string {
  if (!end) return "current";
  return endings[end.action]?.lost ? "lost" : "released";
}

function Lanes({ holds, now }: { holds: Hold[]; now: number }) {
  const clients = [...new Set(holds.map((hold) => hold.client))];
  const lanes = clients.slice(0, maxLanes).sort();
  const shown = holds.filter((hold) => lanes.includes(hold.client));
  const end = Math.max(now, ...shown.map((hold) => hold.to));
  const start = Math.min(end - second, ...shown.map((hold) => hold.from));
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
                  class={kindOf(hold)}
                  style={{ right: percent(end - hold.to), width: percent(hold.to - hold.from) }}
                  title={`token ${hold.token}: ${duration(hold.to - hold.from)} from ${dateAndTime(hold.from)}`}
                />
              ))}
          </div>
        </>
      ))}
      <span class="muted">{clients.length > maxLanes && `and ${counted(clients.length - maxLanes, "other")}`}</span>
      <div class="axis">
        <span>{duration(end - start)} earlier</span>
        <span>{timeOfDay(end)}</span>
      </div>
      <figcaption>
        <i class="current" /> held <i class="released" /> released <i class="lost" /> lost
      </figcaption>
    </figure>
  );
}

const PastTable = ({ holds }: { holds: Hold[] }) => (
  <Table
    rows={holds}
    keyOf={(hold) => hold.token}
    columns={{
      "Previous holder": (hold) => (
        <>
          <bdi>{hold.client}</bdi> <JobLink link={hold.link} />
        </>
      ),
      Acquired: (hold) => dateAndTime(hold.from),
      "Held for": (hold) => duration(hold.to - hold.from),
      Outcome: ({ end }) => {
        const { label, lost } = endings[end!.action]!;
        return lost ? (
          <>
            <Badge tone="warn">{label}</Badge> {[end!.actor && `by ${end!.actor}`, end!.reason].filter(Boolean).join(": ")}
          </>
        ) : (
          label
        );
      },
    }}
  />
);
