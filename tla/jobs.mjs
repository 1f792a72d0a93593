// The options and jobs that run.mjs and tlc.mjs share. A job checks one configuration of a module,
// with or without a mutant.

import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Worker } from 'node:worker_threads';
import { applyEdits, mutantsOf, readSources } from './edits.mjs';
import {
  configurations, isLarge, moduleOf, modules, parseConstants, propertiesOf, read, specDir, viewOf, withChecks, withConstants,
} from './specs.mjs';

const usage = `options:
  --only MODULE            check one module
  --config NAME            check one configuration, without mutants
  --mutant NAME            check one mutant and print its counterexample
  --with 'A = 1; B = {2}'  override constants
  --large                  check the large configurations instead of the others
  --workers N              the number of threads`;

export function exitWithUsageError(why) {
  console.error(`${why}\n${usage}`);
  process.exit(64);
}

export function parseOptions(defaultWorkers) {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean' }];
  try {
    const { values } = parseArgs({
      options: { only: text, config: text, mutant: text, with: text, workers: text, large: flag },
    });
    const workers = Number(values.workers ?? defaultWorkers);
    if (!(workers >= 1)) throw new Error('--workers must be at least 1');
    if (values.only && !modules().includes(values.only)) throw new Error(`unknown module ${values.only}; choose from ${modules().join(', ')}`);
    return { ...values, workers, with: parseConstants(values.with) };
  } catch (e) {
    return exitWithUsageError(e.message);
  }
}

// jobsOf returns a job for each configuration and each mutant of a module.
export const jobsOf = (module) => [
  ...configurations().filter((cfg) => moduleOf(cfg) === module).map((cfg) => ({ module, cfg, mutant: 'none' })),
  ...mutantsOf(module).map(({ name, ...rest }) => (
    { module, mutant: name, ...rest, against: rest.violates === viewOf[module] ? rest.violates : undefined })),
];

// selectJobs returns the jobs that match the options.
export function selectJobs({ only, config, mutant, large = false, with: constants }) {
  const isSelected = (job) => {
    if (mutant) return job.mutant === mutant && (!config || job.cfg === config);
    return config ? job.cfg === config && !job.violates : isLarge(job.cfg) === large;
  };
  return (only ? [only] : modules()).flatMap(jobsOf).filter(isSelected).map((job) => ({ ...job, with: { ...job.with, ...constants } }));
}

// prepareJob returns the text of a job's configuration, and the text of its modules by name. A mutant
// is only checked against the invariant or property that it must violate.
export function prepareJob({ module, cfg: name, mutant, violates, against, edits = [], with: constants = {} }) {
  let cfg = withConstants(read(`${name}.cfg`), constants);
  if (violates && !against) cfg = withChecks(cfg, propertiesOf(cfg).includes(violates) ? 'PROPERTIES' : 'INVARIANTS', [violates]);
  return { cfg, sources: applyEdits(readSources(module), mutant, edits) };
}

// runInWorker runs a job with our checker, in a separate worker so that its memory is freed afterward.
export function runInWorker(job, onProgress = () => {}) {
  return new Promise((resolve) => {
    const worker = new Worker(join(specDir, 'worker.mjs'), { workerData: job, resourceLimits: { maxOldGenerationSizeMb: 8000 } });
    const end = (result) => worker.terminate().then(() => resolve(result));
    worker.on('error', (e) => end({ error: e.message }));
    worker.on('message', (m) => (m.result ? end(m.result) : onProgress(m.states)));
  });
}
