// node trace.mjs [--least TRACES] FILE...
//
// Replays recorded runs in the specifications. Each file is a history of the simulator in JSON
// lines. It has one trace for each namespace and for each session. If an event is not a step of the
// specification, the program prints it with the states before it. At the end it prints how often
// each action was taken, and which actions no trace took.
//
// Exit codes:
//    0  all traces conform to the specifications
//   10  an event is not a step
//   14  there are no events, or fewer than 500 times --least
//   64  wrong usage
//   65  a file is not a history, or contains something that tla/projection.mjs does not know

import { actionsOf } from './checker/compile.mjs';
import { loadModule } from './checker/explore.mjs';
import { firstEpoch, readHistory } from './history.mjs';
import * as locks from './locktrace.mjs';
import * as sessions from './sessiontrace.mjs';
import { ReplayError } from './projection.mjs';
import { readModule } from './specs.mjs';
import { newReplayer } from './validate.mjs';
import { formatTable } from './table.mjs';

const eventsPerTrace = 500;

function parseOptions(args) {
  const chosen = { least: 0, files: [] };
  for (let i = 0; i < args.length; i++) {
    if (args[i] === '--least') chosen.least = Number(args[++i]);
    else if (args[i].startsWith('--')) chosen.wrong = true;
    else chosen.files.push(args[i]);
  }
  if (chosen.wrong || chosen.files.length === 0 || !(chosen.least >= 0)) {
    console.error('usage: node trace.mjs [--least TRACES] FILE...');
    process.exit(64);
  }
  return chosen;
}

const options = parseOptions(process.argv.slice(2));
const traceKinds = [locks, sessions].map((k) => ({ ...k, play: newReplayer(k.name, k.invariants), taken: {}, traces: 0, events: 0 }));
const faults = new Map();
const skippedByReason = new Map(); // the number of events skipped, by reason
let failureCount = 0;

function replayTrace(kind, file, trace) {
  const result = kind.play(trace.events, trace.constants);
  if (trace.left?.why) skippedByReason.set(trace.left.why, (skippedByReason.get(trace.left.why) ?? 0) + trace.left.events);
  kind.traces++;
  kind.events += result.played;
  for (const { action } of trace.events.slice(0, result.played)) kind.taken[action] = (kind.taken[action] ?? 0) + 1;
  if (!result.why) return;
  failureCount++;
  console.log(`!!! ${file}: ${trace.name}: event ${result.played + 1} ${result.why}:`);
  console.log(JSON.stringify(trace.events[result.played], (_, v) => (v instanceof Set ? [...v] : v)));
  console.log(`behind the states\n${result.before}`);
}

function replayFile(file) {
  const lines = firstEpoch(readHistory(file));
  for (const l of lines) if (l.kind === 'fault' && l.edge === 'begin') faults.set(l.name, (faults.get(l.name) ?? 0) + 1);
  for (const kind of traceKinds) for (const trace of kind.tracesOf(lines)) replayTrace(kind, file, trace);
}

const startedAt = performance.now();
for (const [i, file] of options.files.entries()) {
  try {
    replayFile(file);
  } catch (e) {
    if (!(e instanceof ReplayError) && e.code !== 'ENOENT') throw e;
    console.error(e.message.includes(file) ? e.message : `${file}: ${e.message}`);
    process.exit(65);
  }
  if ((i + 1) % 10 === 0) console.log(`${i + 1} of ${options.files.length} runs: ${traceKinds.reduce((n, k) => n + k.events, 0)} events, ${failureCount} wrong`);
}

console.log();
for (const { base, own = [], taken } of traceKinds) {
  const all = [...actionsOf(loadModule(base, readModule)), ...own];
  console.log(formatTable(['module', 'action', 'taken'], all.map((action) => ({ module: base, action, taken: taken[action] ?? 0 }))));
  const never = all.filter((a) => !taken[a]);
  console.log(never.length ? `${base}: no trace took ${never.join(', ')}\n` : `${base}: every action was taken\n`);
}
const events = traceKinds.reduce((n, k) => n + k.events, 0);
for (const [why, n] of skippedByReason) console.log(`left out: ${n} events, ${(100 * n / (events + n)).toFixed(1)} %, since ${why}`);
const traceEquivalents = Math.floor(events / eventsPerTrace);
const bookkeepingEvents = traceKinds.reduce((n, { taken }) => n + ['TimePasses', 'GrantElsewhere', 'Commit'].reduce((m, a) =>
  m + (taken[a] ?? 0), 0), 0);
console.log(`${bookkeepingEvents} of ${events} events only move time or the counter of tokens on`);
const hasTooFewEvents = traceEquivalents < options.least || traceKinds.some((k) => k.events === 0);
console.log(`${options.files.length} runs under ${faults.size} kinds of faults, ${traceKinds.map((k) => `${k.traces} traces of ${k.base}`).join(' and ')}: ` +
  `${events} events, worth ${traceEquivalents} traces of ${eventsPerTrace}; ${((performance.now() - startedAt) / 1000).toFixed(0)} s; ` +
  `${failureCount ? `${failureCount} WRONG` : hasTooFewEvents ? 'TOO LITTLE' : 'all are behaviours of the specifications'}`);
process.exit(failureCount ? 10 : hasTooFewEvents ? 14 : 0);
