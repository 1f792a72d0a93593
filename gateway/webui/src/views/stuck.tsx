// The first screen: each first blocker, with all that waits below it.
import { useApi } from "../api";
import type { ViewProps } from "../app";
import { EachCluster, useMember, useMembers } from "../federation";
import { command, count, counted, duration, modeOf, second } from "../format";
import { Age, Badge, Client, Empty, GrantBadges, Heading, Icon, JobLink, Loaded, Path, PrefixFilter, prefixOf } from "../parts";
import { usePoll } from "../poll";
import { address } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

/** Shorter waits are the ordinary use of a lock. */
const longWait = 10 * second;
/** How many requests of one lock a tree shows. The lock's own view has the rest. */
const maxRequests = 4;

interface LockProps {
  at: Snapshot;
  lock: v1.BlockingLockJson;
}

export function useWaitGraph(prefix: string, limit: number) {
  const api = useApi();
  return usePoll(async () => (await api.read("LockService/GetWaitGraph", { prefix, limit })).waitGraph, 2 * second, prefix);
}

function longestWait({ at, lock }: LockProps): number {
  return Math.max(0, ...[lock.waitingSinceNs, lock.attempts?.rejectedSinceNs].filter(Boolean).map((since) => at.age(since)));
}

export function Stuck({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  const alone = useMembers().length === 1;
  return (
    <>
      <Heading title="What is stuck" line={command("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        {alone && <Totals />}
      </div>
      <EachCluster>
        {!alone && <Totals />}
        <Trees prefix={prefix} />
      </EachCluster>
    </>
  );
}

/** useCounts returns the status of the leader, or else of the node that answers. */
function useCounts(): v1.StatusJson | undefined {
  const { data } = useMember().status;
  return data?.nodes?.find((n) => n.member?.node === (data.leader ?? data.node))?.status;
}

function Trees({ prefix }: { prefix: string }) {
  const graph = useWaitGraph(prefix, 30);
  const status = useCounts();
  return (
    <Loaded from={graph}>
      {({ roots = [], totalRoots = 0 }, at) => {
        const stuck = roots.filter((lock) => lock.deadlock || longestWait({ at, lock }) >= longWait);
        const brief = roots.filter((lock) => !stuck.includes(lock));
        const tree = (lock: v1.BlockingLockJson) => (
          <Tree key={lock.path} at={at} lock={lock} open={stuck.includes(lock) || !stuck.length} />
        );
        return (
          <>
            {!roots.length && <NobodyWaits prefix={prefix} unused={Boolean(status && !status.countsHidden && !status.locks)} />}
            {stuck.map(tree)}
            {brief.length > 0 && <h2>Waits of less than {duration(longWait)}</h2>}
            {brief.map(tree)}
            {totalRoots > roots.length && (
              <p>
                <a href={address("locks")}>{counted(totalRoots - roots.length, "more lock")} with less waiting</a>
              </p>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

function Totals() {
  const status = useCounts();
  if (!status) {
    return null;
  }
  if (status.countsHidden) {
    return <p class="totals">You see only the locks that you may read.</p>;
  }
  return (
    <p class="totals">
      <a href={address("locks")}>
        <b>{count(status.locks)}</b> locks in use
      </a>
      <a href={address("graph")}>
        <b>{count(status.waiters)}</b> waiting
      </a>
      <a href={address("sessions")}>
        <b>{count(Number(status.sessions ?? 0) + Number(status.leases ?? 0))}</b> sessions and leases
      </a>
    </p>
  );
}

export const nobodyWaits = (prefix: string) => `Nobody is waiting${prefix === "/" ? "" : ` for ${prefix} or ${prefix}/…`}`;

const NobodyWaits = ({ prefix, unused }: { prefix: string; unused: boolean }) => (
  <Empty title={nobodyWaits(prefix)}>
    {unused ? (
      <>
        No lock is in use. To have something to look at, run <code>lockstep demo</code>.
      </>
    ) : (
      "A lock appears here when it holds somebody up."
    )}
  </Empty>
);

export function Tree({ at, lock, open }: LockProps & { open: boolean }) {
  const longest = longestWait({ at, lock });
  return (
    <article class="card tree" data-deadlock={lock.deadlock} data-long={longest >= longWait}>
      <div class="root">
        <div>
          <p class="title">
            <Icon name="lock" />
            <Path path={lock.path} />
            {lock.deadlock && <Badge tone="bad">deadlock</Badge>}
          </p>
          <Holders at={at} lock={lock} />
        </div>
        <p class="weight">
          <b>{lock.waiters ? `${count(lock.waiters)} blocked` : "callers rejected"}</b> {(lock.waiters ?? 0) > 1 && "the first "}for{" "}
          {duration(longest)}
        </p>
      </div>
      {open && <Requests at={at} lock={lock} />}
    </article>
  );
}

const Holders = ({ at, lock }: LockProps) => (
  <>
    {lock.holders?.map((grant) => (
      <p key={grant.token}>
        held {grant.mode !== "MODE_EXCLUSIVE" && `(${modeOf(grant)}) `}by <Client at={at} session={grant.session} /> for{" "}
        <Age at={at} since={grant.sinceNs} /> <GrantBadges at={at} grant={grant} /> <JobLink link={grant.link} />
      </p>
    ))}
    {lock.moreHolders && <p>and by {count(lock.moreHolders)} more</p>}
    {lock.lockDelay && <p>closed for another {duration(at.until(lock.lockDelay.untilNs))}, because its holder was lost</p>}
  </>
);

function Requests({ at, lock }: LockProps) {
  const { requests = [], moreRequests = 0, attempts } = lock;
  const more = moreRequests + Math.max(0, requests.length - maxRequests);
  return (
    <ul>
      {requests.slice(0, maxRequests).map(({ waiter = {}, holds, moreHolds }) => (
        <li key={waiter.waiter}>
          <p>
            <Icon name="wait" /> <Client at={at} session={waiter.session} /> has waited <Age at={at} since={waiter.sinceNs} />
            {waiter.path !== lock.path && (
              <>
                {" "}
                for <Path path={waiter.path} />
              </>
            )}
            {(waiter.mode !== "MODE_EXCLUSIVE" || lock.holders?.some((grant) => grant.mode !== waiter.mode)) && ` (${modeOf(waiter)})`}
            {holds && ", which ties up"}
          </p>
          {holds && (
            <ul>
              {holds.map((held) => (
                <Held key={held.path} at={at} lock={held} waiting={waiter.session} />
              ))}
              {moreHolds && <li>{counted(moreHolds, "more lock")}</li>}
            </ul>
          )}
        </li>
      ))}
      {more > 0 && (
        <li>
          <p>{lock.path ? <a href={address("lock", { path: lock.path })}>{count(more)} more</a> : `${count(more)} more`}</p>
        </li>
      )}
      {attempts?.rejectedSinceNs && (
        <li>
          <p>
            <Icon name="wait" /> callers that do not queue have been rejected for <Age at={at} since={attempts.rejectedSinceNs} />
          </p>
        </li>
      )}
    </ul>
  );
}

const Held = ({ at, lock, waiting }: LockProps & { waiting?: string }) => (
  <li>
    <p>
      <Icon name="lock" /> <Path path={lock.path} />
      {lock.holders && lock.holders[0].session !== waiting && (
        <>
          , held by its parent <Client at={at} session={lock.holders[0].session} />
        </>
      )}{" "}
      <JobLink link={lock.holders?.[0].link} />{" "}
      {lock.repeated && (lock.deadlock ? <Badge tone="bad">closes the cycle</Badge> : <Badge>see above</Badge>)}
    </p>
    {!lock.repeated && <Requests at={at} lock={lock} />}
  </li>
);
