// Renders a wait tree: a root blocker and all the requests that are waiting behind it.
import { Age, Badge, ClientLink, ClusterBadge, GrantBadges, Icon, JobLink, LockLink } from "../components";
import { formatCount, formatDuration, formatMode, pluralize } from "../format";
import { viewUrl } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

/** The number of requests to show per lock. The lock's detail view lists more. */
const maxRequests = 4;

interface LockProps {
  snapshot: Snapshot;
  lock: v1.BlockingLockJson;
}

function longestWait({ snapshot, lock }: LockProps): number {
  return Math.max(0, ...[lock.waitingSinceNs, lock.attempts?.rejectedSinceNs].filter(Boolean).map((since) => snapshot.age(since)));
}

export function WaitTree({ snapshot, lock }: LockProps) {
  return (
    <article class="card tree" data-deadlock={lock.inDeadlock} data-stuck={lock.stuck}>
      <div class="root">
        <div>
          <p class="title">
            <Icon name="lock" />
            <LockLink path={lock.path} />
            {lock.inDeadlock && <Badge tone="bad">deadlock</Badge>}
            {lock.stuck && !lock.inDeadlock && <Badge tone="warn">stuck</Badge>}
          </p>
          <Holders snapshot={snapshot} lock={lock} />
        </div>
        <ClusterBadge snapshot={snapshot} />
        <p class="weight">
          <b>{lock.waiters ? `${formatCount(lock.waiters)} ${lock.longWaitExpected ? "waiting" : "blocked"}` : "clients retrying"}</b>{" "}
          longest wait {formatDuration(longestWait({ snapshot, lock }))}
        </p>
      </div>
      {!lock.longWaitExpected && <Requests snapshot={snapshot} lock={lock} />}
    </article>
  );
}

const Holders = ({ snapshot, lock }: LockProps) => (
  <>
    {lock.holders?.map((grant) => (
      <p key={grant.token}>
        held {grant.mode !== "MODE_EXCLUSIVE" && `(${formatMode(grant)}) `}by <ClientLink snapshot={snapshot} session={grant.session} /> for{" "}
        <Age snapshot={snapshot} since={grant.grantedAtNs} /> <GrantBadges snapshot={snapshot} grant={grant} />{" "}
        <JobLink link={grant.link} />
      </p>
    ))}
    {lock.omittedHolders && <p>and {formatCount(lock.omittedHolders)} more</p>}
    {lock.lockDelay && (
      <p>in lock delay for another {formatDuration(snapshot.timeUntil(lock.lockDelay.expiresAtNs))} after losing its holder</p>
    )}
  </>
);

function Requests({ snapshot, lock }: LockProps) {
  const { requests = [], omittedRequests: moreRequests = 0, attempts } = lock;
  const more = moreRequests + Math.max(0, requests.length - maxRequests);
  return (
    <ul>
      {requests.slice(0, maxRequests).map(({ waiter = {}, heldLocks: holds, omittedLocks: moreHolds }) => (
        <li key={waiter.waiter}>
          <p>
            <Icon name="wait" /> <ClientLink snapshot={snapshot} session={waiter.session} /> has been waiting{" "}
            <Age snapshot={snapshot} since={waiter.queuedAtNs} />
            {waiter.path !== lock.path && (
              <>
                {" "}
                for <LockLink path={waiter.path} />
              </>
            )}
            {(waiter.mode !== "MODE_EXCLUSIVE" || lock.holders?.some((grant) => grant.mode !== waiter.mode)) && ` (${formatMode(waiter)})`}
            {(holds || moreHolds) && ", blocking"}
          </p>
          {(holds || moreHolds) && (
            <ul>
              {holds?.map((held) => (
                <HeldLock key={held.path} snapshot={snapshot} lock={held} waitingSession={waiter.session} />
              ))}
              {moreHolds && <li>{pluralize(moreHolds, "more lock")}</li>}
            </ul>
          )}
        </li>
      ))}
      {more > 0 && (
        <li>
          <p>{lock.path ? <a href={viewUrl("lock", { path: lock.path })}>{formatCount(more)} more</a> : `${formatCount(more)} more`}</p>
        </li>
      )}
      {attempts?.rejectedSinceNs && (
        <li>
          <p>
            <Icon name="wait" /> polling clients have been retrying for <Age snapshot={snapshot} since={attempts.rejectedSinceNs} />
          </p>
        </li>
      )}
    </ul>
  );
}

const HeldLock = ({ snapshot, lock, waitingSession }: LockProps & { waitingSession?: string }) => (
  <li>
    <p>
      <Icon name="lock" /> <LockLink path={lock.path} />
      {lock.holders && lock.holders[0].session !== waitingSession && (
        <>
          , held by its parent <ClientLink snapshot={snapshot} session={lock.holders[0].session} />
        </>
      )}{" "}
      <JobLink link={lock.holders?.[0].link} />{" "}
      {lock.alreadyListed && (lock.inDeadlock ? <Badge tone="bad">completes the cycle</Badge> : <Badge>see above</Badge>)}
    </p>
    {!lock.alreadyListed && <Requests snapshot={snapshot} lock={lock} />}
  </li>
);
