// Extracts one trace per session, containing its log entries and acknowledged heartbeats.

import { nonSessionChanges, mustLookUp } from './projection.mjs';

export const name = 'SessionTrace';
export const base = 'SessionView';
export const invariants = ['ExclusionByValidity', 'NoExpiryBeforeTTL', 'UnresponsiveTimeIsAccurate', 'LogTimeWithinDriftLimit'];

// perMille is the unit of clock rates.
const perMille = 1000;

// stepOf returns the step for a session command committed in entryTerm, or null.
function stepOf(command, result, session, entryTerm) {
  if (command.session !== session) return null;
  const rejected = result.kind === 'rejected';
  switch (command.kind) {
    case 'unresponsive': return rejected ? { action: 'CommitRejected', term: command.term, entryTerm }
      : { action: 'CommitUnresponsive', term: command.term, heartbeatAge: command.heartbeat_age_ns ?? 0 };
    case 'alive': return { action: rejected ? 'CommitRejected' : 'CommitAlive', term: command.term, entryTerm };
    case 'expire-session': return { action: rejected ? 'CommitRejected' : 'CommitExpiry', term: command.term, entryTerm };
    default: return null; // see stepOfChange
  }
}

// stepOfChange returns the step for a session change, or null.
function stepOfChange(change) {
  if (change.kind === 'session-ended') return { action: 'CommitClose' };
  return mustLookUp(nonSessionChanges, change.kind, 'the change') && null;
}

// eventsOf returns a session's events since it was opened.
function eventsOf(lines, session, opened) {
  const events = [];
  let now = opened.at;
  let time = opened.clock;
  const advanceTime = (line) => {
    if (line.at > now) events.push({ action: 'TimePasses', time: now = line.at });
  };
  let hasOpened = false;
  let hasEnded = false; // leader changes do not affect an ended session
  for (const line of lines) {
    if (line.kind === 'heartbeat-ack' && line.session === session) {
      if (!hasOpened) continue; // this is the request that opened the session
      advanceTime(line);
      events.push({ action: 'Acknowledge', sentAt: line.sent_at_ns });
    }
    if (line.kind !== 'entry') continue;
    if (line.index < opened.index) continue;
    const first = line.index === opened.index;
    hasOpened = true;
    const steps = [];
    (line.commands ?? []).forEach((command, i) => {
      const result = line.results[i];
      if (command.kind === 'become-leader' && result.kind === 'became-leader' && !first) {
        if (!hasEnded) steps.push({ action: 'CommitBecomeLeader', term: command.term });
        return;
      }
      const step = stepOf(command, result, session, line.term);
      if (step) steps.push(step);
      for (const change of line.changes ?? []) {
        if (change.session !== session) continue;
        if (causingCommandIndex(change, line) !== i) continue;
        const shown = stepOfChange(change);
        if (shown) steps.push(shown);
      }
    });
    if (steps.length === 0) continue;
    advanceTime(line);
    if (line.clock > time && !hasEnded) events.push({ action: 'Commit', time: time = line.clock });
    events.push(...steps);
    hasEnded ||= steps.some((s) => s.action === 'CommitExpiry' || s.action === 'CommitClose');
  }
  return events;
}

// causingCommandIndex returns the index of the command that caused a change. This is the first command whose
// response is at or after the change's position.
function causingCommandIndex(change, line) {
  const at = (p) => Number(`${p}`.split('.')[1]);
  return line.results.findIndex((r) => at(r.position ?? '0.0') >= at(change.position));
}

// withClock annotates entries with log time. It uses the highest timestamp so far, because
// become-leader entries have none.
function withClock(lines) {
  let clock = 0;
  return lines.map((line) => (line.kind === 'entry' ? { ...line, clock: (clock = Math.max(clock, line.time_ns)) } : line));
}

// tracesOf returns each session's trace and replay constants.
export function tracesOf(recorded) {
  const lines = withClock(recorded);
  const header = lines.find((l) => l.kind === 'header');
  const drift = Math.ceil(Math.max(header.max_drift_percent, header.drift_percent ?? 0) * perMille / 100);
  const list = [];
  let leadership = null;
  for (const line of lines) {
    if (line.kind !== 'entry') continue;
    (line.commands ?? []).forEach((command, i) => {
      const result = line.results[i];
      if (command.kind === 'become-leader' && result.kind === 'became-leader') {
        leadership = { term: command.term, startedAt: line.at, startLogTime: line.clock, unresponsiveFor: 0 };
      }
      if (command.kind !== 'open-session' || result.kind !== 'opened') return;
      const opened = (line.changes ?? []).some((c) => c.kind === 'session-opened' && c.session === result.session);
      if (!opened) return; // the response to a retry
      list.push({ session: result.session, opened: line, ttl: result.ttl_ns, grace: result.grace_ns, leadership });
    });
  }
  return list.map(({ session, opened, ttl, grace, leadership: t }) => ({
    name: `session ${session}`,
    events: eventsOf(lines, session, opened),
    constants: {
      Ttl: ttl, Grace: grace, Rate: perMille, Drift: drift, Tolerance: 1, MaxTime: 0, MaxTerm: 0,
      First: {
        now: opened.at, leadership: t, logTime: opened.clock, state: 'alive', timerStartedAt: opened.at,
        lastHeartbeatAt: openedAt(lines, session, opened), unresponsiveFor: 0, endedAt: 0,
      },
    },
  }));
}

// openedAt returns when the request that opened the session was sent. If the client never received
// the response, it returns when the request was committed.
function openedAt(lines, session, opened) {
  const sent = lines.find((l) => l.kind === 'heartbeat-ack' && l.session === session && l.source === 'open');
  return sent ? Math.min(sent.sent_at_ns, opened.at) : opened.at;
}
