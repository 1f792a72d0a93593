// Loads modules and configurations, and extracts their invariants, properties and constants.

import { readFileSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { dirname, join } from 'node:path';

export const specDir = dirname(fileURLToPath(import.meta.url));
export const read = (file) => readFileSync(join(specDir, file), 'utf8');

// withoutLiveness removes a module's last section, whose temporal formulas only TLC can parse.
export const withoutLiveness = (text) => text.replace(/^\(\* Liveness \*\)$[^]*/m, '====\n');
export const readModule = (name) => withoutLiveness(read(`${name}.tla`));

// configurations returns the names of the files Module.cfg and Module_variant.cfg, without ".cfg".
export const configurations = () => readdirSync(specDir).filter((f) => /^[A-Z]\w*\.cfg$/.test(f))
  .map((f) => f.replace('.cfg', '')).sort();

export const isLarge = (configuration) => configuration.endsWith('_large');
export const isLiveness = (configuration) => /_liveness(_|$)/.test(configuration);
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

// parseConstants parses overrides such as `MaxTime = 2; Node = {1, 2}`.
export const parseConstants = (text = '') => Object.fromEntries(text.split(';').filter((part) => part.trim()).map((part) => {
  const [, name, value] = /^\s*(\w+) (?:=|<-) (\S.*?)\s*$/.exec(part) ?? [];
  if (!name) throw new Error(`expected "Name = value", found "${part.trim()}"`);
  return [name, value];
}));

// recordedStateCount returns the number of distinct states that TLC found in a configuration,
// or undefined if tlc-states.txt does not list it.
export function recordedStateCount(configuration) {
  const [, count] = new RegExp(`^${configuration} +(\\d+) `, 'm').exec(read('tlc-states.txt')) ?? [];
  return count && Number(count);
}

// A section of a configuration is a keyword on a line of its own, followed by indented lines.
const withoutComments = (cfg) => cfg.replace(/^ *\\\*.*\n| *\\\*.*/gm, '');
const sectionPattern = (keyword) => new RegExp(`^${keyword}\\n((?: .*\\n)*)`, 'm');
const sectionOf = (cfg, keyword) => (sectionPattern(keyword).exec(withoutComments(cfg))?.[1] ?? '')
  .split('\n').map((line) => line.trim()).filter(Boolean);

export const constantsOf = (cfg) => sectionOf(cfg, 'CONSTANTS');
export const invariantsOf = (cfg) => sectionOf(cfg, 'INVARIANTS');
export const propertiesOf = (cfg) => sectionOf(cfg, 'PROPERTIES');

// withChecks replaces all invariants and properties of a configuration with one section.
export const withChecks = (cfg, keyword, names) =>
  `${withoutComments(cfg).replace(sectionPattern('INVARIANTS'), '').replace(sectionPattern('PROPERTIES'), '')}${keyword}\n${
    names.map((name) => `    ${name}\n`).join('')}`;
