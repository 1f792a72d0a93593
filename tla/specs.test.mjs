// Compiles every configuration and mutant without exploring it, and tests the format of mutant files.

import assert from 'node:assert/strict';
import test from 'node:test';
import { actionsOf } from './checker/compile.mjs';
import { compileConfigured, loadModule } from './checker/explore.mjs';
import { applyEdits, parseMutants, readSources } from './edits.mjs';
import { jobsOf, prepareJob } from './jobs.mjs';
import { invariantsOf, isLiveness, modules, propertiesOf, read, viewOf, withoutLiveness } from './specs.mjs';

function compileJob(job) {
  const { cfg, sources } = prepareJob(job);
  const parsed = loadModule(job.module, (name) => withoutLiveness(sources.get(name)));
  const actions = actionsOf(parsed);
  if (!isLiveness(job.cfg)) compileConfigured(parsed, cfg, actions);
}

for (const module of modules()) {
  test(`${module}: configurations and mutants compile`, () => {
    for (const job of jobsOf(module)) {
      assert.doesNotThrow(() => compileJob(job), `${job.cfg}.cfg, mutant ${job.mutant}`);
    }
  });

  test(`${module}: TypeOK comes first, and every other check has a mutant`, () => {
    const jobs = jobsOf(module);
    for (const { cfg, violates } of jobs) {
      const text = read(`${cfg}.cfg`);
      const checks = [...invariantsOf(text), ...propertiesOf(text), ...(viewOf[module] ? [viewOf[module]] : [])];
      if (violates) assert.ok(checks.includes(violates), `${cfg}.cfg does not list ${violates}`);
      assert.equal(invariantsOf(text)[0], 'TypeOK', `${cfg}.cfg must list TypeOK first`);
      assert.equal(propertiesOf(text).length > 0, isLiveness(cfg), `${cfg}.cfg: exactly the liveness configurations must have PROPERTIES`);
      for (const name of checks) assert.ok(name === 'TypeOK' || jobs.some((job) => job.violates === name), `no mutant violates ${name}`);
    }
  });
}

const header = 'mutant: m\nbug: A bug.\nviolates: Safe\n';
const mutate = (text, sources) => applyEdits(sources, 'm', parseMutants('T', text)[0].edits);

test('a mutant can have several checks and edits', () => {
  const text = `${header}violates: Live in T_liveness with A = 1; B = {1, 2}\n- a\n-  b\n+ $&\n+\n- c\n\n- d\n+ \\/ e\n`;
  assert.deepEqual(parseMutants('T', text).map((m) => [m.violates, m.cfg, m.with]),
    [['Safe', 'T', {}], ['Live', 'T_liveness', { A: '1', B: '{1, 2}' }]]);
  assert.deepEqual([...mutate(text, new Map([['T', 'a\n b c'], ['Base', 'd']])).values()], ['$&\n ', '\\/ e']);
  assert.deepEqual([...readSources('LockTrace').keys()].slice(0, 2), ['LockTrace', 'LockEngine']);
});

test('invalid mutants are rejected', () => {
  const sources = new Map([['T', 'a b'], ['Base', 'b']]);
  assert.throws(() => mutate(`${header}- c`, sources), /occurs 0 times/);
  assert.throws(() => mutate(`${header}- b`, sources), /occurs 2 times/);
  assert.throws(() => mutate(`${header}+ a`, sources), /T.txt:4: .* must follow/);
  assert.throws(() => mutate(`${header}-a`, sources), /unexpected line/);
  assert.throws(() => mutate(header, sources), /needs/);
  assert.throws(() => mutate(`${header}- a\n${header}- a`, sources), /unique/);
});
