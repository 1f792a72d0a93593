// Checks the specifications with TLC, whose jar TLA2TOOLS must name. See jobs.mjs for the options.
//
// By default, it checks the regular configurations, the liveness configurations and their mutants. In
// a regular configuration, our checker must find as many distinct states as TLC. The program ends
// with a Markdown table, and the exit code is 1 if a check failed.

import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { exitWithUsageError, parseOptions, prepareJob, runInWorker, selectJobs } from './jobs.mjs';
import { constantsOf, isLarge, isLiveness } from './specs.mjs';

// TLC's exit codes for a violated invariant and a violated temporal property.
const violationExitCodes = [12, 13];

// runTLC runs a job in a temporary directory that contains the edited modules.
function runTLC(jar, job, workers) {
  const { cfg, sources } = prepareJob(job);
  const dir = mkdtempSync(join(tmpdir(), 'tlc-'));
  for (const [name, text] of sources) writeFileSync(join(dir, `${name}.tla`), text);
  writeFileSync(join(dir, `${job.module}.cfg`), cfg);
  const run = spawnSync('java', ['-XX:+UseParallelGC', `-Djava.io.tmpdir=${dir}`, '-jar', jar, '-workers', String(workers),
    '-deadlock', `${job.module}.tla`], { cwd: dir, encoding: 'utf8', maxBuffer: 1 << 28 });
  rmSync(dir, { recursive: true, force: true });
  if (run.error) throw run.error;
  const output = run.stdout + run.stderr;
  const find = (pattern) => pattern.exec(output)?.[1];
  return {
    output, exitCode: run.status, bounds: constantsOf(cfg).join(', '), version: find(/^(TLC2 Version .*)$/m),
    distinct: Number(find(/^\d+ states generated, (\d+) distinct states found/m) ?? 0),
    depth: find(/depth of the complete state graph search is (\d+)/) ?? '',
  };
}

// findProblem returns the problem with a result, or null.
async function findProblem(job, { exitCode, distinct }) {
  const isViolated = violationExitCodes.includes(exitCode);
  if (exitCode !== 0 && !isViolated) return `TLC failed with exit code ${exitCode}`;
  if (job.violates) return isViolated ? null : 'SURVIVES';
  if (isViolated) return 'TLC found a violation';
  if (distinct === 0) return 'TLC found no states';
  if (isLiveness(job.cfg) || isLarge(job.cfg)) return null;
  const ours = await runInWorker(job);
  if (ours.error || ours.violated) return `our checker: ${ours.error ?? `violates ${ours.violated}`}`;
  return ours.states === distinct ? null : `our checker found ${ours.states} states`;
}

const jar = process.env.TLA2TOOLS;
if (!jar || !existsSync(jar)) {
  console.error('TLC is not here: set TLA2TOOLS to the path of tla2tools.jar, from');
  console.error('https://github.com/tlaplus/tlaplus/releases, and have java 11 or later in PATH:');
  console.error('  TLA2TOOLS=$HOME/tla2tools.jar make tla-tlc');
  process.exit(69);
}
const options = parseOptions(availableParallelism());
const jobs = selectJobs(options).filter((job) => !job.against && (!job.violates || options.mutant || isLiveness(job.cfg)));
if (jobs.length === 0) exitWithUsageError('nothing matches these options');

const rows = [];
let version;
for (const job of jobs) {
  const startedAt = performance.now();
  const run = runTLC(resolve(jar), job, options.workers);
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0);
  const problem = await findProblem(job, run);
  const result = problem ? `WRONG: ${problem}` : job.violates ? `violates \`${job.violates}\`` : 'holds';
  const name = job.violates ? `\`${job.cfg}\`, mutant \`${job.mutant}\`` : `\`${job.cfg}\``;
  if (problem || options.mutant) console.log(run.output);
  if (problem) process.exitCode = 1;
  version ??= run.version;
  // TLC stops at the first violation, so the counts for a mutant are not meaningful.
  rows.push([name, run.bounds, ...(job.violates ? ['', ''] : [run.distinct.toLocaleString('en-US'), run.depth]), result]);
  console.log(`[${rows.length}/${jobs.length}] ${job.cfg} ${job.mutant}: ${run.distinct} states, ${seconds} s, ${result}`);
}
console.log(`\n${version}\n\n| Configuration name | Bounds | Distinct states | Depth | Result |\n|---|---|---|---|---|`);
for (const row of rows) console.log(`| ${row.join(' | ')} |`);
