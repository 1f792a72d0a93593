import type { Api } from "../api";
import { Age, Badge, ClientLink, EmptyState, FilterInput, Heading, LockLink, QuerySelect, Table, validOptionKey } from "../components";
import { compareText, formatCommand, formatCount, formatMode, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { clusterColumn, Results, type Row } from "../results";
import { urlWithQuery, type ViewProps, viewUrl } from "../route";
import type * as v1 from "../v1";
import { MatchingRecords } from "./jobs";

type LockRow = Row<v1.LockJson>;

// Clusters are polled at different moments, so comparing ages instead of start times would make rows jump.
const heldSince = ({ item, snapshot }: LockRow) => (item.holders ? snapshot.toWallTime(item.holders[0].grantedAtNs) : Number.MAX_VALUE);
const rejectedCount = ({ item }: LockRow) => Number(item.attempts?.rejected ?? 0);
const byPath = (a: LockRow, b: LockRow) => compareText(a.item.path, b.item.path);
const byAge = (a: LockRow, b: LockRow) => heldSince(a) - heldSince(b) || byPath(a, b);
const byWaiters = (a: LockRow, b: LockRow) =>
  (b.item.waiters ?? 0) - (a.item.waiters ?? 0) || rejectedCount(b) - rejectedCount(a) || byAge(a, b);

const sortOrders = {
  waiters: { label: "Most waiters", order: "ORDER_WAITERS", compare: byWaiters },
  age: { label: "Held longest", order: "ORDER_AGE", compare: byAge },
  path: { label: "Path", order: "ORDER_UNSPECIFIED", compare: byPath },
} as const;

export function LocksView({ query }: ViewProps) {
  const { search: path, client, host, session } = query;
  const sort = validOptionKey(sortOrders, query.sort);
  const search = { path, client, host, session, order: sortOrders[sort].order };
  async function load(api: Api, skip: number) {
    const { lockList } = await api.read("LockService/ListLocks", { prefix: "/", limit: pageSize, search: { ...search, skip } });
    return { ...lockList, items: lockList?.locks };
  }
  const page = usePage(load, sortOrders[sort].compare, 3 * second, JSON.stringify(search));
  return (
    <>
      <Heading title="Locks" line={formatCommand("locks", "", { search: path, client, host, session, sort })} />
      <div class="filters">
        <FilterInput name="search" label="Name" hint="path or Redis key" />
        <FilterInput name="client" label="Client" hint="label or principal" />
        <FilterInput name="host" label="Host" hint="name or address" />
        <QuerySelect name="sort" label="Sort by" value={sort} options={sortOrders} />
      </div>
      {session && (
        <p>
          Showing locks held or requested by session {session}. <a href={urlWithQuery({ session: "" })}>Show all</a>
        </p>
      )}
      {path && <MatchingRecords key={path} search={path} />}
      <Results polls={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <LockTable rows={page.rows} />}
            {complete && !page.rows.length && (
              <EmptyState
                title={path || client || host || session ? `No locks match ${path ? `“${path}”` : "these filters"}` : "No locks in use"}
              >
                Locks are listed only while they have a holder, a waiter, a lock delay or a value. {path && <OtherSearches text={path} />}
              </EmptyState>
            )}
            <Pager page={page} />
          </>
        )}
      </Results>
    </>
  );
}

/** OtherSearches suggests alternatives when no lock name matches. */
function OtherSearches({ text }: { text: string }) {
  return (
    <span class="pager">
      {text.startsWith("/") && <a href={viewUrl("lock", { path: text })}>View lock history</a>}
      <a href={viewUrl("locks", { client: text })}>Search clients</a>
      <a href={viewUrl("locks", { host: text })}>Search hosts</a>
    </span>
  );
}

const LockTable = ({ rows }: { rows: LockRow[] }) => (
  <Table
    rows={rows}
    keyOf={({ item, snapshot }) => `${snapshot.cluster} ${item.path}`}
    columns={{
      Lock: ({ item }) => <LockLink path={item.path} />,
      ...clusterColumn(({ snapshot }: LockRow) => snapshot.cluster),
      "Held by": ({ item: { holders, omittedHolders: moreHolders = 0, lockDelays }, snapshot }) =>
        holders ? (
          <>
            <ClientLink snapshot={snapshot} session={holders[0].session} />
            {holders.length > 1 && ` and ${formatCount(holders.length + moreHolders - 1)} more`}
          </>
        ) : (
          <Badge>{lockDelays ? "lock delay" : "not held"}</Badge>
        ),
      Mode: ({ item: { holders } }) => holders && formatMode(holders[0]),
      "Held for": ({ item: { holders }, snapshot }) => holders && <Age snapshot={snapshot} since={holders[0].grantedAtNs} />,
      Waiting: ({ item: lock, snapshot }) =>
        lock.waiters && (
          <>
            <b>{formatCount(lock.waiters)}</b>, longest <Age snapshot={snapshot} since={lock.waitingSinceNs} />
          </>
        ),
      "Failed attempts": ({ item: { attempts } }) =>
        attempts && `${formatCount(attempts.rejected)} of ${formatCount(Number(attempts.rejected ?? 0) + Number(attempts.granted ?? 0))}`,
    }}
  />
);
