// Extracts one trace per namespace from the commands and changes in a recorded run, without using
// engine code.

import { SkippedNamespaces } from './gaps.mjs';
import { LeaseTracker, claimTimeout } from './leasetrace.mjs';
import { unmodeledFeatures, nonLockChanges, grantEndActions, contentionReasons, mustLookUp, ignoredRejections, unmodeledReason,
  waitEndActions } from './projection.mjs';

export const name = 'LockTrace';
export const base = 'LockEngine';
// own lists the steps that LockTrace adds to LockEngine.
export const own = [
  'LeaseWaits', 'LeaseClaimed', 'LeaseExtended', 'LeaseAdopted', 'LeaseRejectedAsAdopted', 'LeaseReleased', 'LeaseAbandoned', 'SetKeyExpiry',
];
export const invariants = [
  'HoldersCompatible', 'TokensStrictlyIncrease', 'FloorsCoverConflictingGrants', 'OneGrantPerOwner', 'NoOvertaking',
  'NoGrantableWaiter', 'ConversionsHaveGrants', 'RequestsHaveLiveSessions', 'NoGrantsToEndedSessions', 'NoEarlyExpiry',
  'LockDelaysAreStarted',
];

const modes = {
  'intent-shared': 'IS', 'intent-exclusive': 'IX', shared: 'S',
  'shared-intent-exclusive': 'SIX', exclusive: 'X',
  permit: 'permit', // not modeled: the namespace is skipped
};
const modeOf = (mode) => mustLookUp(modes, mode, 'the mode');

// LockEngine represents a lock as the set of its own path and the paths of all its ancestors. A lock
// covers its descendants as long as its namespace has the default rules. Therefore each namespace is
// one behavior.
const ancestorsOf = (path) => [...path.matchAll(/\//g)].map((m) => path.slice(0, m.index)).filter(Boolean);
const lockOf = (path) => new Set([...ancestorsOf(path), path]);
const namespaceOf = (path) => ancestorsOf(path)[0] ?? path;

const pathsOf = (c) => [c.path, ...(c.additional_locks ?? []).map((w) => w.path)];
const requesterOf = (c) => ({ session: c.session ?? 0, owner: c.owner ?? 0, lock: lockOf(c.path), mode: modeOf(c.mode) });
const lockOptionsOf = (c) => ({ hold: c.hold_ns ?? 0, lockDelay: c.lock_delay_ns ?? 0, persistent: c.persistent ?? false });

// grantOf returns the grant that a change describes.
const grantOf = (c) => ({ ...requesterOf(c), token: Number(c.token), floor: Number(c.floor ?? 0), expiresAt: c.expires_at_ns ?? 0,
  holdCount: c.hold_count });

const indexOf = (position) => Number(`${position}`.split('.')[0]);
const ordinalOf = (position) => Number(`${position}`.split('.')[1]);

// requestKey identifies a request. Retries have the same name.
const requestKey = (c) => `${c.session} ${c.sequence}`;

const rejectionOf = (about) => (about.kind === 'acquire' ? { about, action: 'AcquireRejected' }
  : { about, action: 'ConvertRejected', more: { token: Number(about.token) } });

// indexCommands indexes an entry's acquire, convert and extend commands. commandsByKey maps request names and
// response positions to commands. responseSteps lists steps that produce no change: contention rejections
// and lease responses. Waits are looked up by request, because a new wait can end itself or other
// waits before its response is recorded.
function indexCommands(entry, leases, now) {
  const commandsByKey = new Map();
  const responseSteps = [];
  (entry.commands ?? []).forEach((command, i) => {
    const result = entry.results[i];
    if (['acquire-lease', 'extend-lease', 'release-lease'].includes(command.kind)) {
      const step = leases.responseStep(command, result, now);
      if (step) responseSteps.push({ ...step, at: ordinalOf(result.position) });
    }
    if (command.kind === 'acquire-lease' && result.kind === 'rejected' && indexOf(result.position) === entry.index) {
      // Rejections omit the lease ID, so look for a wait that no earlier command accounts for.
      const wait = entry.changes?.find((c) => c.kind === 'queued' && !commandsByKey.has(requestKey(c)) && !leases.requestOf(c.session));
      if (wait && ordinalOf(wait.position) < ordinalOf(result.position)) commandsByKey.set(requestKey(wait), command);
    }
    if (['extend', 'extend-lease'].includes(command.kind) && !commandsByKey.has(`${result.position}`)) commandsByKey.set(`${result.position}`, command);
    if (command.kind !== 'acquire' && command.kind !== 'convert') return;
    commandsByKey.set(requestKey(command), command);
    // A no-op command's response has the position of the preceding change.
    if (command.additional_locks && result.kind === 'granted') for (const g of [result.grant, ...result.additional_grants]) commandsByKey.set(`${g.granted_position}`, command);
    else if (result.kind !== 'rejected') commandsByKey.set(`${result.position}`, commandsByKey.get(`${result.position}`) ?? command);
    else if (indexOf(result.position) < entry.index) return; // a retry returns the cached response
    else if (contentionReasons.has(result.reason)) responseSteps.push({ ...rejectionOf(command), at: ordinalOf(result.position) });
    else mustLookUp(ignoredRejections, result.reason, 'the rejection');
  });
  return { commandsByKey, responseSteps };
}

// findKeyChange returns the change-keys item with this action that caused c, or undefined.
function findKeyChange(entry, c, action) {
  return (entry.commands ?? []).flatMap((command, i) => {
    const { changed, position, keys } = entry.results[i];
    if (!changed || ordinalOf(position) < ordinalOf(c.position)) return [];
    return command.keys.filter((k, j) => k.action === action && keys[j].token === c.token);
  })[0];
}

// reverseForbiddenWaits reverses consecutive waits in a namespace that end due to lost permissions. LockEngine
// does not model permissions, so removing the first waiter would otherwise grant the second.
function reverseForbiddenWaits(changes) {
  const forbiddenNamespace = (c) => c?.kind === 'wait-ended' && c.reason === 'forbidden' && namespaceOf(c.path);
  const groups = [];
  changes.forEach((c, i) => (forbiddenNamespace(c) &&
    forbiddenNamespace(c) === forbiddenNamespace(changes[i - 1]) ? groups.at(-1).unshift(c) : groups.push([c])));
  return groups.flat();
}

// entrySteps converts an entry to LockEngine steps. Each step has a namespace, or null if it affects all
// namespaces. An item with "why" instead marks its namespace as skipped and adds it to skipped.
function entrySteps(entry, skipped, leases, now) {
  const list = [];
  const skipNamespace = (path, why, forever = true) => {
    const all = path === '/';
    skipped.skip(all ? path : namespaceOf(path), forever);
    list.push({ namespace: all ? null : namespaceOf(path), all, why });
  };
  for (const c of entry.commands ?? []) {
    const why = ['acquire', 'convert', 'acquire-lease'].includes(c.kind) ? unmodeledReason(c) : null;
    if (why) for (const path of pathsOf(c)) skipNamespace(path, why, false /* forever */);
  }
  const { commandsByKey, responseSteps } = indexCommands(entry, leases, now);
  const changes = reverseForbiddenWaits(entry.changes ?? []);
  const add = (c, action, more) => list.push({ namespace: namespaceOf(c.path), action, ...requesterOf(c), ...more });
  const addResponsesBefore = (limit) => {
    while (responseSteps.length > 0 && responseSteps[0].at < limit) {
      const { about, action, more } = responseSteps.shift();
      add(about, action, more);
    }
  };
  const commandFor = (c) => (c.kind === 'extended' || (c.kind === 'granted' && c.waiter) ? null : leases.requestOf(c.session))
    ?? commandsByKey.get(c.kind === 'queued' ? requestKey(c) : `${c.position}`) ?? (() => { throw new Error(`nobody asked for what changed at ${c.position}`); })();
  for (const c of changes) if (c.path) skipped.trackChange(c, pathsOf(c.kind === 'queued' ? commandFor(c) : c).map(namespaceOf));
  for (let n = 0; n < changes.length;) {
    const c = changes[n++];
    addResponsesBefore(ordinalOf(c.position));
    if (c.kind === 'rules-set' || (c.kind === 'value-set' && !c.value.grant_token)) skipNamespace(c.path, unmodeledFeatures[c.kind]);
    if (c.path && skipped.has(namespaceOf(c.path))) { // its tokens and versions still advance the common counter
      list.push({ granted: new Set([{ token: Number(c.value?.version ?? c.token ?? 0) }]) }, { namespace: namespaceOf(c.path) });
      continue;
    }
    // Grants immediately follow the change that enabled them.
    const more = () => {
      const shown = { granted: new Set(), lockDelays: new Set() };
      for (; n < changes.length; n++) {
        const next = changes[n];
        if (next.kind === 'delay-started') shown.lockDelays.add(next.expires_at_ns);
        else if (next.waiter && (next.kind === 'granted' || next.kind === 'converted')) shown.granted.add(grantOf(next));
        else if (next.kind !== 'value-cleared') break; // a value that ends with its grant
      }
      return shown;
    };
    const cause = c.kind === 'grant-ended' || c.kind === 'wait-ended' ? leases.causeStep(c, entry) : null;
    if (cause) add(c, cause.action, cause.more);
    switch (c.kind) {
      case 'granted':
        add(c, 'AcquireGranted', { options: lockOptionsOf(findKeyChange(entry, c, 'put') ?? commandFor(c)), granted: new Set([grantOf(c)]) });
        break;
      case 'queued': {
        const wait = commandFor(c).wait_ns ?? 0;
        if (c.token) add(c, 'ConvertQueued', { token: Number(c.token), wait, deadline: c.expires_at_ns ?? 0 });
        else add(c, 'AcquireQueued', { options: lockOptionsOf(commandFor(c)), wait, deadline: c.expires_at_ns ?? 0 });
        break;
      }
      case 'converted': {
        const { granted } = more();
        add(c, 'ConvertGranted', { token: Number(c.previous_token), granted: granted.add(grantOf(c)) });
        break;
      }
      case 'reentered':
        add(c, 'Reenter', { token: Number(c.token), holdCount: c.hold_count });
        break;
      case 'extended': {
        const key = findKeyChange(entry, c, 'set-expiry');
        if (key) add(c, 'SetKeyExpiry', { token: Number(c.token), expected: key.expected_expiry_ns ?? 0, hold: key.hold_ns ?? 0, expiresAt: c.expires_at_ns ?? 0 });
        else {
          const { isAdoption, hold } = leases.extensionOf(commandFor(c));
          add(c, isAdoption ? 'Adopt' : 'Extend', { token: Number(c.token), hold, expiresAt: c.expires_at_ns });
        }
        break;
      }
      case 'reentry-released':
        add(c, 'ReleaseReentry', { token: Number(c.token), holdCount: c.hold_count });
        break;
      case 'revoking':
        add(c, 'StartRevocation', { token: Number(c.token) });
        break;
      case 'orphaned':
        add(c, 'OrphanGrant', { token: Number(c.token) });
        break;
      case 'grant-ended':
        add(c, mustLookUp(grantEndActions, c.reason, 'the end'), { token: Number(c.token), force: c.reason === 'broken', ...more() });
        break;
      case 'wait-ended':
        if (c.reason !== 'grant-gone') add(c, mustLookUp(waitEndActions, c.reason, 'the end'), more());
        break;
      case 'delay-ended':
        list.push({ namespace: namespaceOf(c.path), action: 'EndLockDelay', token: Number(c.token), ...more() });
        break;
      case 'session-expired':
      case 'session-ended':
        list.push({ namespace: null, action: 'EndSession', session: c.session, state: c.kind.slice('session-'.length) });
        break;
      case 'session-deleted':
        list.push({ namespace: null, action: 'DeleteSession', session: c.session });
        break;
      case 'value-set': // the value is cleared with its grant, so only the counter is affected
        list.push({ granted: new Set([{ token: Number(c.value.version) }]) });
        break;
      default:
        mustLookUp(nonLockChanges, c.kind, 'the change');
    }
  }
  addResponsesBefore(Infinity);
  for (const step of list) step.namespace &&= skipped.traceOf(step.namespace);
  skipped.resume(entry.index);
  return list;
}

const tokenOf = (step) => Math.max(0, ...[...step.granted ?? []].map((g) => g.token));

// tracesOf returns one trace per namespace, including log time and token counter advances caused by
// other namespaces. left reports the number of skipped events and the reason.
export function tracesOf(lines) {
  const hasSmallWorkBudget = /^set moves-per-entry=/m.test(lines[0].plan ?? '');
  const skipped = new SkippedNamespaces();
  if (hasSmallWorkBudget) skipped.skip('/', true /* forever */);
  const leases = new LeaseTracker();
  let clock = 0; // log time is monotonic even if entry timestamps are not
  const flow = lines.filter((l) => l.kind === 'entry').flatMap((entry) => {
    clock = Math.max(clock, entry.time_ns);
    return entrySteps(entry, skipped, leases, clock).map((step) => ({ step, now: clock }));
  });
  if (hasSmallWorkBudget) flow.unshift({ step: { namespace: null, all: true, why: unmodeledFeatures['moves-per-entry'] }, now: 0 });
  const namespaces = new Map(); // affected sessions, by namespace
  for (const { step } of flow) {
    if (!step.namespace) continue;
    const sessions = namespaces.get(step.namespace) ?? new Set();
    namespaces.set(step.namespace, sessions);
    if (step.session) sessions.add(step.session);
  }
  return [...namespaces].map(([namespace, sessions]) => buildTrace(flow, namespace, sessions));
}

const affectsTrace = (step, namespace, sessions) => step.namespace === namespace || step.all || (step.namespace === null && sessions.has(step.session));

function buildTrace(flow, namespace, sessions) {
  const locks = new Map();
  const events = [];
  const left = { events: 0, why: null };
  let time = 0;
  let token = 0;   // the largest token in the trace
  let counter = 0; // the largest token in the log
  for (const { step, now } of flow) {
    if (!affectsTrace(step, namespace, sessions)) {
      counter = Math.max(counter, tokenOf(step));
      continue;
    }
    left.why ??= step.why ?? null;
    if (left.why) {
      if (step.namespace || step.all) left.events++;
      continue;
    }
    if (now > time) events.push({ action: 'TimePasses', time: time = now });
    if (counter > token) events.push({ action: 'GrantElsewhere', token: token = counter });
    const { namespace: _, ...event } = step;
    events.push(event);
    const names = [...step.lock ?? []];
    names.forEach((name, i) => locks.set(name, new Set(names.slice(0, i + 1))));
    token = Math.max(token, tokenOf(step));
    counter = Math.max(counter, token);
  }
  return { name: `locks of ${namespace}`, events, left, constants: traceConstants(sessions, new Set(locks.values())) };
}

// Replays do not need the model size limits.
const unbounded = 1e15;
const traceConstants = (sessions, locks) => ({
  Locks: locks, Sessions: sessions, Owners: new Set(), RequestModes: new Set(), WaitTimeouts: new Set(), HoldTimes: new Set(),
  LockDelays: new Set(), Persistence: new Set(), Priorities: new Set(), MaxTime: unbounded, MaxToken: unbounded, MaxHoldCount: unbounded,
  MaxWaiters: unbounded, ClaimTimeout: claimTimeout,
});
