// The functions that compiled modules call.

import * as values from './values.mjs';

// memoize caches the results of a function of constants.
function memoize(params, compute) {
  if (params > 2) return compute;
  let known = new Map();
  return (a, b) => {
    let row = known.get(a);
    if (!row) {
      if (known.size > 10000) known = new Map();
      known.set(a, row = new Map());
    }
    let v = row.get(b);
    if (v === undefined) row.set(b, v = compute(a, b));
    return v;
  };
}

export const library = {
  ...values,
  memoize,
  fail: (what) => { throw new Error(what); },
  modulo: (a, b) => ((a % b) + b) % b,
  known: (v, name) => v ?? library.fail(`nothing is said of ${name}' yet`),
  chosen: (v) => v ?? library.fail('CHOOSE finds nothing'),
  elements: (s) => (values.length(s), s.values),
};
