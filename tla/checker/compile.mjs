// Compiles definitions to JavaScript. An expression becomes an expression. An action becomes
// statements that enumerate its choices, and execute the statements after it for each choice that
// satisfies the action. The variable with number i is u<i> before the step and p<i> after it. p<i> is
// undefined until the action determines its value.

import { library } from './library.mjs';
import { setOf } from './values.mjs';

const nativeOperators = {
  '+': '+', '-': '-', '*': '*', '<': '<', '>': '>', '<=': '<=', '=<': '<=', '>=': '>=', '<=>': '===',
};
const libraryOperators = {
  '..': (a, b) => `V.range(${a}, ${b})`,
  '%': (a, b) => `V.modulo(${a}, ${b})`,
  '\\div': (a, b) => `Math.floor(${a} / ${b})`,
  '=': (a, b) => `V.equal(${a}, ${b})`,
  '#': (a, b) => `!V.equal(${a}, ${b})`,
  '\\cup': (a, b) => `V.union(${a}, ${b})`,
  '\\cap': (a, b) => `V.filterByMembership(${a}, ${b}, true)`,
  '\\': (a, b) => `V.filterByMembership(${a}, ${b}, false)`,
  '\\o': (a, b) => `V.sequence([...V.elements(${a}), ...V.elements(${b})])`,
  '=>': (a, b) => `(!${a} || ${b})`,
};
const builtInFunctions = {
  Len: (s) => `V.length(${s})`,
  Cardinality: (s) => `V.items(${s}).length`,
  Head: (s) => `V.apply(${s}, 1)`,
  Tail: (s) => `V.sequence(V.elements(${s}).slice(1))`,
  Append: (s, v) => `V.sequence([...V.elements(${s}), ${v}])`,
};
const infiniteSets = new Set(['Nat', 'Int', 'STRING', 'Seq']);

// The kinds of expressions whose constant values are built only once, and those that enumerate sets.
const cacheableKinds = new Set(['set', 'sequence', 'record', 'records', 'product', 'function', 'functions', 'map', 'filter']);
const enumeratingKinds = new Set(['all', 'some', 'choose', 'map', 'filter', 'function']);

// Levels: an expression of level 0 is constant, 1 depends on a state, 2 on a step.
class Compiler {
  constructor({ definitions, constants, variables }, actions) {
    this.definitions = definitions;
    this.constants = new Set(constants);
    this.variables = new Map(variables.map((name, i) => [name, i]));
    this.actions = new Set(actions);
    this.levels = new Map();
    this.prelude = [];
    this.compiledByName = new Map();
    this.nameCount = 0;
  }

  freshName(name) {
    return `${name}_${this.nameCount++}`;
  }

  levelOf(a) {
    if (Array.isArray(a)) return Math.max(0, ...a.map((x) => this.levelOf(x)));
    if (a === null || typeof a !== 'object') return 0;
    if (a.type === 'prime' || (a.type === 'prefix' && a.op === 'UNCHANGED')) return 2;
    let level = Math.max(0, ...Object.values(a).map((x) => this.levelOf(x)));
    if (a.type === 'name') {
      if (this.variables.has(a.name)) return 1;
      const d = this.definitions.get(a.name);
      if (d && !this.levels.has(a.name)) {
        this.levels.set(a.name, 0);
        this.levels.set(a.name, this.levelOf(d.a));
      }
      level = Math.max(level, d ? this.levels.get(a.name) : 0);
    }
    return level;
  }

  // bind returns a name for the variable of a quantifier, and the scope that contains it.
  bind(env, name) {
    const js = this.freshName(name);
    return [js, new Map(env).set(name, js)];
  }

  // compileLet compiles local definitions, which have no parameters.
  compileLet(a, env) {
    let inner = env;
    let written = '';
    for (const d of a.definitions) {
      if (d.params.length > 0) this.fail(a);
      const body = this.compileExpr(d.a, inner);
      const [js, next] = this.bind(inner, d.name);
      inner = next;
      written += `const ${js} = ${body}; `;
    }
    return [inner, written];
  }

  // compileBounds nests the code for several bounds.
  compileBounds([first, ...rest], env, each, done) {
    const [js, inner] = this.bind(env, first.name);
    const set = this.compileExpr(first.set, env);
    return each(set, js, rest.length ? this.compileBounds(rest, inner, each, done) : done(inner), rest.length > 0);
  }

  // compileExpr compiles an expression. The code evaluates constant ones only once, at the first use.
  compileExpr(a, env) {
    if (!cacheableKinds.has(a.type) || this.levelOf(a) > 0 || this.namesIn(a).some((name) => env.has(name))) {
      return this.compileUncached(a, env);
    }
    const once = this.freshName('once');
    this.prelude.push(`let ${once};`);
    return `(${once} ??= ${this.compileUncached(a, env)})`;
  }

  // namesIn returns all names in an expression.
  namesIn(a) {
    if (a === null || typeof a !== 'object') return [];
    return [...(a.type === 'name' ? [a.name] : a.type === 'old' ? ['@'] : []), ...Object.values(a).flatMap((x) => this.namesIn(x))];
  }

  compileUncached(a, env) {
    const e = (x) => this.compileExpr(x, env);
    switch (a.type) {
      case 'value': return JSON.stringify(a.value);
      case 'old': return env.get('@');
      case 'name': return this.compileName(a, env);
      case 'prime': return `V.known(p${this.variables.get(a.a.name) ?? this.fail(a)}, ${JSON.stringify(a.a.name)})`;
      case 'and': return `(${a.parts.map(e).join(' && ')})`;
      case 'or': return `(${a.parts.map(e).join(' || ')})`;
      case 'binary': return this.compileBinary(a, env);
      case 'prefix': return this.compilePrefix(a, env);
      case 'if': return `(${e(a.a)} ? ${e(a.b)} : ${e(a.c)})`;
      case 'case': return `(${a.parts.map((p) => `${e(p.when)} ? ${e(p.then)} : `).join('')}${a.other ? e(a.other) : 'V.fail("no case holds")'})`;
      case 'all': return this.compileBounds(a.bounds, env, (set, x, body) => `V.items(${set}).every((${x}) => ${body})`, (inner) => this.compileExpr(a.a, inner));
      case 'some': return this.compileBounds(a.bounds, env, (set, x, body) => `V.items(${set}).some((${x}) => ${body})`, (inner) => this.compileExpr(a.a, inner));
      case 'choose': return this.compileBounds(a.bounds, env, (set, x, body) => `V.chosen(V.items(${set}).find((${x}) => ${body}))`, (inner) => this.compileExpr(a.a, inner));
      case 'filter': return this.compileBounds(a.bounds, env, (set, x, body) => `V.filter(${set}, (${x}) => ${body})`, (inner) => this.compileExpr(a.a, inner));
      case 'map': return `V.setOf(${this.compileBounds(a.bounds, env, (set, x, body, more) => `V.items(${set}).${more ? 'flatMap' : 'map'}((${x}) => ${body})`, (inner) => this.compileExpr(a.a, inner))})`;
      case 'set': return `V.setOf([${a.parts.map(e).join(', ')}])`;
      case 'sequence': return `V.sequence([${a.parts.map(e).join(', ')}])`;
      case 'apply': return a.args.reduce((f, x) => `V.apply(${f}, ${e(x)})`, e(a.f));
      case 'record': return `V.functionOf(${this.compileFields(a, e)})`;
      case 'records': return `V.productOf(${this.compileFields(a, e)})`;
      case 'product': return `V.productOf(V.range(1, ${a.parts.length}), [${a.parts.map(e).join(', ')}])`;
      case 'function': return this.compileBounds(a.bounds, env, (set, x, body, more) => (more ? this.fail(a) : `V.mapToFunction(${set}, (${x}) => ${body})`), (inner) => this.compileExpr(a.a, inner));
      case 'functions': return `V.functionsOf(${e(a.a)}, ${e(a.b)})`;
      case 'except': return this.compileExcept(a, env);
      case 'let': {
        const [inner, written] = this.compileLet(a, env);
        return `(() => { ${written} return ${this.compileExpr(a.a, inner)}; })()`;
      }
      default: return this.fail(a);
    }
  }

  fail(a) {
    throw new Error(`not understood here: ${JSON.stringify(a).slice(0, 200)}`);
  }

  compileBinary(a, env) {
    const left = this.compileExpr(a.a, env);
    if (a.op === '\\in') return this.compileMembership(left, a.b, env);
    if (a.op === '\\notin') return `!${this.compileMembership(left, a.b, env)}`;
    if (a.op === '\\subseteq') return `V.items(${left}).every(${this.compileMemberTest(a.b, env)})`;
    const right = this.compileExpr(a.b, env);
    return nativeOperators[a.op] ? `(${left} ${nativeOperators[a.op]} ${right})` : libraryOperators[a.op](left, right);
  }

  // isSymbolic reports whether membership in a set is tested without building the set.
  isSymbolic(a) {
    switch (a.type) {
      case 'functions': case 'records': case 'product': return true;
      case 'prefix': return a.op === 'SUBSET';
      case 'filter': return this.isSymbolic(a.bounds[0].set);
      case 'binary': return a.op === '..' || (['\\cup', '\\cap', '\\'].includes(a.op) && (this.isSymbolic(a.a) || this.isSymbolic(a.b)));
      case 'name': return this.definitions.has(a.name) ? this.isSymbolic(this.definitions.get(a.name).a) : infiniteSets.has(a.name);
      default: return false;
    }
  }

  // compileMemberTest compiles a set to a predicate for its elements.
  compileMemberTest(set, env) {
    const x = this.freshName('x');
    return `((${x}) => ${this.compileMembership(x, set, env)})`;
  }

  // compileMembership compiles x \in set, where x is already compiled.
  compileMembership(x, set, env) {
    const e = (a) => this.compileExpr(a, env);
    const test = (a) => this.compileMemberTest(a, env);
    if (!this.isSymbolic(set) || env.has(set.name)) return `V.has(${e(set)}, ${x})`;
    switch (set.op ?? set.type) {
      case 'functions': return `V.isFunctionOn(${x}, ${e(set.a)}, ${test(set.b)})`;
      case 'records': return `V.isRecordOf(${x}, ${this.compileFields(set, test)})`;
      case 'product': return `V.isTupleOf(${x}, [${set.parts.map(test).join(', ')}])`;
      case 'SUBSET': return `V.items(${x}).every(${test(set.a)})`;
      case '..': return `V.isInRange(${x}, ${e(set.a)}, ${e(set.b)})`;
      case '\\cup': { // TLC tests an explicit set first, which matters if the types differ
        const parts = this.isSymbolic(set.b) ? [set.a, set.b] : [set.b, set.a];
        return `(${parts.map((part) => this.compileMembership(x, part, env)).join(' || ')})`;
      }
      case '\\cap': return `(${this.compileMembership(x, set.a, env)} && ${this.compileMembership(x, set.b, env)})`;
      case '\\': return `(${this.compileMembership(x, set.a, env)} && !${this.compileMembership(x, set.b, env)})`;
      case 'filter': return this.compileFilterMembership(x, set, env);
      default: return this.compileNamedMembership(x, set, env);
    }
  }

  compileFilterMembership(x, { bounds: [{ name, set }], a }, env) {
    const [js, inner] = this.bind(env, name);
    return `((${js}) => ${this.compileMembership(js, set, env)} && ${this.compileExpr(a, inner)})(${x})`;
  }

  compileNamedMembership(x, { name, args }, env) {
    const d = this.definitions.get(name);
    if (!d && name === 'Seq') return `V.isSequenceOf(${x}, ${this.compileMemberTest(args[0], env)})`;
    if (!d) return name === 'STRING' ? `V.isString(${x})` : `V.isInRange(${x}, ${name === 'Nat' ? 0 : -Infinity}, Infinity)`;
    const key = `member ${name}`;
    if (!this.compiledByName.has(key)) {
      const [params, inner] = this.bindParams(d);
      this.compiledByName.set(key, `const M_${name} = (${['x', ...params]}) => ${this.compileMembership('x', d.a, inner)};`);
    }
    return `M_${name}(${[x, ...args.map((a) => this.compileExpr(a, env))].join(', ')})`;
  }

  compilePrefix(a, env) {
    const x = a.op === 'UNCHANGED' ? null : this.compileExpr(a.a, env);
    switch (a.op) {
      case '~': return `!${x}`;
      case '-': return `(-${x})`;
      case 'DOMAIN': return `${x}.domain`;
      case 'SUBSET': return `V.subsets(${x})`;
      case 'UNION': return `V.setOf(V.items(${x}).flatMap(V.items))`;
      default: return `(${this.unchangedVariables(a.a).map((i) => `p${i} === u${i}`).join(' && ')})`;
    }
  }

  // compileFields compiles two arguments: the set of a record's field names, and an array of its fields.
  compileFields(a, compileField) {
    const names = setOf(a.fields.map((f) => f.name));
    const at = this.freshName('names');
    this.prelude.push(`const ${at} = V.setOf(${JSON.stringify(names.items)});`);
    return `${at}, [${names.items.map((n) => compileField(a.fields.find((f) => f.name === n).a)).join(', ')}]`;
  }

  compileExcept(a, env) {
    return a.changes.reduce((f, change) => {
      const old = this.freshName('old');
      return `V.except(${f}, [${change.path.map((x) => this.compileExpr(x, env)).join(', ')}], (${old}) => ${this.compileExpr(change.a, new Map(env).set('@', old))})`;
    }, this.compileExpr(a.a, env));
  }

  compileName(a, env) {
    const { name } = a;
    if (env.has(name)) return env.get(name);
    if (this.variables.has(name)) return `u${this.variables.get(name)}`;
    if (this.constants.has(name)) return `C_${name}`;
    const args = a.args.map((x) => this.compileExpr(x, env));
    const d = this.definitions.get(name);
    if (!d && infiniteSets.has(name)) throw new Error(`${name} is infinite and can only be used to test membership`);
    if (!d) return builtInFunctions[name] ? builtInFunctions[name](...args) : this.fail(a);
    if (!this.compiledByName.has(name)) {
      this.compiledByName.set(name, '');
      const [params, inner] = this.bindParams(d);
      const body = this.compileExpr(d.a, inner);
      this.compiledByName.set(name, this.levelOf(d.a) === 0 && this.enumeratesSets(d.a)
        ? `const E_${name} = V.memoize(${params.length}, (${params}) => ${body});`
        : `const E_${name} = (${params}) => ${body};`);
    }
    return `E_${name}(${args.join(', ')})`;
  }

  enumeratesSets(a) {
    return a !== null && typeof a === 'object' && (enumeratingKinds.has(a.type) || Object.values(a).some((x) => this.enumeratesSets(x)));
  }

  bindParams(d) {
    const inner = new Map();
    for (const p of d.params) inner.set(p, this.freshName(p));
    return [[...inner.values()], inner];
  }

  // unchangedVariables returns the variables of a tuple, which may be given by its name.
  unchangedVariables(a) {
    if (a.type === 'sequence') return a.parts.flatMap((p) => this.unchangedVariables(p));
    if (a.type === 'name' && this.variables.has(a.name)) return [this.variables.get(a.name)];
    return a.type === 'name' && this.definitions.has(a.name) ? this.unchangedVariables(this.definitions.get(a.name).a) : this.fail(a);
  }

  assignPrimed(i, value, then) {
    const [was, to] = [this.freshName('was'), this.freshName('to')];
    return `const ${was} = p${i}, ${to} = ${value}; if (${was} === undefined || ${was} === ${to}) { p${i} = ${to}; ${then()} p${i} = ${was}; }`;
  }

  // shareContinuation compiles the code after several choices only once.
  shareContinuation(then, choices) {
    const on = this.freshName('then');
    return `const ${on} = () => { ${then()} }; ${choices(() => `${on}();`)}`;
  }

  compileAction(a, env, then) {
    if (this.levelOf(a) < 2) return `if (${this.compileExpr(a, env)}) { ${then()} }`;
    switch (a.type) {
      case 'and': {
        const from = (i) => (i === a.parts.length ? then() : this.compileAction(a.parts[i], env, () => from(i + 1)));
        return from(0);
      }
      case 'or': return this.shareContinuation(then, (on) => a.parts.map((p) => `{ ${this.compileAction(p, env, on)} }`).join(' '));
      case 'if': return this.shareContinuation(then, (on) => `if (${this.compileExpr(a.a, env)}) { ${this.compileAction(a.b, env, on)} } else { ${this.compileAction(a.c, env, on)} }`);
      case 'some': return this.shareContinuation(then, (on) => this.compileBounds(a.bounds, env,
        (set, x, body) => `for (const ${x} of V.items(${set})) { ${body} }`, (inner) => this.compileAction(a.a, inner, on)));
      case 'let': {
        const [inner, written] = this.compileLet(a, env);
        return `{ ${written} ${this.compileAction(a.a, inner, then)} }`;
      }
      case 'prefix': {
        if (a.op !== 'UNCHANGED') break;
        const from = ([i, ...rest]) => (i === undefined ? then() : this.assignPrimed(i, `u${i}`, () => from(rest)));
        return from(this.unchangedVariables(a.a));
      }
      case 'binary': {
        if (a.a.type !== 'prime' || !['=', '\\in'].includes(a.op)) break;
        const i = this.variables.get(a.a.a.name) ?? this.fail(a);
        if (a.op === '=') return this.assignPrimed(i, this.compileExpr(a.b, env), then);
        const x = this.freshName('x');
        return this.shareContinuation(then, (on) =>
          `for (const ${x} of V.items(${this.compileExpr(a.b, env)})) { ${this.assignPrimed(i, x, on)} }`);
      }
      case 'name': return this.compileActionCall(a, env, then);
      default:
    }
    return `if (${this.compileExpr(a, env)}) { ${then()} }`;
  }

  // compileActionCall compiles a call of another action. The code records the outermost named action.
  compileActionCall(a, env, then) {
    const d = this.definitions.get(a.name) ?? this.fail(a);
    const key = `step ${a.name}`;
    if (!this.compiledByName.has(key)) {
      this.compiledByName.set(key, '');
      const [params, inner] = this.bindParams(d);
      const body = this.compileAction(d.a, inner, () => 'then();');
      this.compiledByName.set(key, `const A_${a.name} = (${[...params, 'then'].join(', ')}) => { ${body} };`);
    }
    const call = `A_${a.name}(${[...a.args.map((x) => this.compileExpr(x, env)), `() => { ${then()} }`].join(', ')});`;
    if (!this.actions.has(a.name)) return call;
    const outer = this.freshName('outer');
    return `const ${outer} = taken; taken ??= ${JSON.stringify(a.name)}; ${call} taken = ${outer};`;
  }
}

// initAsAction converts the predicate of the initial states into an action that generates them. It replaces
// names by their definitions, which are predicates of the initial states as well.
function initAsAction(a, module) {
  if (Array.isArray(a)) return a.map((x) => initAsAction(x, module));
  if (a === null || typeof a !== 'object') return a;
  if (a.type === 'name' && module.variables.includes(a.name)) return { type: 'prime', a };
  const d = a.type === 'name' && a.args.length === 0 && module.definitions.get(a.name);
  return d ? initAsAction(d.a, module) : Object.fromEntries(Object.entries(a).map(([k, v]) => [k, initAsAction(v, module)]));
}

// actionsOf returns the names of the actions in Next. A disjunction of named actions counts as those
// actions. It throws if Next allows a step that belongs to no named action.
export function actionsOf(module) {
  const c = new Compiler(module, []);
  const collect = (a) => {
    if (a.type === 'some') return collect(a.a);
    if (a.type === 'or') return a.parts.flatMap(collect);
    if (a.type === 'and') {
      const steps = a.parts.filter((part) => c.levelOf(part) === 2);
      return steps.length === 1 ? collect(steps[0]) : [null];
    }
    if (a.type !== 'name' || c.levelOf(a) < 2) return [null];
    const body = module.definitions.get(a.name).a;
    const parts = body.type === 'or' ? collect(body) : [null];
    return parts.includes(null) ? [a.name] : parts;
  };
  const actions = collect(module.definitions.get('Next').a);
  if (actions.includes(null)) throw new Error('each disjunct of Next must call exactly one named action');
  return [...new Set(actions)];
}

// evaluate returns the value of an expression without names.
export function evaluate(a) {
  const c = new Compiler({ definitions: new Map(), constants: [], variables: [] }, []);
  const text = c.compileExpr(a, new Map());
  return new Function('V', `${c.prelude.join('\n')} return ${text};`)(library);
}

// compile returns a function that takes the values of the module's constants by name. Its result has
// three functions. begin and step pass each successor state to "to", with the name of the action.
// violatedInvariant returns the name of an invariant that a state violates, or null.
export function compile(module, { invariants, init, next, actions }) {
  const c = new Compiler(module, actions);
  const count = module.variables.length;
  const joinPerVariable = (of) => Array.from({ length: count }, (_, i) => of(i)).join(', ');
  const none = new Map();
  const out = () => `out([${joinPerVariable((i) => `p${i}`)}], taken ?? 'Init');`;
  const given = module.constants.map((name) => `const C_${name} = given.get(${JSON.stringify(name)});`);
  const begin = c.compileAction(initAsAction(module.definitions.get(init).a, module), none, out);
  const step = c.compileAction({ type: 'name', name: next, args: [] }, none, out);
  const checks = invariants.map((name) => `if (!${c.compileExpr({ type: 'name', name, args: [] }, none)}) return ${JSON.stringify(name)};`);
  const make = new Function('V', 'given', `'use strict';
    let ${joinPerVariable((i) => `u${i}`)}; let ${joinPerVariable((i) => `p${i}`)}; let taken = null; let out;
    ${[...c.prelude, ...given, ...c.compiledByName.values()].join('\n')}
    const be = (state) => { [${joinPerVariable((i) => `u${i}`)}] = state; };
    return {
      begin(to) { out = to; ${begin} },
      step(state, to) { out = to; be(state); ${step} },
      violatedInvariant(state) { be(state); ${checks.join('\n')} return null; },
    };`);
  return (constants) => {
    for (const name of module.constants) if (!constants.has(name)) library.fail(`the constant ${name} has no value`);
    return make(library, constants);
  };
}
