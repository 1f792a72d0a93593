import type { Api } from "../api";
import {
  Age,
  Badge,
  ClientLink,
  EmptyState,
  FilterInput,
  Heading,
  QuerySelect,
  Table,
  timeSinceHeartbeat,
  validOptionKey,
} from "../components";
import { formatCommand, formatCount, formatDuration, nsToMs, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { clusterColumn, Results, type Row } from "../results";
import type { ViewProps } from "../route";
import type * as v1 from "../v1";

type SessionRow = Row<v1.SessionInfoJson>;

function timeUntilExpiry({ item: s }: SessionRow): number {
  if (!s.isLease) return nsToMs(s.ttlNs) - timeSinceHeartbeat(s);
  return s.remainingNs ? nsToMs(s.remainingNs) : Number.MAX_VALUE;
}

const byAge = (a: SessionRow, b: SessionRow) => a.snapshot.toWallTime(a.item.openedAtNs) - b.snapshot.toWallTime(b.item.openedAtNs);
const byExpiry = (a: SessionRow, b: SessionRow) =>
  Number(!a.item.nearExpiry) - Number(!b.item.nearExpiry) || timeUntilExpiry(a) - timeUntilExpiry(b);
const byGrants = ({ item: a }: SessionRow, { item: b }: SessionRow) =>
  (b.grants ?? 0) - (a.grants ?? 0) || (b.waiters ?? 0) - (a.waiters ?? 0);

const sortOrders = {
  remaining: { label: "Expiring soonest", order: "ORDER_REMAINING", compare: byExpiry },
  grants: { label: "Most locks", order: "ORDER_GRANTS", compare: byGrants },
  number: { label: "Oldest", order: "ORDER_UNSPECIFIED", compare: byAge },
} as const;

export function SessionsView({ query }: ViewProps) {
  const { client, host } = query;
  const sort = validOptionKey(sortOrders, query.sort);
  const search = { client, host, order: sortOrders[sort].order };
  async function load(api: Api, skip: number) {
    const { sessionList } = await api.read("SessionService/ListSessions", { limit: pageSize, search: { ...search, skip } });
    return { ...sessionList, items: sessionList?.sessions };
  }
  const page = usePage(load, sortOrders[sort].compare, 2 * second, JSON.stringify(search));
  return (
    <>
      <Heading title="Sessions and leases" line={formatCommand("sessions", "", { client, host, sort })} />
      <div class="filters">
        <FilterInput name="client" label="Client" hint="label or principal" />
        <FilterInput name="host" label="Host" hint="name or address" />
        <QuerySelect name="sort" label="Sort by" value={sort} options={sortOrders} />
      </div>
      <Results polls={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <SessionTable rows={sort === "remaining" ? page.rows.toSorted(stableOrder) : page.rows} />}
            {complete && !page.rows.length && (
              <EmptyState title={client || host ? "No matching sessions" : "No sessions"}>
                Clients appear here when they open a session or acquire a lease.
              </EmptyState>
            )}
            <Pager page={page} />
          </>
        )}
      </Results>
    </>
  );
}

/** stableOrder keeps healthy sessions from being reordered on every heartbeat. */
function stableOrder(a: SessionRow, b: SessionRow): number {
  const rank = ({ item: s }: SessionRow) => (s.nearExpiry || s.remainingNs ? 0 : Number(s.session));
  return rank(a) - rank(b) || (rank(a) && byAge(a, b));
}

const SessionTable = ({ rows }: { rows: SessionRow[] }) => (
  <Table
    rows={rows}
    keyOf={({ item, snapshot }) => `${snapshot.cluster} ${item.session}`}
    columns={{
      Client: ({ item, snapshot }) => <ClientLink snapshot={snapshot} session={item.session} />,
      ...clusterColumn(({ snapshot }: SessionRow) => snapshot.cluster),
      State: ({ item }) => (item.nearExpiry ? <Badge tone="warn">{describeState(item)}</Badge> : describeState(item)),
      Locks: ({ item }) => item.grants && formatCount(item.grants),
      Waiting: ({ item }) => item.waiters && formatCount(item.waiters),
      Age: ({ item, snapshot }) => <Age snapshot={snapshot} since={item.openedAtNs} />,
      Principal: ({ item }) => item.principal,
      Address: ({ item }) => item.address,
    }}
  />
);

function describeState(s: v1.SessionInfoJson): string {
  const ends = `expires in ${formatDuration(nsToMs(s.ttlNs) - timeSinceHeartbeat(s))}`;
  if (s.state === "SESSION_STATE_KIND_EXPIRED") return "expired";
  if (s.isLease && s.remainingNs) return `lease, expires in ${formatDuration(nsToMs(s.remainingNs))}`;
  if (s.isLease) return s.ttlNs || s.waiters ? "lease" : "lease, no expiry";
  return s.nearExpiry ? `unresponsive, ${ends}` : "alive";
}
