// Tests the values of expressions, and which modules are rejected.

import assert from 'node:assert/strict';
import test from 'node:test';
import { evaluate } from './compile.mjs';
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
