// Checks that SessionExpiry refines SessionView by running both in parallel over all reachable
// states. This is what makes traces validated against SessionView relevant to SessionExpiry.

import { compile } from './checker/compile.mjs';
import { loadModule } from './checker/explore.mjs';
import { apply, has, items, fromJS } from './checker/values.mjs';
import { readModule } from './specs.mjs';

// toTraceEvents converts a step to SessionTrace events. unit is the length of a tick on a perfect clock.
function toTraceEvents(action, before, after, unit) {
  const acknowledged = items(after('acks')).filter((a) => !has(before('acks'), a))
    .map((a) => ({ action: 'Acknowledge', sentAt: apply(a, 'sentAt') * unit }));
  if (action === 'TimePasses') return [{ action, time: after('now') * unit }];
  if (!action.startsWith('Commit')) return acknowledged;

  const node = items(before('proposals').domain).find((n) => apply(before('proposals'), n) !== apply(after('proposals'), n));
  const entry = apply(apply(before('proposals'), node), 1);
  const term = apply(entry, 'term');
  switch (action) {
    case 'CommitRejected': return apply(entry, 'kind') === 'BecomeLeader' ? [] : [{ action, term, entryTerm: apply(before('term'), node) }];
    case 'CommitUnresponsive': return [{ action, term, heartbeatAge: apply(entry, 'heartbeatAge') }];
    default: return [{ action, term }, ...acknowledged];
  }
}

// newViewStepper applies events to SessionView one at a time.
function newViewStepper(constants, unit) {
  const module = loadModule('SessionTrace', readModule);
  const code = compile(module, { invariants: [], init: module.init, next: module.next, actions: [] });
  const of = (name) => constants.get(name) * unit;
  const given = {
    Ttl: of('Ttl'), Grace: of('Grace'), Rate: unit, Drift: 1, Tolerance: 0, MaxTime: 0, MaxTerm: 0,
    First: {
      now: 0, leadership: { term: 1, startedAt: 0, startLogTime: 0, unresponsiveFor: 0 }, logTime: 0, state: 'alive',
      timerStartedAt: 0, lastHeartbeatAt: 0, unresponsiveFor: 0, endedAt: 0,
    },
  };
  const compileFor = (trace) => code(new Map(Object.entries({ ...given, Trace: trace }).map(([k, v]) => [k, fromJS(v)])));
  const known = new Map();
  const [at, sessionState] = ['at', 'state'].map((name) => module.variables.indexOf(name));
  return {
    variables: module.variables,
    begin: compileFor([]).begin,
    // After a session has ended, only these events matter.
    isRelevant: (state, event) => state[sessionState] === 'alive' || ['TimePasses', 'Acknowledge', 'CommitRejected'].includes(event.action),
    // after returns the state after an event, or null if the event is not a step.
    after(state, event) {
      const key = JSON.stringify(event);
      if (!known.has(key)) known.set(key, compileFor([event]));
      let next = null;
      known.get(key).step(state, (s) => { next = s.with(at, 0); });
      return next;
    },
  };
}

// composeWithView combines the compiled SessionExpiry with SessionView. A step that SessionView rejects
// leads to an error state that records the event.
export function composeWithView({ variables }, { code, constants }) {
  const unit = constants.get('Unit');
  const view = newViewStepper(constants, unit);
  const names = new Map(variables.map((name, i) => [name, i]));
  const reader = (state) => (name) => state[names.get(name)];
  const follow = (state, events) => {
    for (const event of events) {
      if (!view.isRelevant(state, event)) continue;
      const next = view.after(state, event);
      if (next === null) return [...state, JSON.stringify(event)];
      state = next;
    }
    return [...state, 'none'];
  };
  return {
    variables: [...variables, ...view.variables.map((name) => `SessionView!${name}`), 'no step of SessionView'],
    code: {
      begin: (out) => code.begin((state, action) => view.begin((seen) => out([...state, ...follow(seen, [])], action))),
      step(state, out) {
        const before = state.slice(0, variables.length);
        const seen = state.slice(variables.length, -1);
        code.step(before, (after, action) =>
          out([...after, ...follow(seen, toTraceEvents(action, reader(before), reader(after), unit))], action));
      },
      violatedInvariant: (state) => (state.at(-1) === 'none' ? null : 'SessionView'),
    },
  };
}
