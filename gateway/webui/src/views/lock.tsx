// The lock detail view. Its descriptions come from the server and match `lockstep explain`.
import { useState } from "preact/hooks";
import type { Api } from "../api";
import { Age, ClientLink, ClusterBadge, CopyableCommand, GrantBadges, Heading, JobLink, LockLink, Notice } from "../components";
import { formatCommand, formatMode, fromBase64, pluralize, second, toSentence } from "../format";
import { lockTitle } from "../names";
import { usePoll } from "../poll";
import { type ClusterResult, Results, resultsOf, useClusterPolls } from "../results";
import { type ViewProps, viewUrl } from "../route";
import { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { loadWaitGraph } from "../wait-graph";
import { PathLimiters } from "./limiters";
import { actionLabel, type Revocation, type RevocationOutcome, RevokeDialog } from "./revoke";
import { JobRuns } from "./runs";
import { Timeline } from "./timeline";
import { WaitTree } from "./tree";

export function LockView({ query: { path = "" } }: ViewProps) {
  const [revocation, setRevocation] = useState<Revocation>();
  const [outcome, setOutcome] = useState<RevocationOutcome>();
  const load = async (api: Api) => (await api.read("LockService/Explain", { path, describe: true, limit: 20 })).explanation;
  const polls = useClusterPolls(load, second, `${path} ${outcome?.message}`);
  const isHeld = (token: string) => resultsOf(polls).some(({ data }) => data.description?.holders?.some((h) => h.grant?.token === token));
  const showsOutcome = outcome && (!outcome.pendingToken || isHeld(outcome.pendingToken));
  function close(result?: RevocationOutcome): void {
    setRevocation(undefined);
    setOutcome((before) => result ?? before);
  }
  return (
    <>
      <Heading title={lockTitle(path)} line={formatCommand("explain", path)} />
      {showsOutcome && <Notice tone={outcome.tone}>{outcome.message}</Notice>}
      <Results polls={polls}>
        {(results) =>
          results.map((result) => <LockDetails key={result.snapshot.cluster} {...result} path={path} onRevoke={setRevocation} />)
        }
      </Results>
      {revocation && <RevokeDialog {...revocation} onClose={close} />}
    </>
  );
}

interface DetailsProps extends ClusterResult<v1.ExplanationJson> {
  path: string;
  onRevoke: (revocation: Revocation) => void;
}

function LockDetails({ data, snapshot, stale, path, onRevoke }: DetailsProps) {
  const { summary, holders, advice } = data.description ?? {};
  const waitsFor = holders?.find((holder) => holder.waitsFor)?.waitsFor;
  return (
    <>
      <p class="summary">
        {summary} <ClusterBadge snapshot={snapshot} />
      </p>
      {holders && <h2>Held by</h2>}
      {holders?.map((holder) => (
        <HolderCard
          key={holder.grant?.token}
          snapshot={snapshot}
          explanation={data}
          holder={holder}
          onRevoke={stale ? undefined : onRevoke}
        />
      ))}
      <MoreHolders explanation={data} />
      {data.waiters && <WaitQueue explanation={data} />}
      {(data.waiters || waitsFor) && <WaitChain key={waitsFor} api={snapshot.api} path={waitsFor ?? path} always={Boolean(waitsFor)} />}
      <JobRuns api={snapshot.api} path={path} />
      <PathLimiters api={snapshot.api} path={path} />
      <Timeline snapshot={snapshot} path={path} lock={data.lock ?? {}} />
      {snapshot.cluster && (
        <p class="muted">
          The timeline covers only cluster {snapshot.cluster}. If the lock has moved, run <code>lockstep history</code> to see all previous
          holders.
        </p>
      )}
      {data.lock?.value && <LockValue value={data.lock.value} />}
      {advice && <RelatedCommands advice={advice} />}
      <p class="pager">
        <a href={viewUrl("graph", { prefix: waitsFor ?? path })}>Wait graph</a>
        <a href={viewUrl("events", { prefix: path })}>Live events</a>
      </p>
    </>
  );
}

interface HolderProps {
  snapshot: Snapshot;
  explanation: v1.ExplanationJson;
  holder: v1.Description_HolderJson;
  /** Undefined while the data is stale, which disables the buttons. */
  onRevoke?: (revocation: Revocation) => void;
}

function HolderCard({ snapshot, explanation, holder, onRevoke }: HolderProps) {
  const { grant = {}, waitsFor } = holder;
  const session = snapshot.session(grant.session);
  const choose = (immediate: boolean) => () => onRevoke?.({ snapshot, holder, immediate });
  const facts = {
    Lock: grant.path !== explanation.lock?.path && <LockLink path={grant.path} />,
    "Held for": <Age snapshot={snapshot} since={grant.grantedAtNs} />,
    Mode: formatMode(grant),
    Token: grant.token,
    [session?.isLease ? "Lease" : "Session"]: grant.session,
    Principal: session?.principal,
    Address: session?.address,
    Link: grant.link && <JobLink link={grant.link} />,
    Trace: grant.traceId && <code>{grant.traceId}</code>,
    "Waiting for": waitsFor && <LockLink path={waitsFor} />,
  };
  return (
    <article class="card holder">
      <div class="root">
        <p class="title">
          <ClientLink snapshot={snapshot} session={grant.session} />
          <GrantBadges snapshot={snapshot} grant={grant} />
        </p>
        {holder.mayRevoke && (
          <div class="actions">
            {holder.ifRevoked && (
              <button class="danger" disabled={!onRevoke} onClick={choose(false)}>
                {actionLabel(false)}…
              </button>
            )}
            {holder.ifForced && (
              <button class="danger" disabled={!onRevoke} onClick={choose(true)}>
                {actionLabel(true)}…
              </button>
            )}
          </div>
        )}
      </div>
      <dl>
        {Object.entries(facts).map(
          ([name, value]) =>
            value && (
              <div>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
      <p class="muted">
        {holder.outlook} {!holder.mayRevoke && "You need the force permission to release this lock."}
      </p>
    </article>
  );
}

/** The server's limit for Description.holders, which includes the holders of ancestors and descendants. */
const maxHolders = 10;

function MoreHolders({ explanation: { description, lock = {} } }: { explanation: v1.ExplanationJson }) {
  const shown = description?.holders?.length ?? 0;
  const more = (lock.holders?.length ?? 0) + (lock.omittedHolders ?? 0) - shown;
  return (
    (more > 0 || shown >= maxHolders) && (
      <div class="heading">
        <p>{more > 0 ? `And ${pluralize(more, "more holder")}.` : `Only the first ${shown} holders are shown.`}</p>
        <CopyableCommand line={formatCommand("locks", lock.path)} />
      </div>
    )
  );
}

const maxReasons = 3;

function WaitQueue({ explanation: { description = {}, lock = {} } }: { explanation: v1.ExplanationJson }) {
  const { requests = [] } = description;
  const more = (lock.waiters ?? 0) - requests.length;
  return (
    <>
      <h2>
        Queue <small>{toSentence(description.queueOrder)}</small>
      </h2>
      <ol class="card queue">
        {requests.map((request) => (
          <li key={request.waiter}>
            <p>{request.summary}</p>
            {request.reasons?.slice(0, maxReasons).map((reason, i) => (
              <p class="muted">
                {i ? "and" : "because"} {reason}
              </p>
            ))}
            {request.reasons?.[maxReasons] && <p class="muted">and for other reasons</p>}
          </li>
        ))}
      </ol>
      {more > 0 && (
        <div class="heading">
          <p>{pluralize(more, "more request is", "more requests are")} waiting.</p>
          <CopyableCommand line={formatCommand("waiters", lock.path)} />
        </div>
      )}
    </>
  );
}

/** WaitChain shows the wait tree that contains a lock. A tree that only repeats the queue is omitted unless always is set. */
function WaitChain({ api, path, always }: { api: Api; path: string; always: boolean }) {
  const graph = usePoll(() => loadWaitGraph(api, path, 1), 2 * second, path).data ?? {};
  const root = graph.roots?.[0];
  if (!root?.requests?.some((request) => always || request.heldLocks)) {
    return null;
  }
  return (
    <>
      <h2>
        Wait chain <small>{root.inDeadlock ? "These requests are deadlocked." : "The root blocker is at the top."}</small>
      </h2>
      <WaitTree snapshot={new Snapshot(graph, api)} lock={root} />
      {graph.totalRoots! > 1 && <a href={viewUrl("", { prefix: path })}>{pluralize(graph.totalRoots! - 1, "more wait chain")}</a>}
    </>
  );
}

/** LockValue is collapsed by default, because a Redis key's value is the secret used to release the lock. */
const LockValue = ({ value }: { value: v1.ValueJson }) => (
  <details class="card">
    <summary>Value, version {value.version}</summary>
    <div class="value">
      {fromBase64(value.data)
        .split("\n")
        .map((line) => (
          <div>{line || " "}</div>
        ))}
    </div>
  </details>
);

const RelatedCommands = ({ advice }: { advice: v1.AdviceJson[] }) => (
  <details class="card">
    <summary>Related CLI commands</summary>
    {advice.map((a) => (
      <div class="advice">
        <p>{toSentence(a.effect)}</p>
        <CopyableCommand line={a.command ?? ""} />
      </div>
    ))}
  </details>
);
