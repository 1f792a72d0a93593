// node mutants.mjs --sim PROGRAM --out DIR [--mutants NAME,NAME,...]
//
// Simulates runs with mutants of the engine and the nodes, and replays the recorded histories in
// the specifications. The specifications must reject a step of each mutant. The exit code is 1 if
// they accept a mutant.

import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { here } from './specs.mjs';
import { record, seeds } from './record.mjs';
import { table } from './table.mjs';

const tries = 8;

// `lockstep-sim mutants list` describes each mutant. "short" is for mutants that show without
// faults in a short run. The others run as in `make mutants`.
const short = ['--calm', '--time', '8s', '--with-mutant'];
const asMutants = ['--mutant'];
const mutants = {
  'release-ignores-count': asMutants, 'readers-pass-writer': asMutants, 'old-deadlines-after-election': asMutants,
  'dead-waiters-stay': asMutants, 'next-waiter-not-granted': asMutants, 'floor-without-readers': short,
  'hold-end-without-lock-delay': asMutants, 'conversion-keeps-token': asMutants,
};

const options = { sim: null, out: null, mutants: Object.keys(mutants).join() };
for (let i = 2; i < process.argv.length; i += 2) {
  const name = process.argv[i].slice(2);
  if (!(name in options) || process.argv[i + 1] === undefined) {
    console.error('usage: node mutants.mjs --sim PROGRAM --out DIR [--mutants NAME,NAME,...]');
    process.exit(64);
  }
  options[name] = process.argv[i + 1];
}

// The seeds in which the simulator's own oracles find a mutant are tried first: as short as those need, then whole.
const known = new Map([...readFileSync(join(here, '../sim/mutants/known.txt'), 'utf8').matchAll(/^([a-z-]+) (\d+)(?: (\S+))?$/gm)]
  .map(([, mutant, seed, time]) => [mutant, { seed: Number(seed), time }]));

// hunt runs one seed after the other with a mutant until the specifications reject a step.
async function hunt(mutant) {
  const how = mutants[mutant] ?? asMutants;
  const first = how === asMutants ? known.get(mutant) : undefined;
  const whole = [...(first ? [first.seed] : []), ...seeds(mutant, tries)].slice(0, tries).map((seed) => ({ seed }));
  const list = first?.time ? [first, ...whole] : whole;
  for (const [i, { seed, time }] of list.entries()) {
    const more = [...how, mutant, ...(time ? ['--time', time] : [])];
    const file = await record({ sim: options.sim, out: options.out, seed, more, name: mutant });
    if (!file) continue;
    const played = spawnSync(process.execPath, [join(here, 'trace.mjs'), file], { encoding: 'utf8' });
    if (played.status === 10) {
      const [where, event] = played.stdout.split('\n');
      return { mutant, seed, tried: i + 1, found: `${where.replace(/^!!! \S+: /, '')} ${event}` };
    }
    if (played.status !== 0 && played.status !== 14) throw new Error(`${file}: ${played.stderr}`);
  }
  return { mutant, seed: '', tried: list.length, found: 'NOT FOUND' };
}

rmSync(options.out, { recursive: true, force: true });
mkdirSync(options.out, { recursive: true });
const list = options.mutants.split(',');
const rows = [];
await Promise.all([0, 1].map(async () => {
  while (list.length > 0) {
    rows.push(await hunt(list.shift()));
    console.log(`${rows.at(-1).mutant}: ${rows.at(-1).found.slice(0, 160)}`);
  }
}));
console.log(`\n${table(['mutant', 'seed', 'tried', 'found'], rows.map((r) => ({ ...r, found: r.found.slice(0, 110) })))}`);
const lost = rows.filter((r) => r.seed === '').map((r) => r.mutant);
if (lost.length) {
  console.log(`NOT FOUND: ${lost.join(', ')}`);
  process.exit(1);
}
console.log(`${rows.length} mutants, all found`);
