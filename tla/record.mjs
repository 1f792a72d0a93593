// node record.mjs --sim PROGRAM --out DIR [--events N] [--seeds-of WORD]
//
// Ensures that DIR has histories of the simulator with at least N events for the specifications, in
// which each kind of fault has begun at least once. It uses the histories that DIR already has,
// and records more runs if necessary. Their seeds are derived from WORD.
//
// The program prints the files of a selection with enough events and all kinds of faults on standard
// output, and progress on standard error. The exit code is 1 if a kind never began, or if the
// simulator's own oracles found a violation.

import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { firstEpoch, history } from './history.mjs';
import * as locks from './locktrace.mjs';
import * as sessions from './sessiontrace.mjs';

const workers = 2;
const maxRounds = 32; // a fault that was drawn may still find no moment to begin
const together = 4; // the number of kinds of faults that are requested for one run

// seeds derives n seeds of 40 bits from a word.
function seeds(word, n) {
  return Array.from({ length: n }, (_, i) => createHash('sha256').update(`${word} ${i}`).digest().readUIntBE(0, 5));
}

const vacuous = 14; // exit code: too little happened; the trace still counts

// record simulates the run of a seed or of a plan, and resolves to the file of its history, or to null if there is none. It
// ignores the verdict of runs with a mutant.
export function record({ sim, out, seed, plan, more = [], name = `seed-${seed}` }) {
  const file = join(out, `${name}.jsonl`);
  rmSync(file, { force: true });
  const args = ['run', ...(plan ? ['--plan', plan] : ['--seed', String(seed)]), '--once', '--no-shrink', '--history', file, '--out', join(out, 'failures'), ...more];
  return new Promise((resolve, reject) => {
    const child = spawn(sim, args, { stdio: 'ignore' });
    child.on('error', reject);
    child.on('close', (code) => {
      const mutated = more.includes('--with-mutant');
      if (!mutated && code !== 0 && code !== vacuous) reject(new Error(`${sim} ${args.join(' ')}: exit code ${code}`));
      else resolve(existsSync(file) && statSync(file).size > 0 ? file : null);
    });
  });
}

// allKinds returns the kinds of faults, and which of them need a network of datagrams.
export function allKinds(sim) {
  const told = spawnSync(sim, ['kinds', '-o', 'json'], { encoding: 'utf8' });
  if (told.status !== 0) throw new Error(`${sim} kinds: ${told.stderr ?? told.error}`);
  const ofOneCluster = JSON.parse(told.stdout).filter(({ needs }) => !needs.includes('federate'));
  return ofOneCluster.map(({ name, needs }) => ({ name, datagrams: ['mangle', 'block'].includes(needs) }));
}

// look returns the kinds of faults that began in a run, and the number of events in its traces.
function look(file) {
  const lines = history(file);
  const kinds = new Set(lines.filter((l) => l.kind === 'fault' && l.edge === 'begin').map((l) => l.name));
  const traces = [locks, sessions].flatMap((k) => k.tracesOf(firstEpoch(lines)));
  return { file, kinds, events: traces.reduce((n, t) => n + t.events.length, 0) };
}

// drawn returns the flags of the next runs. These runs request the missing kinds of faults. If none
// is missing, all faults are drawn at random.
function drawn(missing) {
  const flags = [];
  for (const datagrams of [true, false]) {
    const of = missing.filter((k) => k.datagrams === datagrams).map((k) => k.name);
    while (of.length > 0) flags.push(['--kinds', of.splice(0, together).join(), '--transport', datagrams ? 'auto' : 'plain']);
  }
  return flags.length > 0 ? flags : [['--scene', 'mixed'], ['--scene', 'mixed']];
}

const sum = (runs) => runs.reduce((n, r) => n + r.events, 0);

// chosen selects runs that together have all kinds of faults, and more until there are enough
// events.
function chosen(runs, events) {
  const list = [];
  const seen = new Set();
  const rest = new Set(runs);
  const fresh = (run) => [...run.kinds].filter((k) => !seen.has(k)).length;
  while (rest.size > 0) {
    const best = [...rest].reduce((a, b) => (fresh(b) > fresh(a) ? b : a));
    if (fresh(best) === 0 && sum(list) >= events) break;
    best.kinds.forEach((k) => seen.add(k));
    list.push(best);
    rest.delete(best);
  }
  return list.map((r) => r.file);
}

async function main({ sim, out, events, word }) {
  mkdirSync(out, { recursive: true });
  const runs = readdirSync(out).filter((f) => f.endsWith('.jsonl')).map((f) => look(join(out, f)));
  if (runs.length > 0) console.error(`${runs.length} runs are recorded already, with ${sum(runs)} events`);
  const kinds = allKinds(sim);
  const missing = () => kinds.filter(({ name }) => !runs.some((r) => r.kinds.has(name)));
  for (let round = 0; sum(runs) < events || (missing().length > 0 && round < maxRounds); round++) {
    const plans = drawn(missing());
    const list = seeds(`${word} ${round}`, plans.length);
    let next = 0;
    await Promise.all(Array.from({ length: workers }, async () => {
      while (next < plans.length) {
        const i = next++;
        const file = await record({ sim, out, seed: list[i], more: plans[i] });
        if (!file) throw new Error(`${sim} run --seed ${list[i]} ${plans[i].join(' ')}: left no history`);
        runs.push(look(file));
        console.error(`${runs.length} runs recorded, with ${sum(runs)} events`);
      }
    }));
  }
  if (missing().length > 0) {
    console.error(`no run had the faults ${missing().map((k) => k.name).join(', ')}`);
    process.exit(1);
  }
  console.log(chosen(runs, events).join('\n'));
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
