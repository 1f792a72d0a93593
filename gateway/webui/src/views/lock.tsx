// The lock detail view. Its descriptions come from the server and match `lockstep explain`.
import { useState } from "preact/hooks";
import type { Api } from "../api";
import { command, counted, fromBase64, modeOf, second, sentence } from "../format";
import { lockTitle } from "../names";
import { Age, Client, ClusterBadge, Command, GrantBadges, Heading, JobLink, Notice, Path } from "../parts";
import { usePoll } from "../poll";
import { type Result, Results, useClusterPolls } from "../results";
import { address, type ViewProps } from "../route";
import { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { loadWaitGraph } from "../wait-graph";
import { actionLabel, Confirmation, type Revocation } from "./revoke";
import { Timeline } from "./timeline";
import { Tree } from "./tree";

export function Lock({ query: { path = "" } }: ViewProps) {
  const [revocation, setRevocation] = useState<Revocation>();
  const [outcome, setOutcome] = useState("");
  const load = async (api: Api) => (await api.read("LockService/Explain", { path, describe: true, limit: 20 })).explanation;
  const polls = useClusterPolls(load, second, `${path} ${outcome}`);
  function close(result: string): void {
    setRevocation(undefined);
    setOutcome(result);
  }
  return (
    <>
      <Heading title={lockTitle(path)} line={command("explain", path)} />
      {outcome && <Notice tone="good">{outcome}</Notice>}
      <Results from={polls}>
        {(results) => results.map((result) => <Details key={result.at.cluster} {...result} path={path} onRevoke={setRevocation} />)}
      </Results>
      {revocation && <Confirmation {...revocation} onClose={close} />}
    </>
  );
}

interface DetailsProps extends Result<v1.ExplanationJson> {
  path: string;
  onRevoke: (revocation: Revocation) => void;
}

function Details({ data, at, stale, path, onRevoke }: DetailsProps) {
  const { summary, holders, advice } = data.description ?? {};
  const waitsFor = holders?.find((holder) => holder.waitsFor)?.waitsFor;
  return (
    <>
      <p class="summary">
        {summary} <ClusterBadge at={at} />
      </p>
      {holders && <h2>Held by</h2>}
      {holders?.map((holder) => (
        <Holder key={holder.grant?.token} at={at} of={data} holder={holder} onRevoke={stale ? undefined : onRevoke} />
      ))}
      <MoreHolders of={data} />
      {data.waiters && <Queue of={data} />}
      {(data.waiters || waitsFor) && <Chain key={waitsFor} api={at.api} path={waitsFor ?? path} always={Boolean(waitsFor)} />}
      <Timeline at={at} path={path} lock={data.lock ?? {}} />
      {at.cluster && (
        <p class="muted">
          The timeline covers only cluster {at.cluster}. If the lock has moved, run <code>lockstep history</code> to see all previous
          holders.
        </p>
      )}
      {data.lock?.value && <Value value={data.lock.value} />}
      {advice && <Advice advice={advice} />}
      <p class="pager">
        <a href={address("graph", { prefix: waitsFor ?? path })}>Wait graph</a>
        <a href={address("events", { prefix: path })}>Live events</a>
      </p>
    </>
  );
}

interface HolderProps {
  at: Snapshot;
  of: v1.ExplanationJson;
  holder: v1.Description_HolderJson;
  /** Undefined while the data is stale, which disables the buttons. */
  onRevoke?: (revocation: Revocation) => void;
}

function Holder({ at, of, holder, onRevoke }: HolderProps) {
  const { grant = {}, waitsFor } = holder;
  const session = at.session(grant.session);
  const choose = (now: boolean) => () => onRevoke?.({ at, holder, now });
  const facts = {
    Lock: grant.path !== of.lock?.path && <Path path={grant.path} />,
    "Held for": <Age at={at} since={grant.grantedAtNs} />,
    Mode: modeOf(grant),
    Token: grant.token,
    [session?.isLease ? "Lease" : "Session"]: grant.session,
    Principal: session?.principal,
    Address: session?.address,
    Link: grant.link && <JobLink link={grant.link} />,
    Trace: grant.traceId && <code>{grant.traceId}</code>,
    "Waiting for": waitsFor && <Path path={waitsFor} />,
  };
  return (
    <article class="card holder">
      <div class="root">
        <p class="title">
          <Client at={at} session={grant.session} />
          <GrantBadges at={at} grant={grant} />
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

function MoreHolders({ of: { description, lock = {} } }: { of: v1.ExplanationJson }) {
  const more = (lock.holders?.length ?? 0) + (lock.omittedHolders ?? 0) - (description?.holders?.length ?? 0);
  return (
    more > 0 && (
      <div class="heading">
        <p>And {counted(more, "more holder")}.</p>
        <Command line={command("locks", lock.path)} />
      </div>
    )
  );
}

const maxReasons = 3;

function Queue({ of: { description = {}, lock = {} } }: { of: v1.ExplanationJson }) {
  const { requests = [] } = description;
  const more = (lock.waiters ?? 0) - requests.length;
  return (
    <>
      <h2>
        Queue <small>{sentence(description.queueOrder)}</small>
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
          <p>{counted(more, "more request is", "more requests are")} waiting.</p>
          <Command line={command("waiters", lock.path)} />
        </div>
      )}
    </>
  );
}

/** Chain shows the wait tree that contains a lock. A tree that only repeats the queue is omitted unless always is set. */
function Chain({ api, path, always }: { api: Api; path: string; always: boolean }) {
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
      <Tree at={new Snapshot(graph, api)} lock={root} />
    </>
  );
}

/** Value is collapsed by default, because a Redis key's value is the secret used to release the lock. */
const Value = ({ value }: { value: v1.ValueJson }) => (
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

const Advice = ({ advice }: { advice: v1.AdviceJson[] }) => (
  <details class="card">
    <summary>Related CLI commands</summary>
    {advice.map((a) => (
      <div class="advice">
        <p>{sentence(a.effect)}</p>
        <Command line={a.command ?? ""} />
      </div>
    ))}
  </details>
);
