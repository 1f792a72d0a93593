// node tlc.mjs [--only MODULE]
//
// Checks the larger configurations, Module_large.cfg, with TLC. TLA2TOOLS must name its jar.

import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configurations, specDir, moduleOf, modules } from './specs.mjs';
import { formatTable } from './table.mjs';

const jar = process.env.TLA2TOOLS;
if (!jar || !existsSync(jar)) {
  console.error('TLC is not here: set TLA2TOOLS to the path of tla2tools.jar, from');
  console.error('https://github.com/tlaplus/tlaplus/releases, and have java 11 or later in PATH:');
  console.error('  TLA2TOOLS=$HOME/tla2tools.jar make tla-tlc');
  process.exit(69);
}
const only = process.argv[2] === '--only' ? process.argv[3] : null;
const selectedConfigs = configurations(true).filter((cfg) => !only || moduleOf(cfg) === only);
if (selectedConfigs.length === 0) {
  console.error(`no module is called ${only}: there are ${modules().join(', ')}`);
  process.exit(64);
}
const rows = [];
for (const cfg of selectedConfigs) {
  const module = moduleOf(cfg);
  const states = mkdtempSync(join(tmpdir(), 'tlc-'));
  const startedAt = performance.now();
  const run = spawnSync('java', ['-XX:+UseParallelGC', '-jar', jar, '-workers', 'auto', '-deadlock',
    '-metadir', states, '-config', `${cfg}.cfg`, `${module}.tla`], { cwd: specDir, encoding: 'utf8', maxBuffer: 1 << 28 });
  rmSync(states, { recursive: true, force: true });
  const out = run.stdout ?? '';
  const [, generated = '', distinct = ''] = /(\d+) states generated, (\d+) distinct states found/.exec(out) ?? [];
  const holds = run.status === 0;
  if (!holds) console.log(out, run.stderr ?? '', run.error ?? '');
  rows.push({ module, states: generated, distinct, seconds: ((performance.now() - startedAt) / 1000).toFixed(0), result: holds ? 'holds' : 'WRONG' });
  console.log(`${module}: ${rows.at(-1).result}`);
}
console.log(`\n${formatTable(['module', 'states', 'distinct', 'seconds', 'result'], rows)}`);
process.exit(rows.every((r) => r.result === 'holds') ? 0 : 1);
