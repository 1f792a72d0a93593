import { useApi } from "../api";
import type { ViewProps } from "../app";
import { EachCluster } from "../federation";
import { command, count, duration, ms, second } from "../format";
import { Age, Badge, Choice, chosen, Client, Empty, Filter, Heading, Loaded, Pager, pageSize, silence, skipOf, Table } from "../parts";
import { usePoll } from "../poll";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

const orders = {
  remaining: { label: "About to end", order: "ORDER_REMAINING" },
  grants: { label: "Most locks", order: "ORDER_GRANTS" },
  number: { label: "Oldest", order: "ORDER_UNSPECIFIED" },
} as const;

export function Sessions({ query }: ViewProps) {
  const { client, host } = query;
  const sort = chosen(orders, query.sort);
  const search = { client, host, order: orders[sort].order, skip: skipOf(query.skip) };
  return (
    <>
      <Heading title="Sessions and leases" line={command("sessions", "", { client, host, sort })} />
      <div class="filters">
        <Filter name="client" label="Client" hint="label or principal" />
        <Filter name="host" label="Host" hint="name or address" />
        <Choice name="sort" label="Order" value={sort} of={orders} />
      </div>
      <EachCluster>
        <Matches search={search} />
      </EachCluster>
    </>
  );
}

function Matches({ search }: { search: v1.SessionSearchJson & { skip: number } }) {
  const { client, host, order } = search;
  const api = useApi();
  const load = async () => (await api.read("SessionService/ListSessions", { limit: pageSize, search })).sessionList;
  const list = usePoll(load, 2 * second, JSON.stringify(search));
  return (
    <Loaded from={list}>
      {({ sessions = [], total }, at) => (
        <>
          {sessions.length ? (
            <SessionTable at={at} sessions={order === "ORDER_REMAINING" ? sessions.toSorted(steadily) : sessions} />
          ) : (
            <Empty title={client || host || total ? "No session matches" : "There are no sessions"}>
              A client keeps its locks for as long as its session or lease lasts.
            </Empty>
          )}
          <Pager skip={search.skip} shown={sessions.length} total={total} />
        </>
      )}
    </Loaded>
  );
}

/** steadily keeps healthy sessions from changing places with each heartbeat. */
function steadily(a: v1.SessionInfoJson, b: v1.SessionInfoJson): number {
  const rank = (s: v1.SessionInfoJson) => (s.ending || s.remainingNs ? 0 : Number(s.session));
  return rank(a) - rank(b);
}

const SessionTable = ({ at, sessions }: { at: Snapshot; sessions: v1.SessionInfoJson[] }) => (
  <Table
    rows={sessions}
    keyOf={(s) => s.session}
    columns={{
      Client: (s) => <Client at={at} session={s.session} />,
      State: (s) => (s.ending ? <Badge tone="warn">{stateOf(s)}</Badge> : stateOf(s)),
      Holds: (s) => s.grants && count(s.grants),
      Waits: (s) => s.waiters && count(s.waiters),
      Age: (s) => <Age at={at} since={s.openedNs} />,
      Principal: (s) => s.principal,
      Address: (s) => s.address,
    }}
  />
);

function stateOf(s: v1.SessionInfoJson): string {
  const ends = `ends in ${duration(ms(s.ttlNs) - silence(s))}`;
  if (s.state === "SESSION_STATE_KIND_EXPIRED") return "ended";
  if (s.lease && s.remainingNs) return `lease, ends in ${duration(ms(s.remainingNs))}`;
  if (s.lease) return s.ttlNs || s.waiters ? "lease" : "lease, until released";
  return s.ending ? `silent, ${ends}` : "alive";
}
