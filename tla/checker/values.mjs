// The values of TLA+. Numbers, strings and booleans are those of JavaScript. Equal sets are the same
// object, and so are equal functions, so === compares all values. As in TLA+, records and sequences
// are functions. As in TLC, it is an error to compare values of different types.

// sortCode returns a unique number for each value, which determines the order of sets. Integers have even
// numbers, all other values odd ones.
let codeCount = 0;
const codesByPrimitive = new Map();
const newCode = () => 2 * codeCount++ + 1;
function sortCode(v) {
  if (typeof v === 'number') return 2 * v;
  if (typeof v === 'object') return v.code;
  let c = codesByPrimitive.get(v);
  if (c === undefined) codesByPrimitive.set(v, c = newCode());
  return c;
}

class SetValue {
  constructor(items) {
    this.code = newCode();
    this.items = items;
    this.index = items.length > 12 ? new Map(items.map((v, i) => [v, i])) : null;
    this.isOneToN = false;
  }
  indexOf(v) {
    if (this.index) return this.index.get(v) ?? -1;
    const { items } = this;
    for (let i = 0; i < items.length; i++) if (items[i] === v) return i;
    return -1;
  }
  has(v) {
    return this.indexOf(v) >= 0;
  }
}

class FunctionValue {
  constructor(domain, values) {
    this.code = newCode();
    this.domain = domain;
    this.values = values;
  }
}

// HashTable is an open hash table. The key of an entry is an array of values (its parts) and a number.
export class HashTable {
  constructor() {
    this.slots = new Array(1 << 12);
    this.hashes = new Int32Array(1 << 12);
    this.size = 0;
  }

  // findSlot returns the slot of an entry. If the entry is missing, it returns -1 - the slot for it.
  findSlot(parts, number) {
    let hash = number | 0;
    for (let i = 0; i < parts.length; i++) hash = Math.imul(hash ^ sortCode(parts[i]), 0x5bd1e995) ^ (hash >>> 15);
    this.hash = hash;
    const mask = this.slots.length - 1;
    for (let at = (hash ^ (hash >>> 13)) & mask; ; at = (at + 1) & mask) {
      const found = this.slots[at];
      if (found === undefined) return -1 - at;
      if (this.hashes[at] === hash && found.number === number && arraysEqual(found.parts, parts)) return at;
    }
  }

  put(slot, parts, number, value) {
    this.slots[-1 - slot] = { parts, number, value };
    this.hashes[-1 - slot] = this.hash;
    if (++this.size * 2 > this.slots.length) this.grow();
    return value;
  }

  grow() {
    const { slots, hashes } = this;
    this.slots = new Array(slots.length * 4);
    this.hashes = new Int32Array(slots.length * 4);
    const mask = this.slots.length - 1;
    slots.forEach((entry, i) => {
      let at = (hashes[i] ^ (hashes[i] >>> 13)) & mask;
      while (this.slots[at] !== undefined) at = (at + 1) & mask;
      this.slots[at] = entry;
      this.hashes[at] = hashes[i];
    });
  }
}

function arraysEqual(a, b) {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

const internedSets = new HashTable();
const internedFunctions = new HashTable();

// internSorted returns the set of items that are in the order of their codes and have no duplicates.
function internSorted(items) {
  const at = internedSets.findSlot(items, 0);
  if (at >= 0) return internedSets.slots[at].value;
  for (let i = 1; i < items.length; i++) checkComparable(items[i - 1], items[i]);
  return internedSets.put(at, items, 0, new SetValue(items));
}

export function setOf(items) {
  if (items.length < 2) return internSorted(items);
  items = [...items].sort((a, b) => sortCode(a) - sortCode(b));
  return internSorted(items.filter((v, i) => i === 0 || v !== items[i - 1]));
}

// functionOf returns the function with these values, in the order of the domain.
export function functionOf(domain, values) {
  const at = internedFunctions.findSlot(values, domain.code);
  return at >= 0 ? internedFunctions.slots[at].value : internedFunctions.put(at, values, domain.code, new FunctionValue(domain, values));
}

const rangeCache = new Map();
export function range(a, b) {
  const key = `${a} ${b}`;
  let set = rangeCache.get(key);
  if (!set) {
    rangeCache.set(key, set = internSorted(Array.from({ length: Math.max(0, b - a + 1) }, (_, i) => a + i)));
    if (a === 1) set.isOneToN = true;
  }
  return set;
}

export const sequence = (values) => functionOf(range(1, values.length), values);

export function record(fields) {
  const names = setOf(Object.keys(fields));
  return functionOf(names, names.items.map((n) => fields[n]));
}

const fail = (what) => { throw new Error(what); };

// checkComparable throws if two unequal values have different types. Like TLC, it compares sets and
// functions of the same size only up to their first difference.
function checkComparable(a, b) {
  if (typeof a !== typeof b || (typeof a === 'object' && a.constructor !== b.constructor)) {
    fail(`cannot compare ${formatValue(a)} with ${formatValue(b)}`);
  }
  if (typeof a !== 'object') return;
  if (a instanceof SetValue) {
    if (a.items.length === b.items.length) checkFirstDifference(a.items, b.items);
  } else if (a.domain === b.domain) {
    checkFirstDifference(a.values, b.values);
  } else if (a.values.length > 0 && b.values.length > 0 && typeof a.domain.items[0] !== typeof b.domain.items[0]) {
    fail(`cannot compare ${formatValue(a)} with ${formatValue(b)}`);
  }
}

function checkFirstDifference(a, b) {
  let i = 0;
  while (a[i] === b[i]) i++;
  checkComparable(a[i], b[i]);
}

export function equal(a, b) {
  if (a === b) return true;
  checkComparable(a, b);
  return false;
}

export function apply(f, x) {
  if (!(f instanceof FunctionValue)) fail(`${formatValue(f)} is no function`);
  const i = f.domain.isOneToN ? x - 1 : f.domain.indexOf(x);
  const v = f.values[i];
  return v === undefined ? fail(`${formatValue(x)} is not in the domain of ${formatValue(f)}`) : v;
}

// except changes the value of f at a path. It returns f if the path is outside a domain.
export function except(f, path, change, from = 0) {
  if (from === path.length) return change(f);
  const i = f.domain.indexOf(path[from]);
  if (i < 0) return f;
  const values = f.values.slice();
  values[i] = except(values[i], path, change, from + 1);
  return functionOf(f.domain, values);
}

export const length = (s) => (s instanceof FunctionValue && (s.domain.isOneToN || s.domain === range(1, s.values.length)) ? s.values.length : fail(`${formatValue(s)} is no sequence`));
export const items = (s) => (s instanceof SetValue ? s.items : fail(`${formatValue(s)} is no set`));

export function has(s, v) {
  if (items(s).length === 0) return false;
  if (s.has(v)) return true;
  checkComparable(v, s.items[0]);
  return false;
}

// The following functions test membership in a set without building it. A test is a predicate for the
// elements of another set.
const failMembership = (v, set) => fail(`cannot check whether ${formatValue(v)} is in ${set}`);
const hasKeys = (v, type) => v instanceof FunctionValue && (v.values.length === 0 || typeof v.domain.items[0] === type);

export const isString = (v) => typeof v === 'string' || failMembership(v, 'STRING');
export const isInRange = (v, min, max) => min <= max &&
  (typeof v === 'number' ? min <= v && v <= max : failMembership(v, 'a set of integers'));
export const isFunctionOn = (v, domain, test) =>
  (v instanceof FunctionValue ? v.domain === domain && v.values.every(test) : failMembership(v, 'a set of functions'));
export const isRecordOf = (v, names, tests) =>
  (hasKeys(v, 'string') ? v.domain === names && v.values.every((x, i) => tests[i](x)) : failMembership(v, 'a set of records'));
export const isSequenceOf = (v, test) =>
  (hasKeys(v, 'number') ? v.domain.items.every((x, i) => x === i + 1) && v.values.every(test) : failMembership(v, 'a set of sequences'));
export const isTupleOf = (v, tests) => isSequenceOf(v, (x, i) => i < tests.length && tests[i](x)) && v.values.length === tests.length;

export function union(a, b) {
  const more = items(b).filter((v) => !has(a, v));
  if (more.length === 0) return a;
  return a.items.length === 0 ? b : setOf(a.items.concat(more));
}

export const filter = (s, keep) => internSorted(items(s).filter(keep));
export const filterByMembership = (a, b, isMember) => filter(a, (v) => has(b, v) === isMember);
export const mapToFunction = (domain, compute) => functionOf(domain, items(domain).map((x) => compute(x)));

export function subsets(s) {
  let all = [[]];
  for (const v of items(s)) all = all.concat(all.map((part) => [...part, v]));
  return setOf(all.map(internSorted));
}

// productOf returns the set of all functions that map each item of the domain into the corresponding set.
export function productOf(domain, sets) {
  let all = [[]];
  for (const set of sets) all = all.flatMap((part) => items(set).map((v) => [...part, v]));
  return setOf(all.map((values) => functionOf(domain, values)));
}

// functionsOf returns the set of all functions from one set to another.
export const functionsOf = (from, to) => productOf(from, items(from).map(() => to));

// fromJS converts a JavaScript value: arrays to sequences, sets to sets, objects to records.
export function fromJS(v) {
  if (v instanceof Set) return setOf([...v].map(fromJS));
  if (Array.isArray(v)) return sequence(v.map(fromJS));
  if (typeof v === 'number' && !Number.isSafeInteger(v)) throw new Error(`${v} is no whole number that can be trusted`);
  if (v === null || typeof v !== 'object' || v instanceof SetValue || v instanceof FunctionValue) return v;
  return record(Object.fromEntries(Object.entries(v).map(([k, of]) => [k, fromJS(of)])));
}

// formatValue formats a value in the syntax of TLA+.
export function formatValue(v) {
  if (v instanceof SetValue) return `{${v.items.map(formatValue).join(', ')}}`;
  if (v instanceof FunctionValue) {
    const { domain, values } = v;
    if (domain === range(1, values.length)) return values.length ? `<<${values.map(formatValue).join(', ')}>>` : '<< >>';
    if (typeof domain.items[0] === 'string') return `[${domain.items.map((n, i) => `${n} |-> ${formatValue(values[i])}`).join(', ')}]`;
    return `(${domain.items.map((x, i) => `${formatValue(x)} :> ${formatValue(values[i])}`).join(' @@ ')})`;
  }
  if (typeof v === 'string') return `"${v}"`;
  return typeof v === 'boolean' ? String(v).toUpperCase() : String(v);
}
