// These tables explain why some history events are not LockEngine or SessionView steps. Unlisted
// events are errors, so new event types cannot be ignored by accident. tla_test.go checks that the
// tables are complete.

// How each event type is used.
const clients = 'the oracles linearizability, reference-model and exclusion judge the requests, answers and validity of clients';
const nodes = 'the later log shows the effect of what happens to nodes';
export const lines = {
  header: 'clock rates are read from it', entry: 'nearly all steps come from the log',
  'heartbeat-ack': 'an acknowledged heartbeat is a step of SessionView', fault: 'its kind is counted',
  call: clients, return: clients, request: clients, response: clients, session: clients, watch: clients,
  'validity-check': clients, 'resource-write': clients,
  applied: nodes, role: nodes, process: nodes, phase: nodes, impairment: nodes, members: nodes, 'leader-transfer': nodes,
  'disk-swap': 'the single-history oracle checks who may take part with which disk',
  participation: 'the single-history oracle checks who may take part with which disk',
  'data-loss': 'only federations have it, and their runs are not traced',
  epoch: 'the traces end there: the specifications describe one epoch',
  'clock-jump': 'the retention oracle checks how clients react to a wall clock that was set',
};

// Changes that are not steps of LockEngine, with the reason.
export const elsewhere = {
  'leadership-began': 'SessionView has it',
  'session-opened': 'SessionView has it',
  'session-jeopardy': 'SessionView has it',
  'session-alive': 'SessionView has it',
  'value-cleared': 'the value went with a grant, or its lock is left out',
  'acl-set': 'the permissions oracle checks who may do what',
  'routes-set': 'the path-ownership oracle checks which cluster serves a path',
};

const locks = 'LockEngine has it';
const told = 'the command that caused it is the step';

// Changes that concern a session but are not steps of SessionView, with the reason.
export const besideSessions = {
  'session-opened': 'its trace begins there',
  'session-jeopardy': told, 'session-alive': told, 'session-expired': told,
  'session-deleted': 'the session has ended before',
  queued: locks, granted: locks, reentered: locks, 'reentry-released': locks, 'grant-ended': locks, 'wait-ended': locks,
  'delay-started': locks, 'delay-ended': locks, converted: locks, extended: locks, orphaned: locks, 'rules-set': locks,
  revoking: 'Revocation has it',
  'value-set': 'a value goes with a lock', 'value-cleared': 'a value goes with a lock',
  'acl-set': 'the permissions oracle checks who may do what',
  'routes-set': 'the path-ownership oracle checks which cluster serves a path',
};

// A rejection because of other holders or waiters is a step of LockEngine.
export const blockers = new Set(['held', 'upgrade-conflict']);

// Other rejections have no effect and are covered by other specifications.
const retries = 'ExactlyOnce has it';
const sessions = 'the session has ended, or belongs to another process';
const deadlocks = 'MultiLock has it';
const senseless = 'the request is invalid';
const rules = 'it contradicts the policy of its namespace, which LockEngine does not know';
const permissions = 'the permissions oracle checks who may do what';
const leases = 'Lease has it';
const routes = 'Move has it';
const runs = 'the reference-model and run-once oracles check run records';
export const rejections = {
  'session-unknown': sessions, 'session-expired': sessions, 'wrong-credential': sessions,
  'sequence-acknowledged': retries, 'sequence-too-high': retries, 'sequence-reused': retries, cancelled: retries,
  deadlock: deadlocks, 'wait-die': deadlocks, 'lock-order': deadlocks,
  'not-holder': senseless, 'conversion-required': senseless, 'already-waiting': senseless, invalid: senseless,
  'version-mismatch': senseless, 'not-exclusive': senseless, 'no-grant': senseless, 'stale-term': 'SessionView has it',
  revoked: 'Revocation has it', 'resource-exhausted': 'limits are not modelled',
  'permits-mismatch': rules, 'namespace-in-use': rules, 'namespace-only-rule': rules,
  forbidden: permissions, lockout: permissions, quota: permissions,
  'lease-unknown': leases, 'lease-ended': leases, 'timed-out': leases, 'secret-reused': leases,
  adopted: 'adoption is not modeled',
  moved: routes, moving: routes, 'cross-shard': routes, 'spread-root': routes, 'route-conflict': routes,
  'already-run': runs, 'run-too-old': runs, 'run-active': runs, 'run-unknown': runs,
};

// Request fields that LockEngine can ignore.
const aside = new Set([
  'kind', 'session', 'sequence', 'acked_through', 'events_seen_through', 'owner_age', 'priority',
  'secret_hash', 'principal', 'label', 'check_version', 'if_version',
  'data', // handled by the value-set change that follows
]);

// Request fields that LockEngine models. Any other field causes the namespace to be skipped until
// it is empty, or permanently after a rule change or a value that outlives its grant.
const known = new Set(['owner', 'path', 'mode', 'wait_ns', 'hold_ns', 'lock_delay_ns', 'persistent', 'token']);
export const beyond = {
  permits: 'counting locks are not modelled',
  additional_locks: 'several locks at once are MultiLock\'s',
  'rules-set': 'a behaviour of LockEngine has one policy, and no scheme against deadlocks',
  'value-set': 'a lock with a lasting value never forgets its last tokens, and LockEngine knows no values',
  'moves-per-entry': 'a step of LockEngine serves all waiters, and entries with a small portion leave some to the next',
};

// Maps the reason that a grant ended to an action.
export const ends = {
  released: 'Release', abandoned: 'Release', 'hold-expired': 'HoldEnds',
  'session-expired': 'FreeGrant', 'session-ended': 'FreeGrant',
  revoked: 'Revoke', broken: 'Revoke', wounded: 'Revoke',
};

// Maps the reason that a wait ended to an action. "grant-gone" is omitted because a pending
// conversion ends in the same step as its grant.
export const waitEnds = {
  'wait-timed-out': 'WaitTimesOut', cancelled: 'Cancel', abandoned: 'Cancel',
  'session-expired': 'FreeWaiter', 'session-ended': 'FreeWaiter',
  revoked: 'LoseWait', deadlock: 'LoseWait', wounded: 'LoseWait', forbidden: 'LoseWait', moved: 'LoseWait',
};

// unknownIn returns the reason why a request is not modeled, or null.
export function unknownIn(command) {
  const name = Object.keys(command).find((k) => !aside.has(k) && !known.has(k));
  return name ? beyond[name] ?? `what ${name} means is not modelled` : null;
}

// Unplayable is thrown if a history cannot be replayed.
export class Unplayable extends Error {}

// of returns the value of a key in one of the tables, and throws if the key is missing.
export function of(table, key, what) {
  if (!Object.hasOwn(table, key)) {
    throw new Unplayable(`${what} ${key} is not known to the specification: add it to tla/projection.mjs, with its action or the reason why it has none`);
  }
  return table[key];
}
