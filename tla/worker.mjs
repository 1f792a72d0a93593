// Checks one configuration in a worker of run.mjs.

import { parentPort, workerData } from 'node:worker_threads';
import { Explorer, compileConfigured, loadModule } from './checker/explore.mjs';
import { composeWithView } from './refinement.mjs';
import { actionsOf, onlyInvariant, read, readModule, withConstants } from './specs.mjs';

const { module, cfg: name, mutant, violates, against, second, with: others = {} } = workerData;
const startedAt = performance.now();
let cfg = withConstants(read(`${name}.cfg`), { ...others, Mutant: `"${mutant}"` });
if (violates && !against) cfg = onlyInvariant(cfg, violates);

function explore() {
  const parsed = loadModule(module, readModule);
  const made = compileConfigured(parsed, cfg, actionsOf(readModule(module)));
  const { variables, code } = against ? composeWithView(parsed, made) : { variables: parsed.variables, code: made.code };
  return new Explorer(variables, code).explore((states) => parentPort.postMessage({ states }));
}

const result = second ? (await import('./second.mjs')).check(readModule(module), cfg) : explore();
parentPort.postMessage({ result: { ...result, seconds: (performance.now() - startedAt) / 1000 } });
