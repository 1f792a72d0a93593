// Compiles definitions to JavaScript. An expression becomes an expression. An action becomes
// statements that enumerate its choices, and execute the statements after it for each choice that
// satisfies the action. The variable with number i is u<i> before the step and p<i> after it. p<i> is
// undefined until the action determines its value.

import { library } from './library.mjs';
import { setOf } from './values.mjs';

const simple = {
  '+': '+', '-': '-', '*': '*', '<': '<', '>': '>', '<=': '<=', '=<': '<=', '>=': '>=', '=': '===', '#': '!==', '<=>': '===',
};
const called = {
  '..': (a, b) => `V.range(${a}, ${b})`,
  '%': (a, b) => `V.modulo(${a}, ${b})`,
  '\\div': (a, b) => `Math.floor(${a} / ${b})`,
  '\\in': (a, b) => `V.has(${b}, ${a})`,
  '\\notin': (a, b) => `!V.has(${b}, ${a})`,
  '\\subseteq': (a, b) => `V.items(${a}).every((x) => V.has(${b}, x))`,
  '\\cup': (a, b) => `V.cup(${a}, ${b})`,
  '\\cap': (a, b) => `V.only(${a}, ${b}, true)`,
  '\\': (a, b) => `V.only(${a}, ${b}, false)`,
  '\\o': (a, b) => `V.sequence([...V.elements(${a}), ...V.elements(${b})])`,
  '=>': (a, b) => `(!${a} || ${b})`,
};
const builtIn = {
  Len: (s) => `V.length(${s})`,
  Cardinality: (s) => `V.items(${s}).length`,
  Head: (s) => `V.apply(${s}, 1)`,
  Tail: (s) => `V.sequence(V.elements(${s}).slice(1))`,
  Append: (s, v) => `V.sequence([...V.elements(${s}), ${v}])`,
};

// The kinds of expressions whose constant values are built only once, and those that enumerate sets.
const made = new Set(['set', 'sequence', 'record', 'function', 'functions', 'map', 'filter']);
const searches = new Set(['all', 'some', 'choose', 'map', 'filter', 'function']);

// Levels: an expression of level 0 is constant, 1 depends on a state, 2 on a step.
class Compiler {
  constructor({ definitions, constants, variables }, actions) {
    this.definitions = definitions;
    this.constants = new Set(constants);
    this.variables = new Map(variables.map((name, i) => [name, i]));
    this.actions = new Set(actions);
    this.levels = new Map();
    this.first = [];          // declarations that come first
    this.written = new Map(); // compiled operators by name
    this.used = 0;
  }

  fresh(name) {
    return `${name}_${this.used++}`;
  }

  levelOf(a) {
    if (Array.isArray(a)) return Math.max(0, ...a.map((x) => this.levelOf(x)));
    if (a === null || typeof a !== 'object') return 0;
    if (a.is === 'prime' || (a.is === 'prefix' && a.op === 'UNCHANGED')) return 2;
    let level = Math.max(0, ...Object.values(a).map((x) => this.levelOf(x)));
    if (a.is === 'name') {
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
    const js = this.fresh(name);
    return [js, new Map(env).set(name, js)];
  }

  // let compiles local definitions, which have no parameters.
  let(a, env) {
    let inner = env;
    let written = '';
    for (const d of a.definitions) {
      if (d.params.length > 0) this.fail(a);
      const body = this.expression(d.a, inner);
      const [js, next] = this.bind(inner, d.name);
      inner = next;
      written += `const ${js} = ${body}; `;
    }
    return [inner, written];
  }

  // over nests the code for several bounds.
  over([first, ...rest], env, each, done) {
    const [js, inner] = this.bind(env, first.name);
    const set = this.expression(first.set, env);
    return each(set, js, rest.length ? this.over(rest, inner, each, done) : done(inner), rest.length > 0);
  }

  // expression compiles an expression. The code evaluates constant ones only once, at the first use.
  expression(a, env) {
    if (!made.has(a.is) || this.levelOf(a) > 0 || this.names(a).some((name) => env.has(name))) return this.inPlace(a, env);
    const once = this.fresh('once');
    this.first.push(`let ${once};`);
    return `(${once} ??= ${this.inPlace(a, env)})`;
  }

  // names returns all names in an expression.
  names(a) {
    if (a === null || typeof a !== 'object') return [];
    return [...(a.is === 'name' ? [a.name] : a.is === 'old' ? ['@'] : []), ...Object.values(a).flatMap((x) => this.names(x))];
  }

  inPlace(a, env) {
    const e = (x) => this.expression(x, env);
    switch (a.is) {
      case 'value': return JSON.stringify(a.value);
      case 'old': return env.get('@');
      case 'name': return this.name(a, env);
      case 'prime': return `V.known(p${this.variables.get(a.a.name) ?? this.fail(a)}, ${JSON.stringify(a.a.name)})`;
      case 'and': return `(${a.parts.map(e).join(' && ')})`;
      case 'or': return `(${a.parts.map(e).join(' || ')})`;
      case 'binary': return simple[a.op] ? `(${e(a.a)} ${simple[a.op]} ${e(a.b)})` : called[a.op](e(a.a), e(a.b));
      case 'prefix': return this.prefix(a, env);
      case 'if': return `(${e(a.a)} ? ${e(a.b)} : ${e(a.c)})`;
      case 'case': return `(${a.parts.map((p) => `${e(p.when)} ? ${e(p.then)} : `).join('')}${a.other ? e(a.other) : 'V.fail("no case holds")'})`;
      case 'all': return this.over(a.bounds, env, (set, x, body) => `V.items(${set}).every((${x}) => ${body})`, (inner) => this.expression(a.a, inner));
      case 'some': return this.over(a.bounds, env, (set, x, body) => `V.items(${set}).some((${x}) => ${body})`, (inner) => this.expression(a.a, inner));
      case 'choose': return this.over(a.bounds, env, (set, x, body) => `V.chosen(V.items(${set}).find((${x}) => ${body}))`, (inner) => this.expression(a.a, inner));
      case 'filter': return this.over(a.bounds, env, (set, x, body) => `V.filter(${set}, (${x}) => ${body})`, (inner) => this.expression(a.a, inner));
      case 'map': return `V.setOf(${this.over(a.bounds, env, (set, x, body, more) => `V.items(${set}).${more ? 'flatMap' : 'map'}((${x}) => ${body})`, (inner) => this.expression(a.a, inner))})`;
      case 'set': return `V.setOf([${a.parts.map(e).join(', ')}])`;
      case 'sequence': return `V.sequence([${a.parts.map(e).join(', ')}])`;
      case 'apply': return a.args.reduce((f, x) => `V.apply(${f}, ${e(x)})`, e(a.f));
      case 'record': return this.record(a, env);
      case 'function': return this.over(a.bounds, env, (set, x, body, more) => (more ? this.fail(a) : `V.mapped(${set}, (${x}) => ${body})`), (inner) => this.expression(a.a, inner));
      case 'functions': return `V.functionsOf(${e(a.a)}, ${e(a.b)})`;
      case 'except': return this.except(a, env);
      case 'let': {
        const [inner, written] = this.let(a, env);
        return `(() => { ${written} return ${this.expression(a.a, inner)}; })()`;
      }
      default: return this.fail(a);
    }
  }

  fail(a) {
    throw new Error(`not understood here: ${JSON.stringify(a).slice(0, 200)}`);
  }

  prefix(a, env) {
    const x = a.op === 'UNCHANGED' ? null : this.expression(a.a, env);
    switch (a.op) {
      case '~': return `!${x}`;
      case '-': return `(-${x})`;
      case 'DOMAIN': return `${x}.domain`;
      case 'SUBSET': return `V.subsets(${x})`;
      case 'UNION': return `V.setOf(V.items(${x}).flatMap(V.items))`;
      default: return `(${this.unchanged(a.a).map((i) => `p${i} === u${i}`).join(' && ')})`;
    }
  }

  record(a, env) {
    const names = setOf(a.fields.map((f) => f.name));
    const at = this.fresh('names');
    this.first.push(`const ${at} = V.setOf(${JSON.stringify(names.items)});`);
    return `V.functionOf(${at}, [${names.items.map((n) => this.expression(a.fields.find((f) => f.name === n).a, env)).join(', ')}])`;
  }

  except(a, env) {
    return a.changes.reduce((f, change) => {
      const old = this.fresh('old');
      return `V.except(${f}, [${change.path.map((x) => this.expression(x, env)).join(', ')}], (${old}) => ${this.expression(change.a, new Map(env).set('@', old))})`;
    }, this.expression(a.a, env));
  }

  name(a, env) {
    const { name } = a;
    if (env.has(name)) return env.get(name);
    if (this.variables.has(name)) return `u${this.variables.get(name)}`;
    if (this.constants.has(name)) return `C_${name}`;
    const args = a.args.map((x) => this.expression(x, env));
    const d = this.definitions.get(name);
    if (!d) return builtIn[name] ? builtIn[name](...args) : this.fail(a);
    if (!this.written.has(name)) {
      this.written.set(name, '');
      const [params, inner] = this.params(d);
      const body = this.expression(d.a, inner);
      this.written.set(name, this.levelOf(d.a) === 0 && this.searches(d.a)
        ? `const E_${name} = V.remembering(${params.length}, (${params}) => ${body});`
        : `const E_${name} = (${params}) => ${body};`);
    }
    return `E_${name}(${args.join(', ')})`;
  }

  searches(a) {
    return a !== null && typeof a === 'object' && (searches.has(a.is) || Object.values(a).some((x) => this.searches(x)));
  }

  params(d) {
    const inner = new Map();
    for (const p of d.params) inner.set(p, this.fresh(p));
    return [[...inner.values()], inner];
  }

  // unchanged returns the variables of a tuple, which may be given by its name.
  unchanged(a) {
    if (a.is === 'sequence') return a.parts.flatMap((p) => this.unchanged(p));
    if (a.is === 'name' && this.variables.has(a.name)) return [this.variables.get(a.name)];
    return a.is === 'name' && this.definitions.has(a.name) ? this.unchanged(this.definitions.get(a.name).a) : this.fail(a);
  }

  become(i, value, then) {
    const [was, to] = [this.fresh('was'), this.fresh('to')];
    return `const ${was} = p${i}, ${to} = ${value}; if (${was} === undefined || ${was} === ${to}) { p${i} = ${to}; ${then()} p${i} = ${was}; }`;
  }

  // shared compiles the code after several choices only once.
  shared(then, choices) {
    const on = this.fresh('then');
    return `const ${on} = () => { ${then()} }; ${choices(() => `${on}();`)}`;
  }

  action(a, env, then) {
    if (this.levelOf(a) < 2) return `if (${this.expression(a, env)}) { ${then()} }`;
    switch (a.is) {
      case 'and': {
        const from = (i) => (i === a.parts.length ? then() : this.action(a.parts[i], env, () => from(i + 1)));
        return from(0);
      }
      case 'or': return this.shared(then, (on) => a.parts.map((p) => `{ ${this.action(p, env, on)} }`).join(' '));
      case 'if': return this.shared(then, (on) => `if (${this.expression(a.a, env)}) { ${this.action(a.b, env, on)} } else { ${this.action(a.c, env, on)} }`);
      case 'some': return this.shared(then, (on) => this.over(a.bounds, env,
        (set, x, body) => `for (const ${x} of V.items(${set})) { ${body} }`, (inner) => this.action(a.a, inner, on)));
      case 'let': {
        const [inner, written] = this.let(a, env);
        return `{ ${written} ${this.action(a.a, inner, then)} }`;
      }
      case 'prefix': {
        if (a.op !== 'UNCHANGED') break;
        const from = ([i, ...rest]) => (i === undefined ? then() : this.become(i, `u${i}`, () => from(rest)));
        return from(this.unchanged(a.a));
      }
      case 'binary': {
        if (a.a.is !== 'prime' || !['=', '\\in'].includes(a.op)) break;
        const i = this.variables.get(a.a.a.name) ?? this.fail(a);
        if (a.op === '=') return this.become(i, this.expression(a.b, env), then);
        const x = this.fresh('x');
        return this.shared(then, (on) => `for (const ${x} of V.items(${this.expression(a.b, env)})) { ${this.become(i, x, on)} }`);
      }
      case 'name': return this.step(a, env, then);
      default:
    }
    return `if (${this.expression(a, env)}) { ${then()} }`;
  }

  // step compiles a call of another action. The code records which named action was taken.
  step(a, env, then) {
    const d = this.definitions.get(a.name) ?? this.fail(a);
    const key = `step ${a.name}`;
    if (!this.written.has(key)) {
      this.written.set(key, '');
      const [params, inner] = this.params(d);
      const body = this.action(d.a, inner, () => 'then();');
      this.written.set(key, `const A_${a.name} = (${[...params, 'then'].join(', ')}) => { ${body} };`);
    }
    const call = `A_${a.name}(${[...a.args.map((x) => this.expression(x, env)), `() => { ${then()} }`].join(', ')});`;
    return this.actions.has(a.name) ? `taken = ${JSON.stringify(a.name)}; ${call}` : call;
  }
}

// before converts the predicate of the initial states into an action that generates them. It replaces
// names by their definitions, which are predicates of the initial states as well.
function before(a, module) {
  if (Array.isArray(a)) return a.map((x) => before(x, module));
  if (a === null || typeof a !== 'object') return a;
  if (a.is === 'name' && module.variables.includes(a.name)) return { is: 'prime', a };
  const d = a.is === 'name' && a.args.length === 0 && module.definitions.get(a.name);
  return d ? before(d.a, module) : Object.fromEntries(Object.entries(a).map(([k, v]) => [k, before(v, module)]));
}

// evaluate returns the value of an expression without names.
export function evaluate(a) {
  const c = new Compiler({ definitions: new Map(), constants: [], variables: [] }, []);
  const text = c.expression(a, new Map());
  return new Function('V', `${c.first.join('\n')} return ${text};`)(library);
}

// compile returns a function that takes the values of the module's constants by name. Its result has
// three functions. begin and step pass each successor state to "to", with the name of the action.
// broken returns the name of an invariant that a state violates, or null.
export function compile(module, { invariants, init, next, actions }) {
  const c = new Compiler(module, actions);
  const count = module.variables.length;
  const all = (of) => Array.from({ length: count }, (_, i) => of(i)).join(', ');
  const none = new Map();
  const out = () => `out([${all((i) => `p${i}`)}], taken);`;
  const given = module.constants.map((name) => `const C_${name} = given.get(${JSON.stringify(name)});`);
  const begin = c.action(before(module.definitions.get(init).a, module), none, out);
  const step = c.action({ is: 'name', name: next, args: [] }, none, out);
  const checks = invariants.map((name) => `if (!${c.expression({ is: 'name', name, args: [] }, none)}) return ${JSON.stringify(name)};`);
  const make = new Function('V', 'given', `'use strict';
    let ${all((i) => `u${i}`)}; let ${all((i) => `p${i}`)}; let taken = 'Init'; let out;
    ${[...c.first, ...given, ...c.written.values()].join('\n')}
    const be = (state) => { [${all((i) => `u${i}`)}] = state; };
    return {
      begin(to) { out = to; ${begin} },
      step(state, to) { out = to; be(state); ${step} },
      broken(state) { be(state); ${checks.join('\n')} return null; },
    };`);
  return (constants) => {
    for (const name of module.constants) if (!constants.has(name)) library.fail(`the constant ${name} has no value`);
    return make(library, constants);
  };
}
