// Replays traces in a module that has the constant Trace and the variable at.

import { Explorer, loadModule } from './checker/explore.mjs';
import { compile } from './checker/compile.mjs';
import { fromJS } from './checker/values.mjs';
import { readModule } from './specs.mjs';

// newReplayer compiles a module and returns a function that replays traces in it.
export function newReplayer(name, invariants) {
  const module = loadModule(name, readModule);
  const code = compile(module, { invariants, init: module.init, next: module.next, actions: [] });
  return (trace, constants) => replay(module.variables, code, trace, constants);
}

const maxStatesShown = 3;

// replay returns the number of accepted events. If an event is rejected, it also returns the reason
// and the preceding states.
function replay(variables, code, trace, constants) {
  const given = { ...constants, Trace: trace };
  const explorer = new Explorer(variables, code(new Map(Object.entries(given).map(([k, v]) => [k, fromJS(v)]))));
  const { violated } = explorer.explore();
  const at = variables.indexOf('at');
  const last = explorer.states.at(-1);
  if (!violated && last[at] === trace.length) return { played: trace.length };
  const before = explorer.states.slice(-maxStatesShown).map((state) => explorer.formatState(state)).join('then\n');
  return violated ? { played: last[at] - 1, why: `violates ${violated}`, before } : { played: last[at], why: 'is no step', before };
}
