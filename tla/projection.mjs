// These tables explain why some history events are not LockEngine or SessionView steps. Unlisted
// events are errors, so new event types cannot be ignored by accident. tla_test.go checks that the
// tables are complete.

// How each event type is used.
const checkedByClientOracles = 'the oracles linearizability, reference-model and exclusion judge the requests, answers and validity of clients';
const visibleInLog = 'the later log shows the effect of what happens to nodes';
export const eventHandling = {
  header: 'clock rates are read from it', entry: 'nearly all steps come from the log',
  'heartbeat-ack': 'an acknowledged heartbeat is a step of SessionView', fault: 'its kind is counted',
  call: checkedByClientOracles, return: checkedByClientOracles, request: checkedByClientOracles, response: checkedByClientOracles,
  session: checkedByClientOracles, watch: checkedByClientOracles,
  'validity-check': checkedByClientOracles, 'resource-write': checkedByClientOracles,
  applied: visibleInLog, role: visibleInLog, process: visibleInLog, phase: visibleInLog, impairment: visibleInLog, members: visibleInLog,
  'leader-transfer': visibleInLog,
  'disk-swap': 'the single-history oracle checks who may take part with which disk',
  participation: 'the single-history oracle checks who may take part with which disk',
  'data-loss': 'only federations have it, and their runs are not traced',
  epoch: 'the traces end there: the specifications describe one epoch',
  'clock-jump': 'the retention oracle checks how clients react to a wall clock that was set',
};

// Changes that are not steps of LockEngine, with the reason.
export const nonLockChanges = {
  'leadership-began': 'SessionView has it',
  'session-opened': 'SessionView has it',
  'session-jeopardy': 'SessionView has it',
  'session-alive': 'SessionView has it',
  'value-cleared': 'the value went with a grant, or its lock is left out',
  'acl-set': 'the permissions oracle checks who may do what',
  'routes-set': 'the path-ownership oracle checks which cluster serves a path',
};

const coveredByLockEngine = 'LockEngine has it';
const coveredByCommand = 'the command that caused it is the step';

// Changes that concern a session but are not steps of SessionView, with the reason.
export const nonSessionChanges = {
  'session-opened': 'its trace begins there',
  'session-jeopardy': coveredByCommand, 'session-alive': coveredByCommand, 'session-expired': coveredByCommand,
  'session-deleted': 'the session has ended before',
  queued: coveredByLockEngine, granted: coveredByLockEngine, reentered: coveredByLockEngine, 'reentry-released': coveredByLockEngine,
  'grant-ended': coveredByLockEngine, 'wait-ended': coveredByLockEngine,
  'delay-started': coveredByLockEngine, 'delay-ended': coveredByLockEngine, converted: coveredByLockEngine, extended: coveredByLockEngine,
  orphaned: coveredByLockEngine, 'rules-set': coveredByLockEngine,
  revoking: 'Revocation has it',
  'value-set': 'a value goes with a lock', 'value-cleared': 'a value goes with a lock',
  'acl-set': 'the permissions oracle checks who may do what',
  'routes-set': 'the path-ownership oracle checks which cluster serves a path',
};

// A rejection because of other holders or waiters is a step of LockEngine.
export const contentionReasons = new Set(['held', 'upgrade-conflict']);

// A rejection because another caller has adopted the lease is a step of LockTrace.
export const adoptionReasons = new Set(['adopted']);

// Other rejections have no effect and are covered by other specifications.
const coveredByExactlyOnce = 'ExactlyOnce has it';
const sessionUnusable = 'the session has ended, or belongs to another process';
const coveredByMultiLock = 'MultiLock has it';
const invalidRequest = 'the request is invalid';
const violatesPolicy = 'it contradicts the policy of its namespace, which LockEngine does not know';
const checkedByPermissionsOracle = 'the permissions oracle checks who may do what';
const coveredByLease = 'Lease has it';
const coveredByMove = 'Move has it';
const checkedByRunOracles = 'the reference-model and run-once oracles check run records';
export const ignoredRejections = {
  'session-unknown': sessionUnusable, 'session-expired': sessionUnusable, 'wrong-credential': sessionUnusable,
  'sequence-acknowledged': coveredByExactlyOnce, 'sequence-too-high': coveredByExactlyOnce, 'sequence-reused': coveredByExactlyOnce,
  cancelled: coveredByExactlyOnce,
  deadlock: coveredByMultiLock, 'wait-die': coveredByMultiLock, 'lock-order': coveredByMultiLock,
  'not-holder': invalidRequest, 'conversion-required': invalidRequest, 'already-waiting': invalidRequest, invalid: invalidRequest,
  'version-mismatch': invalidRequest, 'not-exclusive': invalidRequest, 'no-grant': invalidRequest, 'stale-term': 'SessionView has it',
  revoked: 'Revocation has it', 'resource-exhausted': 'limits are not modelled',
  'permits-mismatch': violatesPolicy, 'namespace-in-use': violatesPolicy, 'namespace-only-rule': violatesPolicy,
  forbidden: checkedByPermissionsOracle, lockout: checkedByPermissionsOracle, quota: checkedByPermissionsOracle,
  'lease-unknown': coveredByLease, 'lease-ended': coveredByLease, 'timed-out': coveredByLease, 'secret-reused': coveredByLease,
  moved: coveredByMove, moving: coveredByMove, 'cross-shard': coveredByMove, 'spread-root': coveredByMove, 'route-conflict': coveredByMove,
  'already-run': checkedByRunOracles, 'run-too-old': checkedByRunOracles, 'run-active': checkedByRunOracles,
  'run-unknown': checkedByRunOracles,
};

// Request fields that LockEngine can ignore.
const ignoredFields = new Set([
  'kind', 'session', 'sequence', 'acked_through', 'events_seen_through', 'owner_age', 'priority',
  'secret_hash', 'principal', 'label', 'check_version', 'if_version',
  'data', // handled by the value-set change that follows
]);

// Request fields that LockEngine models. Any other field causes the namespace to be skipped until
// it is empty, or permanently after a rule change or a value that outlives its grant.
const modeledFields = new Set(['owner', 'path', 'mode', 'wait_ns', 'hold_ns', 'lock_delay_ns', 'persistent', 'token']);
export const unmodeledFeatures = {
  permits: 'counting locks are not modelled',
  additional_locks: 'several locks at once are MultiLock\'s',
  'rules-set': 'a behaviour of LockEngine has one policy, and no scheme against deadlocks',
  'value-set': 'a lock with a lasting value never forgets its last tokens, and LockEngine knows no values',
  'moves-per-entry': 'a step of LockEngine serves all waiters, and entries with a small portion leave some to the next',
};

// Maps the reason that a grant ended to an action.
export const grantEndActions = {
  released: 'Release', abandoned: 'Release', 'hold-expired': 'ExpireHold',
  'session-expired': 'CleanUpGrant', 'session-ended': 'CleanUpGrant',
  revoked: 'Revoke', broken: 'Revoke', wounded: 'Revoke',
};

// Maps the reason that a wait ended to an action. "grant-gone" is omitted because a pending
// conversion ends in the same step as its grant.
export const waitEndActions = {
  'wait-timed-out': 'WaitTimesOut', cancelled: 'Cancel', abandoned: 'Cancel',
  'session-expired': 'CleanUpWaiter', 'session-ended': 'CleanUpWaiter',
  revoked: 'AbortWait', deadlock: 'AbortWait', wounded: 'AbortWait', forbidden: 'AbortWait', moved: 'AbortWait',
};

// unmodeledReason returns the reason why a request is not modeled, or null.
export function unmodeledReason(command) {
  const name = Object.keys(command).find((k) => !ignoredFields.has(k) && !modeledFields.has(k));
  return name ? unmodeledFeatures[name] ?? `what ${name} means is not modelled` : null;
}

export class ReplayError extends Error {}

// mustLookUp returns the value of a key in one of the tables, and throws if the key is missing.
export function mustLookUp(table, key, what) {
  if (!Object.hasOwn(table, key)) {
    throw new ReplayError(`${what} ${key} is not known to the specification: add it to tla/projection.mjs, with its action or the reason why it has none`);
  }
  return table[key];
}
