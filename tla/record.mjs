// node record.mjs --sim PROGRAM --out DIR [--events N] [--seeds-of WORD]
//
// Records simulator runs until DIR contains at least N trace events and covers every fault type.
// Existing histories are reused, and new seeds are derived from WORD.
//
// Prints the selected files to stdout and progress to stderr. Exits with 1 if a fault type never
// occurs or an oracle finds a violation.

import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { firstEpoch, readHistory } from './history.mjs';
import * as locks from './locktrace.mjs';
import * as sessions from './sessiontrace.mjs';

const workers = 2;
const maxRounds = 32; // a planned fault may never be triggered
const faultKindsPerRun = 4; // fault types requested per run

// deriveSeeds derives n 40-bit seeds from a word.
function deriveSeeds(word, n) {
  return Array.from({ length: n }, (_, i) => createHash('sha256').update(`${word} ${i}`).digest().readUIntBE(0, 5));
}

const vacuousExitCode = 14; // a run with little activity; its trace is still usable

// record runs a seed or plan and resolves to the history file. If the run fails, the error includes
// the simulator's output. The verdict is ignored for mutant runs.
export function record({ sim, out, seed, plan, more = [], name = `seed-${seed}` }) {
  const file = join(out, `${name}.jsonl`);
  rmSync(file, { force: true });
  const args = ['run', ...(plan ? ['--plan', plan] : ['--seed', String(seed)]), '--once', '--no-shrink', '--history', file, '--out', join(out, 'failures'), ...more];
  return new Promise((resolve, reject) => {
    const child = spawn(sim, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    const output = [];
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(chunk));
    child.on('error', reject);
    child.on('close', (code, signal) => {
      const mutated = more.includes('--with-mutant');
      const status = signal ? `killed by ${signal}` : `exit code ${code}`;
      const fail = (why) => reject(new Error(`${sim} ${args.join(' ')}: ${why}\n${Buffer.concat(output)}`));
      if (!mutated && code !== 0 && code !== vacuousExitCode) fail(status);
      else if (!existsSync(file) || statSync(file).size === 0) fail(`no history was written (${status})`);
      else resolve(file);
    });
  });
}

// allKinds returns all fault types and whether they require UDP.
export function allKinds(sim) {
  const result = spawnSync(sim, ['kinds', '-o', 'json'], { encoding: 'utf8' });
  if (result.status !== 0) throw new Error(`${sim} kinds: ${result.stderr ?? result.error}`);
  const ofOneCluster = JSON.parse(result.stdout).filter(({ requirements }) => !requirements.includes('federate'));
  return ofOneCluster.map(({ name, requirements }) => ({ name, datagrams: /\b(mangle|block)\b/.test(requirements) }));
}

// summarizeRun returns a run's injected fault types and trace event count.
function summarizeRun(file) {
  const lines = readHistory(file);
  const kinds = new Set(lines.filter((l) => l.kind === 'fault' && l.edge === 'begin').map((l) => l.name));
  const traces = [locks, sessions].flatMap((k) => k.tracesOf(firstEpoch(lines)));
  return { file, kinds, events: traces.reduce((n, t) => n + t.events.length, 0) };
}

// generateRunFlags returns flags for runs that target the missing fault types, or use random faults if none
// are missing.
function generateRunFlags(missing) {
  const flags = [];
  for (const datagrams of [true, false]) {
    const names = missing.filter((k) => k.datagrams === datagrams).map((k) => k.name);
    while (names.length > 0) flags.push(['--kinds', names.splice(0, faultKindsPerRun).join(), '--transport', datagrams ? 'auto' : 'plain']);
  }
  return flags.length > 0 ? flags : [['--scene', 'mixed'], ['--scene', 'mixed']];
}

const totalEvents = (runs) => runs.reduce((n, r) => n + r.events, 0);

// selectRuns selects enough runs to cover every fault type and reach the event count.
function selectRuns(runs, events) {
  const list = [];
  const seen = new Set();
  const rest = new Set(runs);
  const fresh = (run) => [...run.kinds].filter((k) => !seen.has(k)).length;
  while (rest.size > 0) {
    const best = [...rest].reduce((a, b) => (fresh(b) > fresh(a) ? b : a));
    if (fresh(best) === 0 && totalEvents(list) >= events) break;
    best.kinds.forEach((k) => seen.add(k));
    list.push(best);
    rest.delete(best);
  }
  return list.map((r) => r.file);
}

async function main({ sim, out, events, word }) {
  mkdirSync(out, { recursive: true });
  const runs = readdirSync(out).filter((f) => f.endsWith('.jsonl')).map((f) => summarizeRun(join(out, f)));
  if (runs.length > 0) console.error(`${runs.length} runs are recorded already, with ${totalEvents(runs)} events`);
  const kinds = allKinds(sim);
  const missing = () => kinds.filter(({ name }) => !runs.some((r) => r.kinds.has(name)));
  for (let round = 0; totalEvents(runs) < events || (missing().length > 0 && round < maxRounds); round++) {
    const plans = generateRunFlags(missing());
    const list = deriveSeeds(`${word} ${round}`, plans.length);
    let next = 0;
    await Promise.all(Array.from({ length: workers }, async () => {
      while (next < plans.length) {
        const i = next++;
        const file = await record({ sim, out, seed: list[i], more: plans[i] });
        runs.push(summarizeRun(file));
        console.error(`${runs.length} runs recorded, with ${totalEvents(runs)} events`);
      }
    }));
  }
  if (missing().length > 0) {
    console.error(`no run had the faults ${missing().map((k) => k.name).join(', ')}`);
    process.exit(1);
  }
  console.log(selectRuns(runs, events).join('\n'));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const options = { sim: null, out: null, events: '100000', 'seeds-of': 'lockstep' };
  for (let i = 2; i < process.argv.length; i += 2) {
    const name = process.argv[i].slice(2);
    if (!(name in options) || process.argv[i + 1] === undefined) {
      console.error('usage: node record.mjs --sim PROGRAM --out DIR [--events N] [--seeds-of WORD]');
      process.exit(64);
    }
    options[name] = process.argv[i + 1];
  }
  await main({ sim: options.sim, out: options.out, events: Number(options.events), word: options['seeds-of'] });
}
