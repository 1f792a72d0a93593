// Tests which configurations are accepted.

import assert from 'node:assert/strict';
import test from 'node:test';
import { compileConfigured, loadModule } from './explore.mjs';
import { formatValue } from './values.mjs';

const module = loadModule('T', () => `---- MODULE T ----
CONSTANT C
VARIABLE x
Pair == <<1, 2>>
Of(y) == 1
Init == x = C
Next == x' = x
Spec == Init /\\ [][Next]_x
====`);
const constant = (cfg) => formatValue(compileConfigured(module, cfg, []).constants.get('C'));

test('a constant is a number, a string, a Boolean, a set of those, or a definition', () => {
  for (const value of ['12', '"a"', 'TRUE', '{}', '{{1, 2}}']) assert.equal(constant(`CONSTANT C = ${value}`), value);
  assert.equal(constant('SPECIFICATION Spec (* a *) CONSTANTS \\* b\n C <- Pair'), '<<1, 2>>');
});

test('values that TLC cannot parse are rejected', () => {
  for (const value of ['<<1, 2>>', '{<<1>>}', '1..3', '1 + 1', '-1', '(1)', '[a |-> 1]', '{1} \\cup {2}', 'SUBSET {1}',
    '{y \\in {1} : TRUE}', '{1,}', '{1', '2147483648', '']) {
    assert.throws(() => constant(`CONSTANT C = ${value}`), /expected/, value);
  }
});

test('malformed and unsupported sections are rejected', () => {
  for (const [cfg, error] of [
    ['C = 1', /expected a supported keyword/],
    ['CONSTANT C = Pair', /expected a number/], // to TLC, this is a model value and not the definition
    ['CONSTANT C <- <<1>>', /expected a name/],
    ['CONSTANT C <- Missing', /no definition/],
    ['CONSTANT C <- Of', /no definition/],
    ['CONSTANT C = 1 C = 2', /twice/],
    ['CONSTANT C = 1 D = 1', /no constant D/],
    ['CONSTANT C = 1 INIT Init INIT Init', /twice/],
    ['CONSTANT C = 1 SPECIFICATION Spec Spec', /expected a supported keyword/],
    ['CONSTANT C = 1 SPECIFICATION Missing', /must be named Spec/],
    ['CONSTANT C = 1 INVARIANT Init, Init', /expected a name/],
    ['CONSTANT C = 1 INVARIANT Init PROPERTY Spec', /expected a supported keyword/],
  ]) assert.throws(() => constant(cfg), error, cfg);
});
