// Tests the values of expressions, and which modules are rejected.

import assert from 'node:assert/strict';
import test from 'node:test';
import { actionsOf, evaluate } from './compile.mjs';
import { Explorer, compileConfigured, loadModule } from './explore.mjs';
import { parseExpression } from './parse.mjs';
import { setOf, formatValue } from './values.mjs';

const expectedValues = {
  '1 + 2 * 3 - 4': '3',
  '(0 - 7) % 3': '2',
  '{3, 1, 2, 1} = 1..3': 'TRUE',
  '{x \\in 1..5 : x % 2 = 0}': '{2, 4}',
  '{x + y : x \\in {0, 10}, y \\in {1, 2}}': '{1, 2, 11, 12}',
  '{1, 2} \\cup ({2, 3} \\cap {3})': '{1, 2, 3}',
  '1..4 \\ {2, 9}': '{1, 3, 4}',
  'SUBSET {1, 2} = {{}, {1}, {2}, {1, 2}}': 'TRUE',
  'UNION {{1}, {2, 3}}': '{1, 2, 3}',
  '[{1, 2} -> {0}] = {<<0, 0>>}': 'TRUE',
  '[x \\in 1..2 |-> x * x]': '<<1, 4>>',
  '[a |-> 1, b |-> <<2>>] = [b |-> <<2>>, a |-> 1]': 'TRUE',
  '[[a |-> 1] EXCEPT !.a = @ + 1].a': '2',
  '[<<1, 2>> EXCEPT ![2] = 0, ![3] = 0]': '<<1, 0>>',
  'DOMAIN <<7, 8>>': '{1, 2}',
  '\\A x, y \\in {1, 2} : \\E z \\in {2, 3, 4} : x + y = z': 'TRUE',
  'CHOOSE x \\in {4, 5} : x > 4': '5',
  'IF 1 = 2 THEN "a" ELSE "b"': '"b"',
  'CASE 1 = 2 -> 1 [] 2 = 2 -> 2 [] OTHER -> 3': '2',
  '~ 1 = 2 => 3 \\in {3}': 'TRUE',
  'LET a == 1  b == a + 1 IN <<a, b>>': '<<1, 2>>',
  '\\/ FALSE\n\\/ /\\ TRUE\n   /\\ FALSE\n\\/ TRUE': 'TRUE',
  '/\\ TRUE \\/ FALSE\n/\\ FALSE': 'FALSE',
};
test('expressions', () => {
  for (const [text, value] of Object.entries(expectedValues)) {
    const v = evaluate(parseExpression(text.replace(/^/gm, ' ')));
    assert.equal(formatValue(v), value.startsWith('{') ? formatValue(evaluate(parseExpression(` ${value}`))) : value, text);
  }
  assert.equal(setOf([1, 2, 1]), setOf([2, 1]));
});

const moduleText = (body, more = 'EXTENDS Naturals') => `---- MODULE T ----\n${more}\nVARIABLE x\n${body}\n====`;
const spec = 'Init == x = 0\nNext == x < 3 /\\ x\' = x + 1\nSpec == Init /\\ [][Next]_x\n';
const explore = (text, cfg = 'INVARIANT\n  Small') => {
  const parsed = loadModule('T', () => text);
  return new Explorer(parsed.variables, compileConfigured(parsed, cfg, []).code).explore();
};

test('finds the shortest path to the first violation', () => {
  assert.equal(explore(moduleText(`${spec}Small == x < 4`)).states, 4);
  const { violated, trace } = explore(moduleText(`${spec}Small == x < 2`));
  assert.equal(violated, 'Small');
  assert.equal(trace.match(/^State /gm).length, 3);
});

const invalidModules = {
  'used before it is defined': `A == B\nB == 1\n${spec}`,
  'two meanings': `A == \\E x \\in {1} : x = 1\n${spec}`,
  'mixed without parentheses': `A == TRUE /\\ TRUE \\/ FALSE\n${spec}`,
  'a prefix of the same rank': `A == UNION {{1}} \\cup {2}\n${spec}`,
  'another number of arguments': `A(y) == y\nB == A\n${spec}`,
  'not extended': `A == Len(<<1>>)\n${spec}`,
  'a variable of which nothing is said': 'Init == x = 0\nNext == x = 0\nSpec == Init /\\ [][Next]_x\n',
};
test('rejects input that TLC would reject', () => {
  for (const [why, body] of Object.entries(invalidModules)) {
    assert.throws(() => explore(moduleText(`${body}Small == x < 4`)), Error, why);
  }
});

const evaluateText = (text) => evaluate(parseExpression(` ${text}`));

// For each set, some members and some other values.
const memberships = {
  Nat: [['0', '5000'], ['-1']],
  Int: [['-1'], []],
  STRING: [['"a"'], []],
  BOOLEAN: [['FALSE'], []],
  'Nat \\ {0}': [['1'], ['0']],
  'Int \\cap 1..2': [['2'], ['3']],
  '{n \\in Nat : n > 1}': [['2'], ['1']],
  '[1..2 -> Nat]': [['<<0, 1>>'], ['<<0>>', '<<0, -1>>']],
  '[a : Nat, b : STRING]': [['[b |-> "x", a |-> 1]'], ['[a |-> 1]', '[a |-> -1, b |-> "x"]', '<< >>']],
  '[a : Nat] \\cup [b : Nat]': [['[a |-> 1]', '[b |-> 1]'], ['[c |-> 1]']],
  'SUBSET Nat': [['{}', '{1, 2}'], ['{1, -1}']],
  'Seq(SUBSET Nat)': [['<< >>', '<<{1}, {}>>'], ['<<{-1}>>', '[i \\in {2} |-> {}]']],
  'Nat \\X Nat \\X STRING': [['<<1, 2, "a">>'], ['<<1, 2>>', '<<1, 2, "a", 3>>', '<<1, -2, "a">>']],
  '(Nat \\X Nat) \\X Nat': [['<<<<1, 2>>, 3>>'], []],
};
test('tests membership without enumerating the set', () => {
  for (const [set, [members, others]] of Object.entries(memberships)) {
    for (const v of [...members, ...others]) {
      for (const text of [`${v} \\in ${set}`, `~(${v} \\notin ${set})`, `{${v}} \\subseteq ${set}`]) {
        assert.equal(evaluateText(text), members.includes(v), text);
      }
    }
  }
  const types = 'Pair(n) == [a : Nat, b : 0..n]\nPairs == Seq(Pair(1))\nSmall == <<[a |-> x, b |-> x]>> \\in Pairs';
  assert.equal(explore(moduleText(spec + types, 'EXTENDS Naturals, Sequences')).states, 3);
});

test('enumerates finite sets of records and tuples', () => {
  assert.ok(evaluateText('[a : {1, 2}, b : {3}] = {[a |-> 1, b |-> 3], [a |-> 2, b |-> 3]}'));
  assert.ok(evaluateText('{1, 2} \\X {3} = {<<1, 3>>, <<2, 3>>}'));
  assert.throws(() => evaluateText('\\E n \\in Nat : n = 1'), /infinite/);
});

// TLC gives the same results for these expressions.
const typeErrors = [
  '1 = "a"', 'TRUE = 1', '"a" = [a |-> 1]', '{} = << >>', '[a |-> 1] = <<1, 2>>', '[a |-> 1] = [a |-> "x"]', '{1} = {"a"}',
  '{1, "a"}', '{1} \\ {"a"}', '1 \\in {"a"}', '"a" \\in 1..3', '"a" \\in Nat', '1 \\in STRING', '1 \\in BOOLEAN', '<<1>> \\in [a : Nat]',
  '[a |-> 1] \\in Seq(Nat)', '1 \\in SUBSET Nat', '1 \\in [{1} -> Nat]', '[a |-> 1] \\in [a : Nat] \\cup {"none"}',
];
const falseComparisons = [
  '[a |-> 1] = << >>', '[a |-> 1] = [b |-> "x"]', '{1, 2} = {"a"}', '<<1, 1>> = <<2, "a">>', '"a" \\in 1..0', '1 \\in {}',
];
test('rejects comparisons between different types', () => {
  for (const text of typeErrors) assert.throws(() => evaluateText(text), /cannot|is no set/, text);
  for (const text of falseComparisons) assert.equal(evaluateText(text), false, text);
});

test('counts only the outermost action, and only if it changes the state', () => {
  const load = (next) => loadModule('T', () => moduleText(`Init == x = 0
Increment == x < 1 /\\ x' = x + 1
Nested == x = 0 /\\ Increment
Stutter == x' = x
Branch == (x = 1 /\\ x' = 2) \\/ (x = 2 /\\ x' = 0)
Group == Stutter \\/ Branch
Next == ${next}
Spec == Init /\\ [][Next]_x`));
  const parsed = load('Nested \\/ (x > 5 /\\ Increment) \\/ \\E i \\in {1} : Group');
  assert.deepEqual(actionsOf(parsed), ['Nested', 'Increment', 'Stutter', 'Branch']);
  const { taken } = new Explorer(parsed.variables, compileConfigured(parsed, '', actionsOf(parsed)).code).explore();
  assert.deepEqual(taken, { Nested: 1, Branch: 2 });
  assert.throws(() => actionsOf(load("Nested \\/ x' = 0")), /named action/);
});
