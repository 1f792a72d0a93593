// Parses the mutants in mutants/Module.txt and applies their edits. README.md describes the format.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseConstants, read, specDir } from './specs.mjs';

// parseMutants returns one entry for each "violates" line.
export function parseMutants(module, text) {
  const mutants = [];
  let edit = null; // the edit that the previous line belongs to
  text.split('\n').forEach((line, i) => {
    const fail = (why) => { throw new Error(`mutants/${module}.txt:${i + 1}: ${why}`); };
    const [, key, value = ''] = /^(mutant:|bug:|violates:|-|\+)(?: (.*))?$/.exec(line) ?? [];
    const current = mutants.at(-1);
    if (key !== '-' && key !== '+') edit = null;
    if (line === '' || line.startsWith('#')) return;
    if (key === 'mutant:') {
      if (!/^\w+$/.test(value) || mutants.some((m) => m.name === value)) fail('a mutant needs a unique one-word name');
      mutants.push({ name: value, bug: '', checks: [], edits: [] });
    } else if (!key || !current) {
      fail(`unexpected line: ${line}`);
    } else if (key === 'bug:') {
      current.bug = value;
    } else if (key === 'violates:') {
      const [, violates, cfg = module, constants] = /^(\w+)(?: in (\w+))?(?: with (.+))?$/.exec(value) ??
        fail('expected "violates: Name [in Configuration] [with Constant = value; ...]"');
      current.checks.push({ violates, cfg, with: parseConstants(constants) });
    } else if (key === '-') {
      if (!edit || edit.added.length > 0) current.edits.push(edit = { removed: [], added: [] });
      edit.removed.push(value);
    } else {
      (edit ?? fail('a "+" line must follow a "-" line')).added.push(value);
    }
  });
  return mutants.flatMap(({ name, bug, checks, edits }) => {
    if (!bug || checks.length === 0 || edits.length === 0) throw new Error(`mutants/${module}.txt: ${name} needs "bug:", "violates:" and an edit`);
    return checks.map((check) => ({ name, edits, ...check }));
  });
}

export const mutantsOf = (module) => parseMutants(module, read(`mutants/${module}.txt`));

// readSources returns the text of a module and of the local modules that it extends or instantiates.
export function readSources(module, sources = new Map()) {
  if (sources.has(module) || !existsSync(join(specDir, `${module}.tla`))) return sources;
  sources.set(module, read(`${module}.tla`));
  for (const [, names] of sources.get(module).matchAll(/\b(?:EXTENDS|INSTANCE) (\w+(?:,\s*\w+)*)/g)) {
    for (const name of names.split(/,\s*/)) readSources(name, sources);
  }
  return sources;
}

// applyEdits applies a mutant's edits in order. The old text of each must occur exactly once.
export function applyEdits(sources, mutant, edits) {
  const edited = new Map(sources);
  for (const { removed, added } of edits) {
    const old = removed.join('\n');
    const count = [...edited.values()].reduce((n, text) => n + text.split(old).length - 1, 0);
    if (count !== 1) throw new Error(`mutant ${mutant}: this text occurs ${count} times in ${[...edited.keys()].join(', ')}, not once:\n${old}`);
    for (const [name, text] of edited) edited.set(name, text.split(old).join(added.join('\n')));
  }
  return edited;
}
