// Parses .cfg files. The grammar is a subset of TLC's, in which a value is not a TLA+ expression:
//
//   section  = ("SPECIFICATION" | "INIT" | "NEXT") name | "INVARIANT" ["S"] {name} | "CONSTANT" ["S"] {constant}
//   constant = name "=" value | name "<-" name
//   value    = number | string | "TRUE" | "FALSE" | "{" [value {"," value}] "}"

import { tokenize } from './tokens.mjs';
import { setOf } from './values.mjs';

// keywordPattern matches all of TLC's keywords, so that an unsupported one is not taken for a name.
const keywordPattern = /^((CONSTANT|INVARIANT|(ACTION_)?CONSTRAINT)S?|PROPERTY|PROPERTIES|SPECIFICATION|INIT|NEXT|VIEW|SYMMETRY|ALIAS|POSTCONDITION|CHECK_DEADLOCK)$/;
const maxInteger = 2 ** 31 - 1;

// parseConfiguration returns the constants, each with a value or the name of a definition, and the
// invariants. It also returns the names after SPECIFICATION, INIT and NEXT, if given.
export function parseConfiguration(text) {
  const rest = tokenize(text);
  const fail = (expected) => {
    throw new Error(`configuration: expected ${expected}, found ${rest[0] ? `${rest[0].text} in line ${rest[0].line}` : 'the end'}`);
  };
  const accept = (...words) => words.includes(rest[0]?.text) && rest.shift().text;
  const inSection = () => rest.length > 0 && !keywordPattern.test(rest[0].text);
  const name = () => (inSection() && rest[0].kind === 'word' ? rest.shift().text : fail('a name'));

  function value() {
    if (rest[0]?.kind === 'number' && Number(rest[0].text) <= maxInteger) return Number(rest.shift().text);
    if (rest[0]?.kind === 'string') return rest.shift().text.slice(1, -1);
    if (accept('TRUE')) return true;
    if (accept('FALSE')) return false;
    if (!accept('{')) fail('a number, string, Boolean or set (for other values, write Name <- Definition)');
    if (accept('}')) return setOf([]);
    const items = [value()];
    while (accept(',')) items.push(value());
    return accept('}') ? setOf(items) : fail('}');
  }

  const found = { constants: new Map(), invariants: [] };
  while (rest.length > 0) {
    if (accept('INVARIANT', 'INVARIANTS')) {
      while (inSection()) found.invariants.push(name());
    } else if (accept('CONSTANT', 'CONSTANTS')) {
      while (inSection()) {
        const constant = name();
        if (found.constants.has(constant)) throw new Error(`configuration: ${constant} appears twice`);
        const operator = accept('=', '<-') || fail('= or <-');
        found.constants.set(constant, operator === '=' ? { value: value() } : { definition: name() });
      }
    } else {
      const section = accept('SPECIFICATION', 'INIT', 'NEXT') || fail('a supported keyword');
      if (found[section.toLowerCase()]) throw new Error(`configuration: ${section} appears twice`);
      found[section.toLowerCase()] = name();
    }
  }
  return found;
}
