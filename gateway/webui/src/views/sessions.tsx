import type { Api } from "../api";
import { command, count, duration, ms, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { Age, Badge, Choice, chosen, Client, Empty, Filter, Heading, silence, Table } from "../parts";
import { clusterColumn, Results, type Row } from "../results";
import type { ViewProps } from "../route";
import type * as v1 from "../v1";

type SessionRow = Row<v1.SessionInfoJson>;

function remaining({ item: s }: SessionRow): number {
  if (!s.isLease) return ms(s.ttlNs) - silence(s);
  return s.remainingNs ? ms(s.remainingNs) : Number.MAX_VALUE;
}

const byAge = (a: SessionRow, b: SessionRow) => a.at.at(a.item.openedAtNs) - b.at.at(b.item.openedAtNs);
const byExpiry = (a: SessionRow, b: SessionRow) => Number(!a.item.nearExpiry) - Number(!b.item.nearExpiry) || remaining(a) - remaining(b);
const byGrants = ({ item: a }: SessionRow, { item: b }: SessionRow) =>
  (b.grants ?? 0) - (a.grants ?? 0) || (b.waiters ?? 0) - (a.waiters ?? 0);

const orders = {
  remaining: { label: "Expiring soonest", order: "ORDER_REMAINING", compare: byExpiry },
  grants: { label: "Most locks", order: "ORDER_GRANTS", compare: byGrants },
  number: { label: "Oldest", order: "ORDER_UNSPECIFIED", compare: byAge },
} as const;

export function Sessions({ query }: ViewProps) {
  const { client, host } = query;
  const sort = chosen(orders, query.sort);
  const search = { client, host, order: orders[sort].order };
  async function load(api: Api, skip: number) {
    const { sessionList } = await api.read("SessionService/ListSessions", { limit: pageSize, search: { ...search, skip } });
    return { ...sessionList, items: sessionList?.sessions };
  }
  const page = usePage(load, orders[sort].compare, 2 * second, JSON.stringify(search));
  return (
    <>
      <Heading title="Sessions and leases" line={command("sessions", "", { client, host, sort })} />
      <div class="filters">
        <Filter name="client" label="Client" hint="label or principal" />
        <Filter name="host" label="Host" hint="name or address" />
        <Choice name="sort" label="Sort by" value={sort} of={orders} />
      </div>
      <Results from={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <SessionTable rows={sort === "remaining" ? page.rows.toSorted(stableOrder) : page.rows} />}
            {complete && !page.rows.length && (
              <Empty title={client || host || page.total ? "No matching sessions" : "No sessions"}>
                Clients appear here when they open a session or acquire a lease.
              </Empty>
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
    keyOf={({ item, at }) => `${at.cluster} ${item.session}`}
    columns={{
      Client: ({ item, at }) => <Client at={at} session={item.session} />,
      ...clusterColumn(({ at }: SessionRow) => at.cluster),
      State: ({ item }) => (item.nearExpiry ? <Badge tone="warn">{stateOf(item)}</Badge> : stateOf(item)),
      Locks: ({ item }) => item.grants && count(item.grants),
      Waiting: ({ item }) => item.waiters && count(item.waiters),
      Age: ({ item, at }) => <Age at={at} since={item.openedAtNs} />,
      Principal: ({ item }) => item.principal,
      Address: ({ item }) => item.address,
    }}
  />
);

function stateOf(s: v1.SessionInfoJson): string {
  const ends = `expires in ${duration(ms(s.ttlNs) - silence(s))}`;
  if (s.state === "SESSION_STATE_KIND_EXPIRED") return "expired";
  if (s.isLease && s.remainingNs) return `lease, expires in ${duration(ms(s.remainingNs))}`;
  if (s.isLease) return s.ttlNs || s.waiters ? "lease" : "lease, no expiry";
  return s.nearExpiry ? `unresponsive, ${ends}` : "alive";
}
