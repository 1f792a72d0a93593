// Parses the definitions of a module. It supports the part of TLA+ that the modules of this project
// use: no temporal formula except Spec, no instances, no higher-order operators, no recursion.
// Anything else is an error, with its line.

import { tokenize } from './tokens.mjs';

// The precedence of the operators.
const binaryPrecedence = {
  '=>': 1, '<=>': 2, '\\/': 3, '/\\': 3,
  '=': 5, '#': 5, '<': 5, '>': 5, '<=': 5, '=<': 5, '>=': 5, '\\in': 5, '\\notin': 5, '\\subseteq': 5,
  '\\cup': 8, '\\cap': 8, '\\': 8, '..': 9, '+': 10, '\\X': 10, '-': 11, '%': 11, '\\div': 13, '*': 13, '\\o': 13,
};
// Operators that may be repeated without parentheses. To mix operators of the same precedence needs
// parentheses.
const chainableOperators = new Set(['/\\', '\\/', '\\cup', '\\cap', '+', '-', '*', '\\o', '\\X']);
const prefixPrecedence = { '~': 4, UNCHANGED: 8, DOMAIN: 9, SUBSET: 8, UNION: 8, '-': 12 };
const endToken = { kind: 'end', text: 'the end', column: 0, line: 0 };

class Parser {
  constructor(text) {
    this.tokens = tokenize(text);
    this.position = 0;
    this.outerColumn = 0; // tokens up to this column belong to an enclosing list
  }

  get next() {
    const t = this.tokens[this.position];
    return t && t.column > this.outerColumn ? t : endToken;
  }

  nextIs(text) {
    return this.next.text === text && this.next.kind !== 'string';
  }

  accept(text) {
    return this.nextIs(text) && ++this.position > 0;
  }

  expectKind(kind) {
    const t = this.next;
    if (t.kind !== kind) this.fail(`a ${kind}`);
    this.position++;
    return t.text;
  }

  expect(text) {
    if (!this.accept(text)) this.fail(text);
  }

  fail(expected) {
    const t = this.tokens[this.position] ?? this.tokens.at(-1);
    throw new Error(`line ${t?.line}: ${expected} is missing before ${t?.text}`);
  }

  parseList(parseItem, end) {
    const list = [];
    if (this.accept(end)) return list;
    do list.push(parseItem()); while (this.accept(','));
    this.expect(end);
    return list;
  }

  // A list of /\ or \/ whose operators are in the same column.
  parseJunction() {
    const { text, column } = this.next;
    const outer = this.outerColumn;
    const parts = [];
    while (this.tokens[this.position]?.text === text && this.tokens[this.position].column === column) {
      this.position++;
      this.outerColumn = column;
      parts.push(this.parseExpr(0));
      this.outerColumn = outer;
    }
    return { type: text === '/\\' ? 'and' : 'or', parts };
  }

  parseExpr(minPrecedence) {
    let a = this.parseUnary();
    let last = null;
    for (;;) {
      const op = this.next.kind === 'end' || this.next.kind === 'string' ? null : this.next.text;
      const level = Object.hasOwn(binaryPrecedence, op) ? binaryPrecedence[op] : -1;
      if (level < 0 || level < minPrecedence) return a;
      if (binaryPrecedence[last] === level && !(last === op && chainableOperators.has(op))) this.fail('a parenthesis');
      this.position++;
      const b = this.parseExpr(level + 1);
      if (op === '/\\' || op === '\\/') a = { type: op === '/\\' ? 'and' : 'or', parts: [a, b] };
      else if (op === '\\X') a = { type: 'product', parts: last === op ? [...a.parts, b] : [a, b] };
      else a = { type: 'binary', op, a, b };
      last = op;
    }
  }

  parseUnary() {
    const { text, kind } = this.next;
    if (kind !== 'string') {
      if (text === '/\\' || text === '\\/') return this.parseJunction();
      if (Object.hasOwn(prefixPrecedence, text)) {
        this.position++;
        const a = this.parseExpr(prefixPrecedence[text] + 1);
        if (binaryPrecedence[this.next.text] === prefixPrecedence[text]) this.fail('a parenthesis');
        return { type: 'prefix', op: text, a };
      }
    }
    return this.parsePostfix(this.parsePrimary());
  }

  parsePostfix(a) {
    for (;;) {
      if (this.accept("'")) a = { type: 'prime', a };
      else if (this.accept('.')) a = { type: 'apply', f: a, args: [{ type: 'value', value: this.expectKind('word') }] };
      else if (this.nextIs('[') && this.tokens[this.position + 1]?.text !== ']' && this.accept('[')) a = { type: 'apply', f: a, args: this.parseList(() => this.parseExpr(0), ']') };
      else return a;
    }
  }

  // x, y \in S, z \in T
  parseBounds() {
    const list = [];
    do {
      const names = [];
      do names.push(this.expectKind('word')); while (this.accept(','));
      this.expect('\\in');
      const set = this.parseExpr(6);
      list.push(...names.map((name) => ({ name, set })));
    } while (this.accept(','));
    return list;
  }

  parsePrimary() {
    const { text, kind } = this.next;
    if (kind === 'end') this.fail('an expression');
    this.position++;
    if (kind === 'number') return { type: 'value', value: Number(text) };
    if (kind === 'string') return { type: 'value', value: text.slice(1, -1) };
    switch (text) {
      case 'TRUE': case 'FALSE': return { type: 'value', value: text === 'TRUE' };
      case 'BOOLEAN': return { type: 'set', parts: [false, true].map((value) => ({ type: 'value', value })) };
      case '@': return { type: 'old' };
      case '(': return this.closeWith(this.parseExpr(0), ')');
      case '<<': return { type: 'sequence', parts: this.parseList(() => this.parseExpr(0), '>>') };
      case '{': return this.parseSet();
      case '[': return this.parseBracket();
      case '\\A': case '\\E': {
        const bounds = this.parseBounds();
        this.expect(':');
        return { type: text === '\\A' ? 'all' : 'some', bounds, a: this.parseExpr(0) };
      }
      case 'CHOOSE': {
        const bounds = this.parseBounds();
        this.expect(':');
        return { type: 'choose', bounds, a: this.parseExpr(0) };
      }
      case 'IF': {
        const a = this.parseExpr(0);
        this.expect('THEN');
        const b = this.parseExpr(0);
        this.expect('ELSE');
        return { type: 'if', a, b, c: this.parseExpr(0) };
      }
      case 'CASE': return this.parseCase();
      case 'LET': {
        const definitions = [];
        while (!this.accept('IN')) definitions.push(this.parseOperator());
        return { type: 'let', definitions, a: this.parseExpr(0) };
      }
      default:
        if (kind !== 'word') this.fail('an expression');
        return { type: 'name', name: text, args: this.accept('(') ? this.parseList(() => this.parseExpr(0), ')') : [] };
    }
  }

  closeWith(a, end) {
    this.expect(end);
    return a;
  }

  parseCase() {
    const parts = [];
    let other = null;
    do {
      if (this.accept('OTHER')) {
        this.expect('->');
        other = this.parseExpr(0);
      } else {
        const when = this.parseExpr(0);
        this.expect('->');
        parts.push({ when, then: this.parseExpr(0) });
      }
    } while (this.nextIs('[') && this.tokens[this.position + 1]?.text === ']' && (this.position += 2));
    return { type: 'case', parts, other };
  }

  // {a, b}, {x \in S : P} and {e : x \in S}
  parseSet() {
    if (this.accept('}')) return { type: 'set', parts: [] };
    const start = this.position;
    if (this.next.kind === 'word' && this.tokens[start + 1]?.text === '\\in') {
      const bounds = this.parseBounds();
      if (this.accept(':')) return this.closeWith({ type: 'filter', bounds, a: this.parseExpr(0) }, '}');
      this.position = start;
    }
    const first = this.parseExpr(0);
    if (this.accept(':')) return this.closeWith({ type: 'map', a: first, bounds: this.parseBounds() }, '}');
    return { type: 'set', parts: this.accept(',') ? [first, ...this.parseList(() => this.parseExpr(0), '}')]
      : [this.closeWith(first, '}')] };
  }

  // [a |-> e], [a : S], [x \in S |-> e], [S -> T], [f EXCEPT !.a = e] and, in Spec, [Next]_vars
  parseBracket() {
    const second = this.tokens[this.position + 1]?.text;
    if (this.next.kind === 'word' && (second === '|->' || second === ':')) {
      const fields = this.parseList(() => {
        const name = this.expectKind('word');
        this.expect(second);
        return { name, a: this.parseExpr(0) };
      }, ']');
      return { type: second === ':' ? 'records' : 'record', fields };
    }
    if (this.next.kind === 'word' && (second === '\\in' || second === ',')) {
      const bounds = this.parseBounds();
      this.expect('|->');
      return this.closeWith({ type: 'function', bounds, a: this.parseExpr(0) }, ']');
    }
    const a = this.parseExpr(0);
    if (this.accept('->')) return this.closeWith({ type: 'functions', a, b: this.parseExpr(0) }, ']');
    this.expect('EXCEPT');
    const changes = this.parseList(() => {
      this.expect('!');
      const path = [];
      for (;;) {
        if (this.accept('.')) path.push({ type: 'value', value: this.expectKind('word') });
        else if (this.accept('[')) path.push(this.closeWith(this.parseExpr(0), ']'));
        else break;
      }
      this.expect('=');
      return { path, a: this.parseExpr(0) };
    }, ']');
    return { type: 'except', a, changes };
  }

  parseNames(into) {
    do into.push(this.expectKind('word')); while (this.accept(','));
  }

  parseModuleBody() {
    const found = { extends: [], constants: [], variables: [], recursive: new Map(), definitions: new Map(), init: null, next: null };
    while (this.position < this.tokens.length) {
      this.outerColumn = 0;
      if (this.accept('EXTENDS')) this.parseNames(found.extends);
      else if (this.accept('CONSTANTS') || this.accept('CONSTANT')) this.parseNames(found.constants);
      else if (this.accept('VARIABLES') || this.accept('VARIABLE')) this.parseNames(found.variables);
      else if (this.accept('RECURSIVE')) this.parseRecursive(found);
      else this.parseDefinition(found);
    }
    return found;
  }

  // RECURSIVE F(_, _)
  parseRecursive(found) {
    do {
      const name = this.expectKind('word');
      this.expect('(');
      found.recursive.set(name, this.parseList(() => this.expect('_'), ')').length);
    } while (this.accept(','));
  }

  // name(params) == body
  parseOperator() {
    const { name, params } = this.parseSignature();
    return { name, params, a: this.parseExpr(0) };
  }

  parseSignature() {
    const name = this.expectKind('word');
    const params = this.accept('(') ? this.parseList(() => this.expectKind('word'), ')') : [];
    this.expect('==');
    return { name, params };
  }

  parseDefinition(found) {
    const { name, params } = this.parseSignature();
    this.outerColumn = 1;
    if (/Spec$/.test(name)) { // Init /\ [][Next]_vars
      [found.init, found.next] = [this.expectKind('word'), this.tokens[this.position + 4].text];
      while (this.next.kind !== 'end') this.position++;
      return;
    }
    const a = this.parseExpr(0);
    if (this.next.kind !== 'end') this.fail('the end of the definition');
    if (found.definitions.has(name)) this.fail(`another name than ${name}`);
    found.definitions.set(name, { name, params, a });
  }
}

export const parseModule = (text) => new Parser(text).parseModuleBody();

export function parseExpression(text) {
  const parser = new Parser(text);
  const a = parser.parseExpr(0);
  if (parser.next.kind !== 'end') parser.fail('the end');
  return a;
}
