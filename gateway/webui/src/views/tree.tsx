// Renders a wait tree: a root blocker and all the requests that are waiting behind it.
import { count, counted, duration, modeOf } from "../format";
import { Age, Badge, Client, ClusterBadge, GrantBadges, Icon, JobLink, Path } from "../parts";
import { address } from "../route";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

/** The number of requests to show per lock. The lock's detail view lists more. */
const maxRequests = 4;

interface LockProps {
  at: Snapshot;
  lock: v1.BlockingLockJson;
}

function longestWait({ at, lock }: LockProps): number {
  return Math.max(0, ...[lock.waitingSinceNs, lock.attempts?.rejectedSinceNs].filter(Boolean).map((since) => at.age(since)));
}

export function Tree({ at, lock }: LockProps) {
  return (
    <article class="card tree" data-deadlock={lock.inDeadlock} data-stuck={lock.stuck}>
      <div class="root">
        <div>
          <p class="title">
            <Icon name="lock" />
            <Path path={lock.path} />
            {lock.inDeadlock && <Badge tone="bad">deadlock</Badge>}
            {lock.stuck && !lock.inDeadlock && <Badge tone="warn">stuck</Badge>}
          </p>
          <Holders at={at} lock={lock} />
        </div>
        <ClusterBadge at={at} />
        <p class="weight">
          <b>{lock.waiters ? `${count(lock.waiters)} ${lock.longWaitExpected ? "waiting" : "blocked"}` : "clients retrying"}</b> longest
          wait {duration(longestWait({ at, lock }))}
        </p>
      </div>
      {!lock.longWaitExpected && <Requests at={at} lock={lock} />}
    </article>
  );
}

const Holders = ({ at, lock }: LockProps) => (
  <>
    {lock.holders?.map((grant) => (
      <p key={grant.token}>
        held {grant.mode !== "MODE_EXCLUSIVE" && `(${modeOf(grant)}) `}by <Client at={at} session={grant.session} /> for{" "}
        <Age at={at} since={grant.grantedAtNs} /> <GrantBadges at={at} grant={grant} /> <JobLink link={grant.link} />
      </p>
    ))}
    {lock.omittedHolders && <p>and {count(lock.omittedHolders)} more</p>}
    {lock.lockDelay && <p>in lock delay for another {duration(at.until(lock.lockDelay.expiresAtNs))} after losing its holder</p>}
  </>
);

function Requests({ at, lock }: LockProps) {
  const { requests = [], omittedRequests: moreRequests = 0, attempts } = lock;
  const more = moreRequests + Math.max(0, requests.length - maxRequests);
  return (
    <ul>
      {requests.slice(0, maxRequests).map(({ waiter = {}, heldLocks: holds, omittedLocks: moreHolds }) => (
        <li key={waiter.waiter}>
          <p>
            <Icon name="wait" /> <Client at={at} session={waiter.session} /> has been waiting <Age at={at} since={waiter.queuedAtNs} />
            {waiter.path !== lock.path && (
              <>
                {" "}
                for <Path path={waiter.path} />
              </>
            )}
            {(waiter.mode !== "MODE_EXCLUSIVE" || lock.holders?.some((grant) => grant.mode !== waiter.mode)) && ` (${modeOf(waiter)})`}
            {holds && ", blocking"}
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
            <Icon name="wait" /> polling clients have been retrying for <Age at={at} since={attempts.rejectedSinceNs} />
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
      {lock.alreadyListed && (lock.inDeadlock ? <Badge tone="bad">completes the cycle</Badge> : <Badge>see above</Badge>)}
    </p>
    {!lock.alreadyListed && <Requests at={at} lock={lock} />}
  </li>
);
