// Searches all states of a module in breadth-first order, until one violates an invariant.

import { compile, evaluate } from './compile.mjs';
import { parseConfiguration } from './configuration.mjs';
import { parseModule } from './parse.mjs';
import { checkWellFormed } from './strict.mjs';
import { HashTable, formatValue } from './values.mjs';

// loadModule combines a module with the modules of this project that it extends.
export function loadModule(name, read) {
  const module = parseModule(read(name));
  const known = new Map();
  const extended = module.extends.filter((m) => !standardModules.has(m)).map((other) => loadModule(other, read));
  for (const b of extended) {
    for (const [k, params] of b.known) known.set(k, params);
    module.extends = [...module.extends, ...b.extends];
  }
  module.known = checkWellFormed(module, known);
  for (const b of extended) {
    module.constants.unshift(...b.constants);
    module.variables.unshift(...b.variables);
    module.definitions = new Map([...b.definitions, ...module.definitions]);
  }
  return module;
}
const standardModules = new Set(['Naturals', 'Integers', 'Sequences', 'FiniteSets']);

// compileConfigured compiles a module for a configuration. It also returns the values of the constants.
export function compileConfigured(module, text, actions) {
  const cfg = parseConfiguration(text);
  const body = (name) => {
    const definition = module.definitions.get(name);
    if (definition?.params.length !== 0) throw new Error(`the module has no definition ${name} without parameters`);
    return definition.a;
  };
  if (cfg.specification && cfg.specification !== 'Spec') throw new Error('the specification must be named Spec');
  const constants = new Map();
  for (const [name, { value, definition }] of cfg.constants) {
    if (!module.constants.includes(name)) throw new Error(`the module has no constant ${name}`);
    constants.set(name, definition ? evaluate(body(definition)) : value);
  }
  return { code: compile(module, { init: module.init, next: module.next, ...cfg, actions })(constants), constants };
}

export class Explorer {
  // code is the compiled module that has these variables.
  constructor(variables, code) {
    this.variables = variables;
    this.code = code;
    this.visited = new HashTable();
    this.states = [];
    this.parentIndexes = []; // the state from which each one was found first
    this.parentActions = [];
    this.depths = [];
    this.taken = {}; // for each action, the number of steps that changed the state
    this.stuttered = {}; // and the number of those that did not
    this.transitions = 0;
  }

  // explore ends when it has found all states, or one that violates an invariant. It regularly calls
  // progress with the number of states so far.
  explore(progress = () => {}) {
    let index = -1;
    const out = (state, action) => {
      this.transitions++;
      if (index >= 0) {
        const counts = state.some((v, i) => v !== this.states[index][i]) ? this.taken : this.stuttered;
        counts[action] = (counts[action] ?? 0) + 1;
      }
      const missing = state.indexOf(undefined);
      if (missing >= 0) throw new Error(`${action} says nothing of ${this.variables[missing]}'`);
      const slot = this.visited.findSlot(state, 0);
      if (slot >= 0) return;
      this.visited.put(slot, state, 0, null);
      this.states.push(state);
      this.parentIndexes.push(index);
      this.parentActions.push(action);
      this.depths.push(index < 0 ? 1 : this.depths[index] + 1);
    };
    this.code.begin(out);
    let checked = 0;
    for (index = 0; ; index++) {
      for (; checked < this.states.length; checked++) {
        const violated = this.code.violatedInvariant(this.states[checked]);
        if (violated) return this.buildResult(violated, checked);
      }
      if (index === this.states.length) return this.buildResult(null);
      this.code.step(this.states[index], out);
      if (index % 1000 === 0) progress(this.states.length);
    }
  }

  buildResult(violated, index) {
    return {
      states: this.states.length, transitions: this.transitions, taken: this.taken, stuttered: this.stuttered,
      depth: this.depths.at(-1) ?? 0, violated, trace: violated ? this.formatPathTo(index) : null,
    };
  }

  // formatPathTo describes the path to a state.
  formatPathTo(index) {
    const list = [];
    for (; index >= 0; index = this.parentIndexes[index]) list.unshift(index);
    return list.map((i, n) => `State ${n + 1}: ${this.parentActions[i]}\n${this.formatState(this.states[i])}`).join('\n');
  }

  formatState(state) {
    return state.map((v, i) => `  ${this.variables[i]} = ${formatValue(v)}\n`).join('');
  }
}
