// Splits the text of a module into tokens with their lines and columns, which matter in lists of /\
// and \/. Comments and horizontal lines count as spaces.

const symbolPattern = /\/\\|\\\/|==|=>|<=>|<=|>=|=<|<-|<<|>>|\|->|->|\.\.|\\[a-zA-Z]+|[-+*%\\=#<>~'.,:;!@()[\]{}_]/y;
const wordPattern = /[A-Za-z_]\w*/y;
const numberPattern = /\d+/y;
const stringPattern = /"[^"]*"/y;

const blankOut = (text) => text.replace(/[^\n]/g, ' ');

// stripComments replaces comments by spaces, so that all other characters keep their columns.
function stripComments(text) {
  let out = '';
  let depth = 0;
  for (let i = 0; i < text.length; i++) {
    const two = text.substr(i, 2);
    if (two === '(*') { depth++; out += '  '; i++; } else if (two === '*)' && depth > 0) { depth--; out += '  '; i++; } else if (two === '\\*' && depth === 0) {
      const end = text.indexOf('\n', i);
      out += blankOut(text.slice(i, end < 0 ? undefined : end));
      i = end < 0 ? text.length : end - 1;
    } else out += depth > 0 && text[i] !== '\n' ? ' ' : text[i];
  }
  return out.replace(/^-{4,}.*$|^={4,}.*$/gm, blankOut);
}

export function tokenize(text) {
  const list = [];
  stripComments(text).split('\n').forEach((line, n) => {
    let at = 0;
    const take = (pattern, kind) => {
      pattern.lastIndex = at;
      const found = pattern.exec(line);
      if (!found) return false;
      list.push({ kind, text: found[0], column: at + 1, line: n + 1 });
      at = pattern.lastIndex;
      return true;
    };
    while (at < line.length) {
      if (line[at] === ' ') at++;
      else if (!take(wordPattern, 'word') && !take(numberPattern, 'number') && !take(stringPattern, 'string') &&
        !take(symbolPattern, 'symbol')) {
        throw new Error(`line ${n + 1}: what is ${line.slice(at, at + 10)}?`);
      }
    }
  });
  return list;
}
