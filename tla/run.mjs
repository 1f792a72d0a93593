// node run.mjs [--only MODULE] [--workers N] [--large yes]
//
// Checks all specifications:
//   - Every module must satisfy its invariants in each of its configurations.
//   - Each mutant must violate the invariant that mutants.json names for it. Only this invariant is
//     checked.
//   - In the small configurations of small.json, a second checker must find as many states.
//   - SessionExpiry must refine SessionView.
//
// The program ends with a table. The exit code is 1 if a check failed, and 64 for wrong usage.

import { Worker } from 'node:worker_threads';
import { join } from 'node:path';
import { actionsOf, configurations, specDir, invariantsOf, moduleOf, modules, read, readModule, viewOf } from './specs.mjs';
import { formatTable } from './table.mjs';

function exitWithUsageError(why) {
  console.error(why);
  process.exit(64);
}

function parseOptions(args) {
  const chosen = { only: null, workers: 2, large: null };
  for (let i = 0; i < args.length; i += 2) {
    const name = args[i].slice(2);
    if (!args[i].startsWith('--') || !(name in chosen) || args[i + 1] === undefined) {
      console.error('usage: node run.mjs [--only MODULE] [--workers N] [--large yes]');
      process.exit(64);
    }
    chosen[name] = name === 'workers' ? Number(args[i + 1]) : args[i + 1];
  }
  if (!(chosen.workers >= 1)) exitWithUsageError('--workers: at least one must work');
  if (chosen.only && !modules().includes(chosen.only)) exitWithUsageError(`no module is called ${chosen.only}: there are ${modules().join(', ')}`);
  return chosen;
}

// buildJobs returns all checks, the largest first. It throws if an invariant has no mutant.
function buildJobs(only, large) {
  const mutants = JSON.parse(read('mutants.json'));
  const small = JSON.parse(read('small.json'));
  const isSelected = (name) => !only || moduleOf(name) === only;
  const invariantJobs = configurations(large).filter(isSelected).map((cfg) => ({ module: moduleOf(cfg), cfg, mutant: 'none' }));
  if (invariantJobs.length === 0) throw new Error(`${only ?? 'no module'} has no such configuration`);
  if (large) return invariantJobs;
  const crossCheckJobs = Object.keys(small).filter(isSelected).flatMap((cfg) => [false, true].map((second) => (
    { module: moduleOf(cfg), cfg, mutant: 'none', with: small[cfg], small: true, second })));
  const refinementJobs = invariantJobs.filter(({ module }) => viewOf[module]).map((job) => ({ ...job, against: viewOf[job.module] }));
  const mutantJobs = Object.keys(mutants).filter(isSelected).flatMap((module) => mutants[module].map(
    ({ name, cfg = module, violates, with: others }) => ({
      module, cfg, mutant: name, violates, with: others, against: violates === viewOf[module] ? violates : undefined })));
  for (const { module, cfg } of invariantJobs) {
    for (const name of [...invariantsOf(read(`${cfg}.cfg`)), ...(viewOf[module] ? [viewOf[module]] : [])]) {
      if (!mutantJobs.some((m) => m.module === module && m.violates === name)) throw new Error(`${module}: no mutant violates ${name}`);
    }
    if (!small[module]) throw new Error(`${module}: small.json says nothing of it`);
  }
  return [...invariantJobs, ...refinementJobs, ...crossCheckJobs, ...mutantJobs];
}

// findProblem returns the problem with a result, or null.
function findProblem(job, result) {
  if (result.error) return result.error;
  if (job.violates) return result.violated === job.violates ? null : 'SURVIVES';
  return result.violated ? `violates ${result.violated}` : null;
}

function buildRow(job, result) {
  const wrong = findProblem(job, result);
  return {
    ...job, taken: result.taken, wrong,
    checker: job.second ? 'tla-checker' : 'ours',
    states: result.transitions ?? '', distinct: result.states ?? 0, depth: result.depth ?? '',
    seconds: (result.seconds ?? 0).toFixed(1),
    result: wrong ? `WRONG: ${wrong}` : job.violates ? `violates ${job.violates}` : job.against ? `obeys ${job.against}` : 'holds',
  };
}

// runInWorker runs a job in a separate worker so that its memory is freed afterward.
function runInWorker(job, onProgress) {
  return new Promise((resolve) => {
    const worker = new Worker(join(specDir, 'worker.mjs'), { workerData: job, resourceLimits: { maxOldGenerationSizeMb: 8000 } });
    const end = (result) => worker.terminate().then(() => resolve(result));
    worker.on('error', (e) => end({ error: e.message }));
    worker.on('message', (m) => (m.result ? end(m.result) : onProgress(m.states)));
  });
}

// runJobs distributes the jobs to the workers, and prints the progress every ten seconds.
async function runJobs(list, workers) {
  const rows = [];
  const running = new Map();
  const progress = setInterval(() => {
    for (const [job, states] of running) if (states) console.log(`        ${job.cfg} ${job.mutant}: ${states} states so far`);
  }, 10_000);
  let next = 0;
  await Promise.all(Array.from({ length: workers }, async () => {
    while (next < list.length) {
      const job = list[next++];
      running.set(job, 0);
      const result = await runInWorker(job, (states) => running.set(job, states));
      running.delete(job);
      const r = buildRow(job, result);
      rows.push(r);
      console.log(`[${rows.length}/${list.length}] ${r.cfg} ${r.mutant}: ${r.distinct} states, ${r.seconds} s, ${r.result}`);
      if (r.wrong && result.trace) console.log(`--- how it gets there:\n${result.trace}`);
    }
  }));
  clearInterval(progress);
  return rows.sort((a, b) => list.findIndex((j) => j.cfg === a.cfg && j.mutant === a.mutant) - list.findIndex((j) => j.cfg === b.cfg && j.mutant === b.mutant));
}

// findUntakenActions reports actions that are never taken in any configuration.
function findUntakenActions(rows) {
  return [...new Set(rows.map((r) => r.module))].flatMap((module) => {
    const taken = new Set(rows.filter((r) => r.module === module && r.mutant === 'none').flatMap((r) => Object.keys(r.taken ?? {})));
    const never = actionsOf(readModule(module)).filter((a) => !taken.has(a));
    return never.length ? [`WRONG: ${module} never takes ${never.join(', ')}`] : [];
  });
}

// findStateCountMismatches returns a message for each configuration in which the checkers found different numbers
// of states.
const findStateCountMismatches = (rows) => rows.filter((r) => r.second).flatMap((r) => {
  const first = rows.find((o) => o.small && !o.second && o.cfg === r.cfg);
  return first.distinct === r.distinct ? [] : [`WRONG: ${r.cfg}: ${first.distinct} states here, ${r.distinct} by tla-checker`];
});

const options = parseOptions(process.argv.slice(2));
const startedAt = performance.now();
const jobs = buildJobs(options.only, options.large === 'yes');
const rows = await runJobs(jobs, Math.min(options.workers, jobs.length));
const columns = ['cfg', 'mutant', 'checker', 'states', 'distinct', 'depth', 'seconds', 'result'];
console.log(`\n${formatTable(columns, rows)}\n`);
const problems = [...findUntakenActions(rows), ...findStateCountMismatches(rows)];
for (const line of problems) console.log(line);
const failureCount = problems.length + rows.filter((r) => r.wrong).length + (jobs.length - rows.length);
const distinct = rows.filter((r) => r.mutant === 'none' && !r.small && !r.against).reduce((n, r) => n + r.distinct, 0);
console.log(`${distinct} distinct states of models that hold; ${rows.filter((r) => r.violates).length} mutants; ` +
  `${((performance.now() - startedAt) / 1000).toFixed(0)} s; ${failureCount ? `${failureCount} WRONG` : 'all as it must be'}`);
process.exit(failureCount ? 1 : 0);
