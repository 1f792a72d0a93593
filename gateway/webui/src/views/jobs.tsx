// Lists run-once jobs with their latest outcomes.
import type { Api } from "../api";
import { EmptyState, FilterInput, Heading, LockLink, Table } from "../components";
import { compareText, formatCommand, formatCount, pluralize, second } from "../format";
import { Pager, pageSize, usePage } from "../paging";
import { hasFailed, listJobs, listLimiters } from "../records";
import { clusterColumn, Results, type Row, sum, useClusterPolls } from "../results";
import { type ViewProps, viewUrl } from "../route";
import type * as v1 from "../v1";
import { ActiveRunBadge, formatRunDuration, RunAge, RunBadge, UnfinishedRunNote } from "./runs";

type JobRow = Row<v1.JobJson>;

const failuresFirst = ({ item: a }: JobRow, { item: b }: JobRow) =>
  Number(hasFailed(b.lastRun)) - Number(hasFailed(a.lastRun)) || compareText(a.path, b.path);

export function JobsView({ query: { search = "" } }: ViewProps) {
  async function load(api: Api, skip: number) {
    const response = await listJobs(api, { prefix: "/", search, limit: pageSize, skip });
    return { ...response, items: response.jobs };
  }
  const page = usePage(load, failuresFirst, 3 * second, search);
  const totalFailing = sum(page.polls.map(({ data }) => (data as v1.ListJobsResponseJson | undefined)?.totalFailing));
  return (
    <>
      <Heading title="Jobs" line={formatCommand("runs")} />
      <div class="filters">
        <FilterInput name="search" label="Name" hint="path" />
        {page.total > 0 && (
          <p class="totals">
            <span>
              <b>{formatCount(totalFailing)}</b> of {pluralize(page.total, "job")} failed or did not finish their last run
            </span>
          </p>
        )}
      </div>
      <Results polls={page.polls}>
        {(_, complete) => (
          <>
            {page.rows.length > 0 && <JobTable rows={page.rows} />}
            {complete && !page.total && (
              <EmptyState title={search ? `No jobs match “${search}”` : "No job runs are recorded"}>
                Jobs that use <code>--once</code>, <code>--once-per</code> or a client's run-once API appear here.
              </EmptyState>
            )}
            <UnfinishedRunNote runs={page.rows.map(({ item }) => item.lastRun)} />
            <Pager page={page} />
          </>
        )}
      </Results>
    </>
  );
}

const JobTable = ({ rows }: { rows: JobRow[] }) => (
  <div class="records">
    <Table
      rows={rows}
      keyOf={({ item, snapshot }) => `${snapshot.cluster} ${item.path}`}
      columns={{
        Job: ({ item }) => <LockLink path={item.path} />,
        ...clusterColumn(({ snapshot }: JobRow) => snapshot.cluster),
        Result: ({ item: { lastRun, activeRun }, snapshot }) => (
          <>
            {lastRun && <RunBadge run={lastRun} />} {activeRun && <ActiveRunBadge run={activeRun} snapshot={snapshot} />}
          </>
        ),
        "Run ID": ({ item }) => <bdi>{shownRun(item).id}</bdi>,
        Started: ({ item, snapshot }) => <RunAge run={shownRun(item)} snapshot={snapshot} />,
        Duration: ({ item }) => formatRunDuration(shownRun(item)),
        Host: ({ item }) => <bdi>{shownRun(item).host}</bdi>,
        Failures: ({ item }) => `${formatCount(item.failedRuns)} of ${formatCount(item.totalRuns)}`,
      }}
    />
  </div>
);

const shownRun = (job: v1.JobJson) => job.lastRun ?? job.activeRun ?? {};

/** MatchingRecords links to the jobs and rate limiters that match a lock search. They are not locks while they are idle. */
export function MatchingRecords({ search }: { search: string }) {
  const request = { prefix: "/", search, limit: 1 };
  const jobs = useClusterPolls((api) => listJobs(api, request), 10 * second, search);
  const limiters = useClusterPolls((api) => listLimiters(api, request), 10 * second, search);
  const [totalJobs, totalLimiters] = [jobs, limiters].map((polls) => sum(polls.map(({ data }) => data?.total)));
  return totalJobs + totalLimiters > 0 ? (
    <p class="pager">
      {totalJobs > 0 && <a href={viewUrl("jobs", { search })}>{pluralize(totalJobs, "matching job")}</a>}
      {totalLimiters > 0 && <a href={viewUrl("limiters", { search })}>{pluralize(totalLimiters, "matching rate limiter")}</a>}
    </p>
  ) : null;
}
