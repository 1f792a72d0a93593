// Compiles every configuration, including the large ones and the variants of small.json and mutants.json.

import assert from 'node:assert/strict';
import test from 'node:test';
import { compileConfigured, loadModule } from './checker/explore.mjs';
import { configurations, moduleOf, modules, read, readModule, withConstants } from './specs.mjs';

test('every configuration is valid', () => {
  const parsed = new Map(modules().map((name) => [name, loadModule(name, readModule)]));
  const files = [...configurations(), ...configurations(true)].map((name) => [name, {}]);
  const small = Object.entries(JSON.parse(read('small.json')));
  const mutants = Object.entries(JSON.parse(read('mutants.json')))
    .flatMap(([module, list]) => list.map((m) => [m.cfg ?? module, m.with ?? {}]));
  for (const [name, constants] of [...files, ...small, ...mutants]) {
    assert.doesNotThrow(() => compileConfigured(parsed.get(moduleOf(name)), withConstants(read(`${name}.cfg`), constants), []),
      `${name}.cfg with ${JSON.stringify(constants)}`);
  }
});
