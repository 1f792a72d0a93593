// Rejects modules that SANY, the parser of TLC, would reject, although parse.mjs accepts them: names
// that are used before their definition, defined twice, used with the wrong number of arguments, or
// defined in a module that is not extended.

const standardOperators = {
  Naturals: ['Nat'], Integers: ['Nat', 'Int'], FiniteSets: ['Cardinality'], Sequences: ['Seq', 'Len', 'Append', 'Head', 'Tail'],
};
const arities = { Nat: 0, Int: 0, Seq: 1, Cardinality: 1, Len: 1, Head: 1, Tail: 1, Append: 2 };

// checkWellFormed throws if a parsed module is not well formed. outer has the definitions, constants and
// variables of the modules that it extends.
export function checkWellFormed(module, outer) {
  const known = new Map([['STRING', 0], ...outer]);
  const fail = (where, what) => { throw new Error(`${where}: ${what}`); };
  const define = (where, scope, name, params) => {
    if (scope.has(name)) fail(where, `${name} has a meaning already`);
    scope.set(name, params);
  };
  for (const name of module.extends) for (const operator of standardOperators[name] ?? []) known.set(operator, arities[operator]);
  for (const name of [...module.constants, ...module.variables]) define('the declarations', known, name, 0);
  for (const [name, params] of module.recursive) define('RECURSIVE', known, name, params);
  const numbers = module.extends.some((m) => m === 'Naturals' || m === 'Integers');

  const checkExpr = (where, a, scope) => {
    if (a === null || typeof a !== 'object') return;
    if (Array.isArray(a)) return a.forEach((x) => checkExpr(where, x, scope));
    if (a.type === 'name') {
      if (!scope.has(a.name)) fail(where, `${a.name} is not defined yet`);
      if (scope.get(a.name) !== a.args.length) fail(where, `${a.name} has ${scope.get(a.name)} arguments`);
    }
    if (a.type === 'binary' && ['+', '-', '*', '..', '<', '>', '<=', '>=', '%', '\\div'].includes(a.op) && !numbers) fail(where, `nothing is extended that has ${a.op}`);
    if (a.type === 'prefix' && a.op === '-' && !module.extends.includes('Integers')) fail(where, 'negative numbers are in Integers');
    if (a.bounds) {
      const inner = new Map(scope);
      for (const { name, set } of a.bounds) {
        checkExpr(where, set, scope);
        define(where, inner, name, 0);
      }
      return checkExpr(where, a.a, inner);
    }
    if (a.type === 'let') {
      const inner = new Map(scope);
      for (const d of a.definitions) {
        checkExpr(where, d.a, inner);
        define(where, inner, d.name, 0);
      }
      return checkExpr(where, a.a, inner);
    }
    Object.values(a).forEach((x) => checkExpr(where, x, scope));
  };
  for (const d of module.definitions.values()) {
    const inner = new Map(known);
    for (const p of d.params) define(d.name, inner, p, 0);
    checkExpr(d.name, d.a, inner);
    if (!module.recursive.has(d.name)) define(d.name, known, d.name, d.params.length);
  }
  return known;
}
