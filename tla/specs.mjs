// Loads modules and configurations, and extracts their actions, invariants and constants.

import { readFileSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { dirname, join } from 'node:path';

export const specDir = dirname(fileURLToPath(import.meta.url));
export const read = (file) => readFileSync(join(specDir, file), 'utf8');
export const readModule = (name) => read(`${name}.tla`);

// configurations returns the names of the files Module.cfg and Module_what.cfg, without ".cfg". Those
// that end with _large are for TLC.
export const configurations = (large = false) => readdirSync(specDir).filter((f) => /^[A-Z]\w*\.cfg$/.test(f))
  .map((f) => f.replace('.cfg', '')).filter((name) => name.endsWith('_large') === large).sort();

export const moduleOf = (configuration) => configuration.replace(/_.*/, '');

// viewOf maps a module to the module that describes its visible behavior, which it must refine.
export const viewOf = { SessionExpiry: 'SessionView' };

// modules returns the modules that have a configuration.
export const modules = () => [...new Set(configurations().map(moduleOf))];

// withConstants overrides constants in a configuration and throws if one is missing. For constants
// assigned with <-, pass a definition name.
export function withConstants(cfg, constants) {
  for (const [name, value] of Object.entries(constants)) {
    const line = new RegExp(`^(\\s*${name} (?:=|<-) ).*$`, 'm');
    if (!line.test(cfg)) throw new Error(`the configuration has no constant ${name}`);
    cfg = cfg.replace(line, `$1${value}`);
  }
  return cfg;
}

// onlyInvariant removes all invariants except one from a configuration.
export const onlyInvariant = (cfg, name) => cfg.replace(/^INVARIANTS?\s*$[^]*/m, `INVARIANT\n    ${name}\n`);

// invariantsOf returns a configuration's invariants in order.
export function invariantsOf(cfg) {
  const [, list = ''] = cfg.split(/^INVARIANTS?\s*$/m);
  return list.split('\n').map((l) => l.replace(/\\\*.*/, '').trim()).filter(Boolean);
}

// actionsOf returns the actions of a module: the last name in each disjunct of Next. If that name is
// itself defined as a disjunction, its disjuncts count instead.
export function actionsOf(module) {
  const disjuncts = (name) => {
    const body = module.split(new RegExp(`^${name}(?:\\([^)]*\\))? ==\\n`, 'm'))[1]?.split('\n\n')[0] ?? '';
    if (!/^\s+\\\//.test(body)) return [];
    return body.split(/\\\/ /).slice(1).map((part) => /(?:^|\W)([A-Z]\w*)(?:\([^()]*\))?\s*$/.exec(part)?.[1]).filter(Boolean);
  };
  const expand = (name) => {
    const parts = disjuncts(name);
    return parts.length ? parts.flatMap(expand) : [name];
  };
  return [...new Set(expand('Next'))];
}
