// Checks the specifications with our checker. See jobs.mjs for the options.
//
//   - Every module must satisfy its invariants in each of its configurations.
//   - Each mutant must violate the invariant that it names. Only this invariant is checked.
//   - Each regular configuration must have as many states as TLC found, according to tlc-states.txt.
//   - SessionExpiry must refine SessionView.
//   - Every action must be taken in some configuration.
//
// The program ends with a table. The exit code is 1 if a check failed, and 64 for wrong usage.

import { actionsOf } from './checker/compile.mjs';
import { loadModule } from './checker/explore.mjs';
import { exitWithUsageError, parseOptions, runInWorker, selectJobs } from './jobs.mjs';
import { isLarge, isLiveness, readModule, recordedStateCount, viewOf } from './specs.mjs';
import { formatTable } from './table.mjs';

// buildJobs returns the selected checks, the largest first.
function buildJobs(options) {
  const selected = selectJobs(options).filter(({ cfg }) => !isLiveness(cfg));
  if (options.large || options.mutant) return selected;
  const invariantJobs = selected.filter((job) => !job.violates);
  const refinementJobs = invariantJobs.filter(({ module }) => viewOf[module]).map((job) => ({ ...job, against: viewOf[job.module] }));
  return [...invariantJobs, ...refinementJobs, ...selected.filter((job) => job.violates)];
}

// findProblem returns the problem with a result, or null.
function findProblem(job, result) {
  if (result.error) return result.error;
  if (job.violates) return result.violated === job.violates ? null : 'SURVIVES';
  if (result.violated) return `violates ${result.violated}`;
  if (job.against || isLarge(job.cfg) || Object.keys(job.with).length > 0) return null;
  const recorded = recordedStateCount(job.cfg);
  return result.states === recorded ? null
    : `tlc-states.txt records ${recorded ?? 'no'} states; if the module changed, run make tla-tlc and record the count of TLC`;
}

function buildRow(job, result) {
  const wrong = findProblem(job, result);
  return {
    ...job, taken: result.taken, stuttered: result.stuttered, wrong,
    states: result.transitions ?? '', distinct: result.states ?? 0, depth: result.depth ?? '',
    seconds: (result.seconds ?? 0).toFixed(1),
    result: wrong ? `WRONG: ${wrong}` : job.violates ? `violates ${job.violates}` : job.against ? `obeys ${job.against}` : 'holds',
  };
}

// runJobs distributes the jobs to the workers, and prints the progress every ten seconds.
async function runJobs(list, { workers, mutant }) {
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
      if ((r.wrong || mutant) && result.trace) console.log(`--- how it gets there:\n${result.trace}`);
    }
  }));
  clearInterval(progress);
  return rows.sort((a, b) => list.findIndex((j) => j.cfg === a.cfg && j.mutant === a.mutant) - list.findIndex((j) => j.cfg === b.cfg && j.mutant === b.mutant));
}

// isDeclaredStuttering reports whether an action has the conjunct UNCHANGED vars.
const isDeclaredStuttering = (a) => (a.type === 'let' ? isDeclaredStuttering(a.a)
  : a.type === 'and' ? a.parts.some(isDeclaredStuttering) : a.op === 'UNCHANGED' && a.a.name === 'vars');

// findUntakenActions reports actions that are never taken in a regular configuration. A step that does
// not change the state only counts for an action that declares this, such as a rejection.
function findUntakenActions(rows) {
  return [...new Set(rows.map((r) => r.module))].flatMap((module) => {
    const parsed = loadModule(module, readModule);
    const regular = rows.filter((r) => r.module === module && r.mutant === 'none' && !r.against);
    const never = actionsOf(parsed).filter((name) => !regular.some((r) =>
      r.taken?.[name] || (r.stuttered?.[name] && isDeclaredStuttering(parsed.definitions.get(name).a))));
    return never.length ? [`WRONG: ${module} never takes ${never.join(', ')}`] : [];
  });
}

const options = parseOptions(2 /* workers */);
const startedAt = performance.now();
const jobs = buildJobs(options);
if (jobs.length === 0) exitWithUsageError('nothing matches these options; use tlc.mjs for liveness');
const rows = await runJobs(jobs, options);
const columns = ['cfg', 'mutant', 'states', 'distinct', 'depth', 'seconds', 'result'];
console.log(`\n${formatTable(columns, rows)}\n`);
const isPartial = options.large || options.config || options.mutant;
const problems = isPartial ? [] : findUntakenActions(rows);
for (const line of problems) console.log(line);
const failureCount = problems.length + rows.filter((r) => r.wrong).length + (jobs.length - rows.length);
const distinct = rows.filter((r) => r.mutant === 'none' && !r.against).reduce((n, r) => n + r.distinct, 0);
console.log(`${distinct} distinct states of models that hold; ${rows.filter((r) => r.violates).length} mutants; ` +
  `${((performance.now() - startedAt) / 1000).toFixed(0)} s; ${failureCount ? `${failureCount} WRONG` : 'all as it must be'}`);
process.exit(failureCount ? 1 : 0);
