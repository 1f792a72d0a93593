import type { Api } from "../api";
import { command, compareText, count, modeOf, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { Age, Badge, Choice, chosen, Client, Empty, Filter, Heading, Path, Table } from "../parts";
import { clusterColumn, Results, type Row } from "../results";
import { address, changed, type ViewProps } from "../route";
import type * as v1 from "../v1";

type LockRow = Row<v1.LockJson>;

// Clusters are polled at different moments, so comparing ages instead of start times would make rows jump.
const heldSince = ({ item, at }: LockRow) => (item.holders ? at.at(item.holders[0].grantedAtNs) : Number.MAX_VALUE);
const rejected = ({ item }: LockRow) => Number(item.attempts?.rejected ?? 0);
const byPath = (a: LockRow, b: LockRow) => compareText(a.item.path, b.item.path);
const byAge = (a: LockRow, b: LockRow) => heldSince(a) - heldSince(b) || byPath(a, b);
const byWaiters = (a: LockRow, b: LockRow) => (b.item.waiters ?? 0) - (a.item.waiters ?? 0) || rejected(b) - rejected(a) || byAge(a, b);

const orders = {
  waiters: { label: "Most waiters", order: "ORDER_WAITERS", compare: byWaiters },
  age: { label: "Held longest", order: "ORDER_AGE", compare: byAge },
  path: { label: "Path", order: "ORDER_UNSPECIFIED", compare: byPath },
} as const;

export function Locks({ query }: ViewProps) {
  const { search: path, client, host, session } = query;
  const sort = chosen(orders, query.sort);
  const search = { path, client, host, session, order: orders[sort].order };
  async function load(api: Api, skip: number) {
    const { lockList } = await api.read("LockService/ListLocks", { prefix: "/", limit: pageSize, search: { ...search, skip } });
    return { ...lockList, items: lockList?.locks };
  }
  const page = usePage(load, orders[sort].compare, 3 * second, JSON.stringify(search));
  return (
    <>
      <Heading title="Locks" line={command("locks", "", { search: path, client, host, session, sort })} />
      <div class="filters">
        <Filter name="search" label="Name" hint="path or Redis key" />
        <Filter name="client" label="Client" hint="label or principal" />
        <Filter name="host" label="Host" hint="name or address" />
        <Choice name="sort" label="Sort by" value={sort} of={orders} />
      </div>
      {session && (
        <p>
          Showing locks held or requested by session {session}. <a href={changed({ session: "" })}>Show all</a>
        </p>
      )}
      <Results from={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <LockTable rows={page.rows} />}
            {complete && !page.rows.length && (
              <Empty
                title={
                  path || client || host || session || page.total
                    ? `No locks match ${path ? `“${path}”` : "these filters"}`
                    : "No locks in use"
                }
              >
                Locks are listed only while they have a holder, a waiter, a lock delay or a value. {path && <OtherSearches text={path} />}
              </Empty>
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
      {text.startsWith("/") && <a href={address("lock", { path: text })}>View lock history</a>}
      <a href={address("locks", { client: text })}>Search clients</a>
      <a href={address("locks", { host: text })}>Search hosts</a>
    </span>
  );
}

const LockTable = ({ rows }: { rows: LockRow[] }) => (
  <Table
    rows={rows}
    keyOf={({ item, at }) => `${at.cluster} ${item.path}`}
    columns={{
      Lock: ({ item }) => <Path path={item.path} />,
      ...clusterColumn(({ at }: LockRow) => at.cluster),
      "Held by": ({ item: { holders, omittedHolders: moreHolders = 0, lockDelays }, at }) =>
        holders ? (
          <>
            <Client at={at} session={holders[0].session} />
            {holders.length > 1 && ` and ${count(holders.length + moreHolders - 1)} more`}
          </>
        ) : (
          <Badge>{lockDelays ? "lock delay" : "not held"}</Badge>
        ),
      Mode: ({ item: { holders } }) => holders && modeOf(holders[0]),
      "Held for": ({ item: { holders }, at }) => holders && <Age at={at} since={holders[0].grantedAtNs} />,
      Waiting: ({ item: lock, at }) =>
        lock.waiters && (
          <>
            <b>{count(lock.waiters)}</b>, longest <Age at={at} since={lock.waitingSinceNs} />
          </>
        ),
      "Failed attempts": ({ item: { attempts } }) =>
        attempts && `${count(attempts.rejected)} of ${count(Number(attempts.rejected ?? 0) + Number(attempts.granted ?? 0))}`,
    }}
  />
);
