// Lists rate limiters. The cluster does not store a limiter's burst, so the UI cannot show how many permits remain.
import type { Api } from "../api";
import { Badge, EmptyState, FilterInput, Heading, LockLink, Table } from "../components";
import { compareText, formatCount, formatDuration, nsToMs, pluralize, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { usePoll } from "../poll";
import { listLimiters } from "../records";
import { clusterColumn, Results, type Row, rowsOf } from "../results";
import { type ViewProps, viewUrl } from "../route";
import { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { FailureNote } from "./runs";

type LimiterRow = Row<v1.LimiterSummaryJson>;

const byPath = (a: LimiterRow, b: LimiterRow) => compareText(a.item.path, b.item.path);

export function LimitersView({ query: { search = "" } }: ViewProps) {
  async function load(api: Api, skip: number) {
    const response = await listLimiters(api, { prefix: "/", search, limit: pageSize, skip });
    return { ...response, items: response.limiters };
  }
  const page = usePage(load, byPath, 3 * second, search);
  return (
    <>
      <Heading title="Rate limiters" line="lockstep limiter --help" supportsStale={false} />
      <div class="filters">
        <FilterInput name="search" label="Name" hint="path" />
      </div>
      <Results polls={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <LimiterTable rows={page.rows} showsPaths />}
            {complete && !page.total && (
              <EmptyState title={search ? `No rate limiters match “${search}”` : "No rate limiters in use"}>
                A rate limiter is listed only until its bucket is full again.
              </EmptyState>
            )}
            <Pager page={page} />
          </>
        )}
      </Results>
    </>
  );
}

/** PathLimiters shows the rate limiters at a path. It renders nothing if there are none. */
export function PathLimiters({ api, path }: { api: Api; path: string }) {
  const { data = {}, failure } = usePoll(() => listLimiters(api, { prefix: path, exact: true, limit: pageSize }), 2 * second, path);
  const rows = rowsOf(new Snapshot(data, api), data.limiters);
  const more = Number(data.total ?? 0) - rows.length;
  return (
    <>
      <FailureNote effect={rows.length ? "The rate limiter is out of date." : "Rate limiters are not shown."} failure={failure} />
      {rows.length > 0 && (
        <>
          <h2>
            Rate limiter <small>It is independent of the lock at this path.</small>
          </h2>
          <LimiterTable rows={rows} />
          {more > 0 && <a href={viewUrl("limiters", { search: path })}>{pluralize(more, "more period")}</a>}
        </>
      )}
    </>
  );
}

/** formatPeriod is exact, unlike formatDuration, because the period is part of a limiter's identity. */
function formatPeriod(ms: number): string {
  const [name, size] = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 }).find(([, size]) => ms % size === 0) ?? ["ms", 1];
  return `${ms / size}${name}`;
}

const LimiterTable = ({ rows, showsPaths = false }: { rows: LimiterRow[]; showsPaths?: boolean }) => (
  <section class="records" aria-label="Rate limiters">
    <Table
      rows={rows}
      keyOf={({ item, snapshot }) => `${snapshot.cluster} ${item.path} ${item.periodMs}`}
      columns={{
        ...(showsPaths && {
          Limiter: ({ item }: LimiterRow) => <LockLink path={item.path} />,
          ...clusterColumn(({ snapshot }: LimiterRow) => snapshot.cluster),
        }),
        Rate: ({ item }) => `${formatCount(item.rate)} per ${formatPeriod(Number(item.periodMs))}`,
        Buckets: ({ item }) => formatCount(item.buckets),
        "Permits used": ({ item }) => formatCount(item.permitsInUse),
        "Refilled in": ({ item }) => formatDuration(nsToMs(item.refillNs)),
        Waiting: ({ item }) => item.waiters && <Badge tone="warn">{pluralize(item.waiters, "request")}</Badge>,
      }}
    />
    <p class="muted">
      Each key has its own bucket. The rate, permits and refill time are for the busiest one, which denies or queues requests once the
      permits used reach the application's burst (by default, the rate).
    </p>
  </section>
);
