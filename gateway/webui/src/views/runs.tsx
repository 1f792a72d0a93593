// Shows the runs of a run-once job, and matches them with the grants in the timeline and the event list.
import { useRef } from "preact/hooks";
import type { Api, ApiError } from "../api";
import { Badge, CopyableCommand, Notice, renderMessage, Table, type Tone } from "../components";
import { dateAndTime, formatCommand, formatCount, formatDuration, second } from "../format";
import { Pager, usePage } from "../paging";
import { hasFailed, searchRuns } from "../records";
import { type Row, useClusterPolls } from "../results";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

const runsPerPage = 10;
/** The server's limit for SearchRuns.paths and SearchRuns.tokens. */
const maxSearchTerms = 200;

const runStates: Record<v1.RunStateJson, { label: string; tone?: Tone }> = {
  RUN_STATE_UNSPECIFIED: { label: "unknown" },
  RUN_STATE_RUNNING: { label: "running" },
  RUN_STATE_SUCCEEDED: { label: "succeeded", tone: "good" },
  RUN_STATE_FAILED: { label: "failed", tone: "bad" },
  RUN_STATE_UNFINISHED: { label: "unfinished", tone: "warn" },
};

export function RunBadge({ run, prefix = "" }: { run: v1.RunJson; prefix?: string }) {
  const { label, tone } = runStates[run.state ?? "RUN_STATE_UNSPECIFIED"];
  return <Badge tone={tone}>{prefix + label}</Badge>;
}

/** isPresumed reports whether a restore may have lost the run's real record. Its times are then meaningless. */
const isPresumed = (run: v1.RunJson) => run.host === "unknown (restore)";

const startedAt = (run: v1.RunJson) => Date.parse(run.startTime ?? "");

/** RunAge shows how long ago a run started, with the timestamp in a tooltip. */
export const RunAge = ({ run, snapshot }: { run: v1.RunJson; snapshot: Snapshot }) =>
  isPresumed(run) || !startedAt(run) ? null : (
    <span class="age" title={dateAndTime(startedAt(run))}>
      {snapshot.now ? `${formatDuration(snapshot.now - startedAt(run))} ago` : dateAndTime(startedAt(run))}
    </span>
  );

/** ActiveRunBadge shows how long a run has been going, because a job that hangs has no failure to report. */
export const ActiveRunBadge = ({ run, snapshot }: { run: v1.RunJson; snapshot: Snapshot }) => (
  <Badge>running {snapshot.now && startedAt(run) ? `for ${formatDuration(snapshot.now - startedAt(run))}` : "now"}</Badge>
);

export const formatRunDuration = (run: v1.RunJson) =>
  isPresumed(run) || run.state === "RUN_STATE_RUNNING" ? "" : formatDuration(Number(run.durationMs ?? 0));

export const UnfinishedRunNote = ({ runs }: { runs: (v1.RunJson | undefined)[] }) =>
  runs.some((run) => run?.state === "RUN_STATE_UNFINISHED") ? (
    <p class="muted">An unfinished run was interrupted before it reported an outcome. It may have done some or all of its work.</p>
  ) : null;

/** FailureNote explains why part of a view is missing or out of date. */
export const FailureNote = ({ effect, failure }: { effect: string; failure?: ApiError }) =>
  failure ? (
    <Notice tone="warn">
      <strong>{effect}</strong> {renderMessage(failure.message)}
    </Notice>
  ) : null;

/** JobRuns lists the runs of the job at a path, newest first. It renders nothing if there are none. */
export function JobRuns({ api: owner, path }: { api: Api; path: string }) {
  async function load(api: Api, skip: number) {
    const response = api === owner ? await searchRuns(api, { paths: [path], limit: runsPerPage, skip }) : {};
    return { ...response, items: response.runs };
  }
  const page = usePage(load, () => 0, 2 * second, path);
  const failure = page.polls.find((poll) => poll.failure)?.failure;
  return (
    <>
      <FailureNote effect={page.total ? "The runs are out of date." : "Job runs are not shown."} failure={failure} />
      {page.polls.some((poll) => poll.target.api === owner && !poll.data && !poll.failure) && <p class="loading">Loading runs…</p>}
      {page.total > 0 && (
        <section class="records" aria-label="Runs">
          <div class="heading">
            <h2>
              Runs <small>The latest attempt of each run, newest first.</small>
            </h2>
            <CopyableCommand line={formatCommand("runs", path)} />
          </div>
          <RunTable rows={page.rows} />
          <UnfinishedRunNote runs={page.rows.map(({ item }) => item)} />
          <Pager page={page} />
        </section>
      )}
    </>
  );
}

const RunTable = ({ rows }: { rows: Row<v1.RunJson>[] }) => (
  <Table
    rows={rows}
    keyOf={({ item }) => item.id}
    columns={{
      "Run ID": ({ item }) => <bdi>{item.id}</bdi>,
      Result: ({ item }) => <RunBadge run={item} />,
      Started: ({ item, snapshot }) => <RunAge run={item} snapshot={snapshot} />,
      Duration: ({ item }) => formatRunDuration(item),
      Host: ({ item }) => <bdi>{item.host}</bdi>,
      Attempts: ({ item }) => formatCount(item.attempts),
    }}
  />
);

/** EndedGrant identifies a grant that has ended. */
interface EndedGrant {
  cluster: string;
  path?: string;
  token?: string;
}

/** GrantRun is the result of looking up the run that a grant was used for. */
interface GrantRun {
  isJob: boolean;
  run?: v1.RunJson;
  /** False if the result can still change: an unfinished run may report its outcome late. */
  isFinal: boolean;
}

export interface GrantRuns {
  /** Returns undefined until the grant has been looked up. */
  find: (grant: EndedGrant) => GrantRun | undefined;
  failure?: ApiError;
}

const grantKey = ({ cluster, path, token }: EndedGrant) => JSON.stringify([cluster, path, token]);

async function lookUpGrantRuns(api: Api, grants: EndedGrant[]): Promise<[string, GrantRun][]> {
  const { runs, jobPaths, readInfo } = await searchRuns(api, {
    paths: [...new Set(grants.map((grant) => grant.path!))],
    tokens: grants.map((grant) => grant.token!),
  });
  return grants.map((grant) => {
    const run = runs?.find(({ path, token }) => path === grant.path && token === grant.token); // failures come first
    const isFinal = Boolean(readInfo?.linearizable) && run?.state !== "RUN_STATE_UNFINISHED";
    return [grantKey(grant), { isJob: Boolean(jobPaths?.includes(grant.path!)), run, isFinal }];
  });
}

/** useGrantRuns looks up the runs of ended grants, because events and audit records do not include a run's outcome. */
export function useGrantRuns(grants: EndedGrant[], intervalMs: number): GrantRuns {
  const state = useRef({ grants, found: new Map<string, GrantRun>() }).current;
  const keys = new Set(grants.map(grantKey));
  state.grants = grants;
  state.found = new Map([...state.found].filter(([key]) => keys.has(key)));
  const polls = useClusterPolls(async (api) => {
    const pending = state.grants.filter((grant) => grant.cluster === api.cluster && !state.found.get(grantKey(grant))?.isFinal);
    for (const [key, found] of pending.length ? await lookUpGrantRuns(api, pending.slice(0, maxSearchTerms)) : []) {
      state.found.set(key, found);
    }
  }, intervalMs);
  return { find: (grant) => state.found.get(grantKey(grant)), failure: polls.find((poll) => poll.failure)?.failure };
}

export const isFailedGrant = (runs: GrantRuns, grant: EndedGrant) => hasFailed(runs.find(grant)?.run);

/** GrantRunOutcome follows a label such as "released" with the outcome of the grant's run, if the lock belongs to a job. */
export function GrantRunOutcome({ runs, grant }: { runs: GrantRuns; grant: EndedGrant }) {
  const found = runs.find(grant);
  if (!found) {
    return runs.failure ? null : <span title="Checking whether a run failed">…</span>;
  }
  return found.isJob ? (
    <span class="run-outcome" title={found.run ? undefined : "The run was skipped, or its record was replaced by a retry or deleted."}>
      {" "}
      {found.run ? <RunBadge run={found.run} prefix="run " /> : <Badge>no run record</Badge>}
    </span>
  ) : null;
}

export const GrantRunsFailure = ({ runs }: { runs: GrantRuns }) => (
  <FailureNote effect="A released lock may belong to a failed run." failure={runs.failure} />
);
