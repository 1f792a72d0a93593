// Searches all states of a module in breadth-first order, until one violates an invariant.

import { compile, evaluate } from './compile.mjs';
import { parseConfiguration } from './configuration.mjs';
import { parseModule } from './parse.mjs';
import { reject } from './strict.mjs';
import { Table, show } from './values.mjs';

// together combines a module with the modules of this project that it extends.
export function together(name, read) {
  const module = parseModule(read(name));
  const known = new Map();
  const below = module.extends.filter((m) => !standard.has(m)).map((other) => together(other, read));
  for (const b of below) {
    for (const [k, params] of b.known) known.set(k, params);
    module.extends = [...module.extends, ...b.extends];
  }
  module.known = reject(module, known);
  for (const b of below) {
    module.constants.unshift(...b.constants);
    module.variables.unshift(...b.variables);
    module.definitions = new Map([...b.definitions, ...module.definitions]);
  }
  return module;
}
const standard = new Set(['Naturals', 'Integers', 'Sequences', 'FiniteSets']);

// configured compiles a module for a configuration. It also returns the values of the constants.
export function configured(module, text, actions) {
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
    this.seen = new Table();
    this.states = [];
    this.from = []; // the index of the state from which each one was found first; by has the action
    this.by = [];
    this.depths = [];
    this.taken = {};
    this.transitions = 0;
  }

  // explore ends when it has found all states, or one that violates an invariant. It regularly calls
  // progress with the number of states so far.
  explore(progress = () => {}) {
    let at = -1;
    const out = (state, action) => {
      this.transitions++;
      if (at >= 0) this.taken[action] = (this.taken[action] ?? 0) + 1;
      const missing = state.indexOf(undefined);
      if (missing >= 0) throw new Error(`${action} says nothing of ${this.variables[missing]}'`);
      const place = this.seen.place(state, 0);
      if (place >= 0) return;
      this.seen.put(place, state, 0, null);
      this.states.push(state);
      this.from.push(at);
      this.by.push(action);
      this.depths.push(at < 0 ? 1 : this.depths[at] + 1);
    };
    this.code.begin(out);
    let checked = 0;
    for (at = 0; ; at++) {
      for (; checked < this.states.length; checked++) {
        const violated = this.code.broken(this.states[checked]);
        if (violated) return this.result(violated, checked);
      }
      if (at === this.states.length) return this.result(null);
      this.code.step(this.states[at], out);
      if (at % 1000 === 0) progress(this.states.length);
    }
  }

  result(violated, at) {
    return {
      states: this.states.length, transitions: this.transitions, taken: this.taken,
      depth: this.depths.at(-1) ?? 0, violated, trace: violated ? this.behaviour(at) : null,
    };
  }

  // behaviour describes the path to a state.
  behaviour(at) {
    const list = [];
    for (; at >= 0; at = this.from[at]) list.unshift(at);
    return list.map((i, n) => `State ${n + 1}: ${this.by[i]}\n${this.written(this.states[i])}`).join('\n');
  }

  written(state) {
    return state.map((v, i) => `  ${this.variables[i]} = ${show(v)}\n`).join('');
  }
}
