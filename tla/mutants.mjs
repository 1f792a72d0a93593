// node mutants.mjs --sim PROGRAM --out DIR [--mutants NAME,NAME,...]
//
// Runs mutants.plan with engine and node mutants and validates the traces. Exits with 1 unless the
// unmodified run is accepted and each mutant is rejected within 16 schedules.

import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { specDir } from './specs.mjs';
import { record } from './record.mjs';

// `lockstep-sim mutants list` describes each mutant.
const mutants = ['readers-pass-writer', 'floor-without-readers', 'old-deadlines-after-election', 'leases-early-after-election'];

const maxSchedules = 16;

const options = { sim: null, out: null, mutants: mutants.join() };
for (let i = 2; i < process.argv.length; i += 2) {
  const name = process.argv[i].slice(2);
  if (!(name in options) || process.argv[i + 1] === undefined) {
    console.error('usage: node mutants.mjs --sim PROGRAM --out DIR [--mutants NAME,NAME,...]');
    process.exit(64);
  }
  options[name] = process.argv[i + 1];
}

// findRejectedStep runs the plan with an optional mutant and returns the rejected step, or null.
async function findRejectedStep(mutant, schedule) {
  const more = ['--schedule', String(schedule), ...(mutant ? ['--with-mutant', mutant] : [])];
  const file = await record({ sim: options.sim, out: options.out, plan: join(specDir, 'mutants.plan'), more, name: mutant ?? 'none' });
  const replay = spawnSync(process.execPath, [join(specDir, 'trace.mjs'), file], { encoding: 'utf8' });
  if (replay.status === 0) return null;
  if (replay.status !== 10) throw new Error(`${file}: exit code ${replay.status}: ${replay.stdout}${replay.stderr}`);
  const [where, event] = replay.stdout.split('\n');
  return `${where.replace(/^!!! \S+: /, '')} ${event}`;
}

rmSync(options.out, { recursive: true, force: true });
mkdirSync(options.out, { recursive: true });

// A rejection only counts if the same schedule passes without the mutant.
const acceptedSchedules = new Set();
async function requireAccepted(schedule) {
  const rejection = acceptedSchedules.has(schedule) ? null : await findRejectedStep(null, schedule);
  if (rejection) {
    console.log(`!!! schedule ${schedule} is rejected without a mutant: ${rejection}`);
    process.exit(1);
  }
  acceptedSchedules.add(schedule);
}

const mutantNames = options.mutants.split(',');
const undetected = [];
for (const mutant of mutantNames) {
  let found = null;
  for (let schedule = 1; schedule <= maxSchedules && !found; schedule++) {
    await requireAccepted(schedule);
    found = await findRejectedStep(mutant, schedule);
  }
  console.log(`${mutant}: ${found?.slice(0, 160) ?? 'NOT FOUND'}`);
  if (!found) undetected.push(mutant);
}
if (undetected.length) {
  console.log(`NOT FOUND: ${undetected.join(', ')}`);
  process.exit(1);
}
console.log(`${mutantNames.length} mutants, all found`);
