// Checks one job of jobs.mjs in a worker thread.

import { parentPort, workerData as job } from 'node:worker_threads';
import { actionsOf } from './checker/compile.mjs';
import { Explorer, compileConfigured, loadModule } from './checker/explore.mjs';
import { prepareJob } from './jobs.mjs';
import { composeWithView } from './refinement.mjs';
import { withoutLiveness } from './specs.mjs';

const { module, against } = job;
const startedAt = performance.now();
const { cfg, sources } = prepareJob(job);
const readModule = (name) => withoutLiveness(sources.get(name));

function explore() {
  const parsed = loadModule(module, readModule);
  const made = compileConfigured(parsed, cfg, actionsOf(parsed));
  const { variables, code } = against ? composeWithView(parsed, made) : { variables: parsed.variables, code: made.code };
  return new Explorer(variables, code).explore((states) => parentPort.postMessage({ states }));
}

const result = explore();
parentPort.postMessage({ result: { ...result, seconds: (performance.now() - startedAt) / 1000 } });
