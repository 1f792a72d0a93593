// Extracts a trace for each namespace from the log of a recorded run. It uses the recorded commands
// and changes of each entry, and no code of the engine.

import { Gaps } from './gaps.mjs';
import { Leases, claimWithin } from './leasetrace.mjs';
import { beyond, elsewhere, ends, blockers, of, rejections, unknownIn, waitEnds } from './projection.mjs';

export const name = 'LockTrace';
export const base = 'LockEngine';
// own lists the steps that LockTrace adds to those of LockEngine.
export const own = ['LeaseWaits', 'LeaseClaimed', 'LeaseExtended', 'LeaseReleased', 'LeaseAbandoned', 'KeyHeld'];
export const invariants = [
  'HoldersCompatible', 'TokensStrictlyIncrease', 'FloorsCoverTheIncompatible', 'OwnersHoldOnce', 'NoOvertaking',
  'NoWaiterForgotten', 'ConversionsOfHolders', 'LocksOfTheLiving', 'NothingToTheDead', 'NothingEndsEarly', 'DelaysAreKept',
];

const modes = {
  'intent-shared': 'IS', 'intent-exclusive': 'IX', shared: 'S',
  'shared-intent-exclusive': 'SIX', exclusive: 'X',
  permit: 'permit', // not modelled: the namespace is left out
};
const modeOf = (mode) => of(modes, mode, 'the mode');

// LockEngine represents a lock as the set of its own path and the paths of all its ancestors. A lock
// covers its descendants as long as its namespace has the default rules. Therefore each namespace is
// one behaviour.
const above = (path) => [...path.matchAll(/\//g)].map((m) => path.slice(0, m.index)).filter(Boolean);
const lockOf = (path) => new Set([...above(path), path]);
const namespaceOf = (path) => above(path)[0] ?? path;

const pathsOf = (c) => [c.path, ...(c.and ?? []).map((w) => w.path)];
const who = (c) => ({ session: c.session ?? 0, owner: c.owner ?? 0, lock: lockOf(c.path), mode: modeOf(c.mode) });
const terms = (c) => ({ hold: c.hold_ns ?? 0, delay: c.delay_ns ?? 0, stays: c.persistent ?? false });

// seen returns the grant that a change describes.
const seen = (c) => ({ ...who(c), token: Number(c.token), floor: Number(c.floor ?? 0), until: c.until_ns ?? 0, count: c.count });

const indexOf = (position) => Number(`${position}`.split('.')[0]);
const place = (position) => Number(`${position}`.split('.')[1]);

// request identifies a request. Retries have the same name.
const request = (c) => `${c.session} ${c.sequence}`;

const rejectionOf = (about) => (about.kind === 'acquire' ? { about, action: 'AcquireRejected' }
  : { about, action: 'ConvertRejected', more: { token: Number(about.token) } });

// asked returns the commands of an entry that request a lock, a conversion or an extension. answered maps the name
// of the request and the position of the answer to the command. answers lists the steps that no change shows: rejections
// because of other holders or waiters, and answers about leases. Waits are found by request, because a new wait may end other
// waits, or itself, before it is answered.
function asked(entry, leases, now) {
  const answered = new Map();
  const answers = [];
  (entry.commands ?? []).forEach((command, i) => {
    const result = entry.results[i];
    if (command.kind === 'acquire-lease' || command.kind === 'extend-lease') {
      const step = leases.answer(command, result, now);
      if (step) answers.push({ ...step, at: place(result.position) });
    }
    if (command.kind === 'acquire-lease' && result.kind === 'rejected' && indexOf(result.position) === entry.index) {
      // A rejection does not name the lease. If the lease has waited, its wait is the one that no earlier command explains.
      const wait = entry.changes?.find((c) => c.kind === 'queued' && !answered.has(request(c)) && !leases.requestOf(c.session));
      if (wait && place(wait.position) < place(result.position)) answered.set(request(wait), command);
    }
    if (['extend', 'extend-lease'].includes(command.kind) && !answered.has(`${result.position}`)) answered.set(`${result.position}`, command);
    if (command.kind !== 'acquire' && command.kind !== 'convert') return;
    answered.set(request(command), command);
    // The answer to a command that changes nothing has the position of the change before it.
    if (command.and && result.kind === 'granted') for (const g of [result.grant, ...result.and]) answered.set(`${g.since}`, command);
    else if (result.kind !== 'rejected') answered.set(`${result.position}`, answered.get(`${result.position}`) ?? command);
    else if (indexOf(result.position) < entry.index) return; // a retry gets the earlier answer
    else if (blockers.has(result.reason)) answers.push({ ...rejectionOf(command), at: place(result.position) });
    else of(rejections, result.reason, 'the rejection');
  });
  return { answered, answers };
}

// keyChange returns the part of a change-keys command that has caused a change by this action, or undefined.
function keyChange(entry, c, action) {
  return (entry.commands ?? []).flatMap((command, i) => {
    const { changed, position, keys } = entry.results[i];
    if (!changed || place(position) < place(c.position)) return [];
    return command.keys.filter((k, j) => k.action === action && keys[j].token === c.token);
  })[0];
}

// lastFirst reverses the waits of a namespace that end one directly after the other for lack of permissions. LockEngine knows no permissions.
// If the first of them left first, it would grant the second.
function lastFirst(changes) {
  const barredIn = (c) => c?.kind === 'wait-ended' && c.reason === 'forbidden' && namespaceOf(c.path);
  const groups = [];
  changes.forEach((c, i) => (barredIn(c) && barredIn(c) === barredIn(changes[i - 1]) ? groups.at(-1).unshift(c) : groups.push([c])));
  return groups.flat();
}

// steps converts an entry into steps of LockEngine, in order. Each step has the namespace that it
// concerns, or null if it concerns all. An item with "why" is not a step: its namespace is left out
// from then on, for this reason. out has the namespaces that are left out, and steps updates it.
function steps(entry, out, leases, now) {
  const list = [];
  const leaveOut = (path, why, forever = true) => {
    const all = path === '/';
    out.begin(all ? path : namespaceOf(path), forever);
    list.push({ namespace: all ? null : namespaceOf(path), all, why });
  };
  for (const c of entry.commands ?? []) {
    const why = ['acquire', 'convert', 'acquire-lease'].includes(c.kind) ? unknownIn(c) : null;
    if (why) for (const path of pathsOf(c)) leaveOut(path, why, false /* forever */);
  }
  const { answered, answers } = asked(entry, leases, now);
  const changes = lastFirst(entry.changes ?? []);
  const add = (c, action, more) => list.push({ namespace: namespaceOf(c.path), action, ...who(c), ...more });
  const answerUpTo = (limit) => {
    while (answers.length > 0 && answers[0].at < limit) {
      const { about, action, more } = answers.shift();
      add(about, action, more);
    }
  };
  const askedFor = (c) => (c.kind === 'extended' || (c.kind === 'granted' && c.waiter) ? null : leases.requestOf(c.session))
    ?? answered.get(c.kind === 'queued' ? request(c) : `${c.position}`) ?? (() => { throw new Error(`nobody asked for what changed at ${c.position}`); })();
  for (const c of changes) if (c.path) out.follow(c, pathsOf(c.kind === 'queued' ? askedFor(c) : c).map(namespaceOf));
  for (let n = 0; n < changes.length;) {
    const c = changes[n++];
    answerUpTo(place(c.position));
    if (c.kind === 'rules-set' || (c.kind === 'value-set' && !c.value.grant)) leaveOut(c.path, beyond[c.kind]);
    if (c.path && out.has(namespaceOf(c.path))) { // its tokens and versions still advance the common counter
      list.push({ granted: new Set([{ token: Number(c.value?.version ?? c.token ?? 0) }]) }, { namespace: namespaceOf(c.path) });
      continue;
    }
    // The grants that a change makes possible follow it directly.
    const more = () => {
      const shown = { granted: new Set(), closed: new Set() };
      for (; n < changes.length; n++) {
        const next = changes[n];
        if (next.kind === 'closed') shown.closed.add(next.until_ns);
        else if (next.waiter && (next.kind === 'granted' || next.kind === 'converted')) shown.granted.add(seen(next));
        else if (next.kind !== 'value-cleared') break; // a value that ends with its grant
      }
      return shown;
    };
    const cause = c.kind === 'grant-ended' || c.kind === 'wait-ended' ? leases.cause(c, entry) : null;
    if (cause) add(c, cause.action, cause.more);
    switch (c.kind) {
      case 'granted':
        add(c, 'AcquireGranted', { terms: terms(keyChange(entry, c, 'put') ?? askedFor(c)), granted: new Set([seen(c)]) });
        break;
      case 'queued': {
        const wait = askedFor(c).wait_ns ?? 0;
        if (c.token) add(c, 'ConvertQueued', { token: Number(c.token), wait, deadline: c.until_ns ?? 0 });
        else add(c, 'AcquireQueued', { terms: terms(askedFor(c)), wait, deadline: c.until_ns ?? 0 });
        break;
      }
      case 'converted': {
        const { granted } = more();
        add(c, 'ConvertGranted', { token: Number(c.previous), granted: granted.add(seen(c)) });
        break;
      }
      case 'reentered':
        add(c, 'Reenter', { token: Number(c.token), count: c.count });
        break;
      case 'extended': {
        const key = keyChange(entry, c, 'hold');
        if (key) add(c, 'KeyHeld', { token: Number(c.token), expected: key.until_ns ?? 0, hold: key.hold_ns ?? 0, until: c.until_ns ?? 0 });
        else add(c, 'Extend', { token: Number(c.token), hold: leases.holdOf(askedFor(c), c.session), until: c.until_ns });
        break;
      }
      case 'left-once':
        add(c, 'LeaveOnce', { token: Number(c.token), count: c.count });
        break;
      case 'revoking':
        add(c, 'BeginRevocation', { token: Number(c.token) });
        break;
      case 'left-behind':
        add(c, 'LeaveBehind', { token: Number(c.token) });
        break;
      case 'grant-ended':
        add(c, of(ends, c.reason, 'the end'), { token: Number(c.token), force: c.reason === 'broken', ...more() });
        break;
      case 'wait-ended':
        if (c.reason !== 'grant-gone') add(c, of(waitEnds, c.reason, 'the end'), more());
        break;
      case 'reopened':
        list.push({ namespace: namespaceOf(c.path), action: 'Reopen', token: Number(c.token), ...more() });
        break;
      case 'session-expired':
      case 'session-ended':
        list.push({ namespace: null, action: 'EndSession', session: c.session, how: c.kind.slice('session-'.length) });
        break;
      case 'session-gone':
        list.push({ namespace: null, action: 'Forget', session: c.session });
        break;
      case 'value-set': // it ends with its grant, so it only takes a number from the counter
        list.push({ granted: new Set([{ token: Number(c.value.version) }]) });
        break;
      default:
        of(elsewhere, c.kind, 'the change');
    }
  }
  answerUpTo(Infinity);
  for (const step of list) step.namespace &&= out.traceOf(step.namespace);
  out.resume(entry.index);
  return list;
}

const tokenOf = (step) => Math.max(0, ...[...step.granted ?? []].map((g) => g.token));

// tracesOf returns a trace for each namespace. It has the steps that concern the namespace, and in
// between the changes of log time and token counter caused by others. left counts the events that
// were left out, and has the reason.
export function tracesOf(lines) {
  const small = /^set moves-per-entry=/m.test(lines[0].plan ?? '');
  const out = new Gaps();
  if (small) out.begin('/', true /* forever */);
  const leases = new Leases();
  let clock = 0; // log time never goes back, even if the timestamp of an entry does
  const flow = lines.filter((l) => l.kind === 'entry').flatMap((entry) => {
    clock = Math.max(clock, entry.time_ns);
    return steps(entry, out, leases, clock).map((step) => ({ step, now: clock }));
  });
  if (small) flow.unshift({ step: { namespace: null, all: true, why: beyond['moves-per-entry'] }, now: 0 });
  const namespaces = new Map(); // the sessions concerned, by namespace
  for (const { step } of flow) {
    if (!step.namespace) continue;
    const sessions = namespaces.get(step.namespace) ?? new Set();
    namespaces.set(step.namespace, sessions);
    if (step.session) sessions.add(step.session);
  }
  return [...namespaces].map(([namespace, sessions]) => trace(flow, namespace, sessions));
}

const concerns = (step, namespace, sessions) => step.namespace === namespace || step.all || (step.namespace === null && sessions.has(step.session));

function trace(flow, namespace, sessions) {
  const locks = new Map();
  const events = [];
  const left = { events: 0, why: null };
  let time = 0;
  let token = 0;   // the largest token in the trace
  let counter = 0; // the largest token in the log
  for (const { step, now } of flow) {
    if (!concerns(step, namespace, sessions)) {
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
  return { name: `locks of ${namespace}`, events, left, constants: constants(sessions, new Set(locks.values())) };
}

// A replay does not need the bounds of the models.
const unbounded = 1e15;
const constants = (sessions, locks) => ({
  Locks: locks, Sessions: sessions, Owners: new Set(), Asked: new Set(), Waits: new Set(), Holds: new Set(), Delays: new Set(),
  Stays: new Set(), Priorities: new Set(), MaxTime: unbounded, MaxToken: unbounded, MaxCount: unbounded, MaxWaiters: unbounded, Mutant: 'none',
  ClaimWithin: claimWithin,
});
