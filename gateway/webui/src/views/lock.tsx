// One lock. The node writes the sentences, which are those of `lockstep explain`.
import { useState } from "preact/hooks";
import { useApi } from "../api";
import type { ViewProps } from "../app";
import { EachCluster, useMembers } from "../federation";
import { command, counted, fromBase64, modeOf, second, sentence } from "../format";
import { Age, Client, Command, GrantBadges, Heading, JobLink, Loaded, Notice, Path } from "../parts";
import { usePoll } from "../poll";
import { address } from "../route";
import { Snapshot } from "../snapshot";
import type * as v1 from "../v1";
import { Confirmation, type Revocation } from "./revoke";
import { Tree, useWaitGraph } from "./stuck";
import { Timeline } from "./timeline";

export const Lock = ({ query: { path = "" } }: ViewProps) => (
  <>
    <Heading title={path} line={command("explain", path)} />
    <EachCluster>
      <Explanation path={path} />
    </EachCluster>
  </>
);

function Explanation({ path }: { path: string }) {
  const api = useApi();
  const federated = useMembers().length > 1;
  const [revocation, setRevocation] = useState<Revocation>();
  const [outcome, setOutcome] = useState("");
  const load = async () => (await api.read("LockService/Explain", { path, describe: true, limit: 20 })).explanation;
  const explained = usePoll(load, second, outcome);
  const waitsFor = explained.data?.description?.holders?.find((holder) => holder.waitsFor)?.waitsFor;
  function close(result: string): void {
    setRevocation(undefined);
    setOutcome(result);
  }
  return (
    <>
      {outcome && <Notice tone="good">{outcome}</Notice>}
      <Loaded from={explained}>
        {(x, at) => (
          <>
            <p class="summary">{x.description?.summary}</p>
            {x.description?.holders && <h2>Held by</h2>}
            {x.description?.holders?.map((holder) => (
              <Holder
                key={holder.grant?.token}
                at={at}
                of={x}
                holder={holder}
                onRevoke={x.info?.linearizable && !explained.failure ? setRevocation : undefined}
              />
            ))}
            <MoreHolders of={x} />
            {x.waiters && <Queue of={x} />}
            {(x.waiters || waitsFor) && <Chain key={waitsFor} path={waitsFor ?? path} always={Boolean(waitsFor)} />}
            <Timeline at={at} path={path} lock={x.lock ?? {}} />
            {federated && (
              <p class="muted">
                If the lock has moved, <code>lockstep history</code> also has its holders in other clusters.
              </p>
            )}
            {x.lock?.value && <Value value={x.lock.value} />}
            {x.description?.advice && <Advice advice={x.description.advice} />}
            <p class="pager">
              <a href={address("graph", { prefix: waitsFor ?? path })}>Who waits for whom</a>
              <a href={address("events", { prefix: path })}>Live events</a>
            </p>
          </>
        )}
      </Loaded>
      {revocation && <Confirmation {...revocation} onClose={close} />}
    </>
  );
}

interface HolderProps {
  at: Snapshot;
  of: v1.ExplanationJson;
  holder: v1.Description_HolderJson;
  /** Absent while the view is stale. */
  onRevoke?: (revocation: Revocation) => void;
}

function Holder({ at, of, holder, onRevoke }: HolderProps) {
  const { grant = {}, waitsFor } = holder;
  const session = at.session(grant.session);
  const choose = (now: boolean) => () => onRevoke?.({ holder, name: at.name(grant.session), now });
  const facts = {
    Lock: grant.path !== of.lock?.path && <Path path={grant.path} />,
    For: <Age at={at} since={grant.sinceNs} />,
    Mode: modeOf(grant),
    Token: grant.token,
    [session?.lease ? "Lease" : "Session"]: grant.session,
    Principal: session?.principal,
    Address: session?.address,
    Link: grant.link && <JobLink link={grant.link} />,
    Trace: grant.traceId && <code>{grant.traceId}</code>,
    "Itself waits for": waitsFor && <Path path={waitsFor} />,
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
              <button class="primary" disabled={!onRevoke} onClick={choose(false)}>
                Ask for it back…
              </button>
            )}
            {holder.ifForced && (
              <button class="danger" disabled={!onRevoke} onClick={choose(true)}>
                Take it away…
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
        {holder.outlook} {!holder.mayRevoke && "Freeing it needs the permission “force”, which you do not have."}
      </p>
    </article>
  );
}

function MoreHolders({ of: { description, lock = {} } }: { of: v1.ExplanationJson }) {
  const more = (lock.holders?.length ?? 0) + (lock.moreHolders ?? 0) - (description?.holders?.length ?? 0);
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
        Queue <small>{sentence(description.order)}</small>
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
            {request.reasons?.[maxReasons] && <p class="muted">and for further reasons</p>}
          </li>
        ))}
      </ol>
      {more > 0 && (
        <div class="heading">
          <p>{counted(more, "more request waits", "more requests wait")} behind these.</p>
          <Command line={command("waiters", lock.path)} />
        </div>
      )}
    </>
  );
}

/** Chain shows the tree of waits to which a lock belongs. Unless always is set, it omits a tree that is only a queue. */
function Chain({ path, always }: { path: string; always: boolean }) {
  const graph = useWaitGraph(path, 1).data ?? {};
  const { cluster } = useApi();
  const root = graph.roots?.[0];
  if (!root?.requests?.some((request) => always || request.holds)) {
    return null;
  }
  return (
    <>
      <h2>
        Chain of waits <small>{root.deadlock ? "It is a cycle." : "The cause is at the top."}</small>
      </h2>
      <Tree at={new Snapshot(graph, cluster)} lock={root} open />
    </>
  );
}

/** Value is folded at first: that of a Redis key lets whoever sees it release the lock. */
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
    <summary>What you can do in a terminal</summary>
    {advice.map((a) => (
      <div class="advice">
        <p>{sentence(a.effect)}</p>
        <Command line={a.command ?? ""} />
      </div>
    ))}
  </details>
);
