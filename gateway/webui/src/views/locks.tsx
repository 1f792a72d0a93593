import { useApi } from "../api";
import type { ViewProps } from "../app";
import { EachCluster } from "../federation";
import { command, count, modeOf, second } from "../format";
import { Age, Badge, Choice, chosen, Client, Empty, Filter, Heading, Loaded, Pager, pageSize, Path, skipOf, Table } from "../parts";
import { usePoll } from "../poll";
import { address, changed } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

const orders = {
  waiters: { label: "Most waiters", order: "ORDER_WAITERS" },
  age: { label: "Held longest", order: "ORDER_AGE" },
  path: { label: "Path", order: "ORDER_UNSPECIFIED" },
} as const;

export function Locks({ query }: ViewProps) {
  const { search: path, client, host, session } = query;
  const sort = chosen(orders, query.sort);
  const search = { path, client, host, session, order: orders[sort].order, skip: skipOf(query.skip) };
  return (
    <>
      <Heading title="Locks" line={command("locks", "", { search: path, client, host, session, sort })} />
      <div class="filters">
        <Filter name="search" label="Path" hint="any part" />
        <Filter name="client" label="Client" hint="label or principal" />
        <Filter name="host" label="Host" hint="name or address" />
        <Choice name="sort" label="Order" value={sort} of={orders} />
      </div>
      {session && (
        <p>
          Only the locks that session {session} holds or waits for. <a href={changed({ session: "" })}>Show all</a>
        </p>
      )}
      <EachCluster>
        <Matches search={search} />
      </EachCluster>
    </>
  );
}

function Matches({ search }: { search: v1.LockSearchJson & { skip: number } }) {
  const { path, client, host, session } = search;
  const api = useApi();
  const load = async () => (await api.read("LockService/ListLocks", { prefix: "/", limit: pageSize, search })).lockList;
  const list = usePoll(load, 3 * second, JSON.stringify(search));
  return (
    <Loaded from={list}>
      {({ locks = [], total }, at) => (
        <>
          {locks.length ? (
            <LockTable at={at} locks={locks} />
          ) : (
            <Empty title={path || client || host || session || total ? "No lock matches" : "No lock is in use"}>
              A lock is listed while it is held, is waited for, or has a value. {path && <OtherSearches text={path} />}
            </Empty>
          )}
          <Pager skip={search.skip} shown={locks.length} total={total} />
        </>
      )}
    </Loaded>
  );
}

/** OtherSearches offers what else a text that is part of no path may mean. */
function OtherSearches({ text }: { text: string }) {
  const key = text.replace(/[ /%]/g, encodeURIComponent);
  return (
    <span class="pager">
      {text.startsWith("/") && <a href={address("lock", { path: text })}>Show the history of this path</a>}
      <a href={address("locks", { client: text })}>Search clients</a>
      <a href={address("locks", { host: text })}>Search hosts</a>
      {key !== text && <a href={address("locks", { search: key })}>Search Redis keys</a>}
    </span>
  );
}

const LockTable = ({ at, locks }: { at: Snapshot; locks: v1.LockJson[] }) => (
  <Table
    rows={locks}
    keyOf={(lock) => lock.path}
    columns={{
      Lock: (lock) => <Path path={lock.path} />,
      "Held by": ({ holders, moreHolders = 0, lockDelays }) =>
        holders ? (
          <>
            <Client at={at} session={holders[0].session} />
            {holders.length > 1 && ` and ${count(holders.length + moreHolders - 1)} more`}
          </>
        ) : (
          <Badge>{lockDelays ? "lock delay" : "nobody"}</Badge>
        ),
      Mode: ({ holders }) => holders && modeOf(holders[0]),
      For: ({ holders }) => holders && <Age at={at} since={holders[0].sinceNs} />,
      Waiting: (lock) =>
        lock.waiters && (
          <>
            <b>{count(lock.waiters)}</b>, for up to <Age at={at} since={lock.waitingSinceNs} />
          </>
        ),
      "Tries rejected": ({ attempts }) =>
        attempts && `${count(attempts.rejected)} of ${count(Number(attempts.rejected ?? 0) + Number(attempts.granted ?? 0))}`,
    }}
  />
);
