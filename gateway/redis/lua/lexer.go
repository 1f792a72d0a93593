package lua

import (
	"fmt"
	"slices"
	"strings"
)

// Token kinds. Keywords and symbols use their text as the kind.
const (
	nameToken   = "<name>"
	numberToken = "<number>"
	stringToken = "<string>"
	eofToken    = "<eof>"
)

var keywords = strings.Fields("and break do else elseif end false for function if in local nil not or repeat return then true until while")

// A lexer holds the current token. To look ahead, advance a copy.
type lexer struct {
	tokenKind           string
	lexeme              string
	literalValue        value // the value of a number or string token
	unreadSource        string
	line                int
	prevTokenLine       int
	slowNumberCount     int // count of numeric literals that were slow to parse
	unchargedTokenCount int // unchargedTokenCount not yet charged to a statement
}

type syntaxError string

func (e syntaxError) Error() string { return string(e) }

func (l *lexer) failf(format string, args ...any) {
	panic(syntaxError(toSingleLine(fmt.Sprintf("%s%s near '%.40s'", errorLinePrefix(l.line), fmt.Sprintf(format, args...), l.lexeme))))
}

func isDigit(c byte) bool          { return '0' <= c && c <= '9' }
func isLetter(c byte) bool         { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isIdentifierByte(c byte) bool { return isLetter(c) || isDigit(c) || c == '_' }
func isNewline(c byte) bool        { return c == '\n' || c == '\r' }
func isSpace(c byte) bool          { return c == ' ' || '\t' <= c && c <= '\r' }

// byteAt returns s[i], or 0 if i is out of range.
func byteAt(s string, i int) byte {
	if i < 0 || i >= len(s) {
		return 0
	}
	return s[i]
}

// skipPrefix consumes the first prefix that matches.
func (l *lexer) skipPrefix(prefixes ...string) (found bool) {
	for _, prefix := range prefixes {
		l.unreadSource, found = strings.CutPrefix(l.unreadSource, prefix)
		if found {
			break
		}
	}
	return found
}

func (l *lexer) skipWhile(in func(byte) bool) string {
	start := l.unreadSource
	for l.unreadSource != "" && in(l.unreadSource[0]) {
		l.unreadSource = l.unreadSource[1:]
	}
	return l.consumedSince(start)
}

func (l *lexer) consumedSince(start string) string { return start[:len(start)-len(l.unreadSource)] }

func (l *lexer) readRestOfLine() string {
	return l.skipWhile(func(c byte) bool { return !isNewline(c) })
}

// readByte consumes and returns one byte, normalizing line breaks to \n. At the end of the input, it fails
// with the error "unfinished <what>".
func (l *lexer) readByte(what string) byte {
	if l.unreadSource == "" {
		l.lexeme = eofToken
		l.failf("unfinished %s", what)
	}
	c := l.unreadSource[0]
	if isNewline(c) {
		l.skipPrefix("\r\n", "\n\r", "\n", "\r")
		l.line++
		return '\n'
	}
	l.unreadSource = l.unreadSource[1:]
	return c
}

// parseShebang reads a first line like "#!lua flags=no-writes", if there is one.
func (l *lexer) parseShebang() (noWrites bool) {
	if !strings.HasPrefix(l.unreadSource, "#!") {
		return false
	}
	l.lexeme = l.readRestOfLine()
	words := strings.Fields(l.lexeme)
	if words[0] != "#!lua" || l.unreadSource == "" {
		l.failf("a line with '#!lua' expected")
	}
	for _, word := range words[1:] {
		flags, ok := strings.CutPrefix(word, "flags=")
		for flag := range strings.SplitSeq(flags, ",") {
			if !ok || !slices.Contains([]string{"", "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}, flag) {
				l.failf("unknown option or flag")
			}
			noWrites = noWrites || flag == "no-writes"
		}
	}
	return noWrites
}

func (l *lexer) nextToken() {
	l.unchargedTokenCount++
	l.prevTokenLine = l.line
	l.skipSpaceAndComments()
	start := l.unreadSource
	switch c := byteAt(start, 0); {
	case start == "":
		l.tokenKind, l.lexeme = eofToken, eofToken
		return
	case isDigit(c) || c == '.' && isDigit(byteAt(start, 1)):
		l.tokenKind, l.literalValue = numberToken, l.scanNumber()
	case isIdentifierByte(c):
		l.tokenKind = l.skipWhile(isIdentifierByte)
		if !slices.Contains(keywords, l.tokenKind) {
			l.tokenKind = nameToken
		}
	case c == '"' || c == '\'':
		l.tokenKind, l.literalValue = stringToken, l.scanQuotedString()
	case l.longBracketLength('[') > 0:
		l.tokenKind, l.literalValue = stringToken, l.scanLongString("long string")
	default:
		l.skipPrefix("...", "..", "==", "~=", "<=", ">=", start[:1])
		l.tokenKind = l.consumedSince(start)
	}
	l.lexeme = l.consumedSince(start)
}

func (l *lexer) skipSpaceAndComments() {
	for {
		switch {
		case isSpace(byteAt(l.unreadSource, 0)):
			l.readByte("space")
		case !l.skipPrefix("--"):
			return
		case l.longBracketLength('[') > 0:
			l.scanLongString("long comment")
		default:
			l.readRestOfLine()
		}
	}
}

func (l *lexer) scanNumber() value {
	start := l.unreadSource
	l.skipWhile(func(c byte) bool { return isDigit(c) || c == '.' })
	l.skipPrefix("e+", "e-", "E+", "E-")
	l.skipWhile(isIdentifierByte)
	l.lexeme = l.consumedSince(start)
	n, ok := parseNumber(l.lexeme)
	if !ok {
		l.failf("malformed number")
	}
	if isSlowNumberLiteral(l.lexeme, n) {
		l.slowNumberCount++
		if l.slowNumberCount > maxSlowNumberLiterals {
			l.failf("script has more than %d very large, small or long numbers", maxSlowNumberLiterals)
		}
	}
	return numberValue(n)
}

func (l *lexer) scanQuotedString() value {
	var s []byte
	start := l.unreadSource
	for quote := l.readByte("string"); ; {
		l.lexeme = l.consumedSince(start)
		if isNewline(byteAt(l.unreadSource, 0)) {
			l.failf("unfinished string")
		}
		switch c := l.readByte("string"); c {
		case quote:
			return stringValue(string(s))
		case '\\':
			s = append(s, l.scanEscape())
		default:
			s = append(s, c)
		}
	}
}

func (l *lexer) scanEscape() byte {
	if n, digits := parseLeadingDigits(l.unreadSource, 3); digits > 0 {
		if n > 255 {
			l.failf("escape sequence too large")
		}
		l.unreadSource = l.unreadSource[digits:]
		return byte(n)
	}
	c := l.readByte("string")
	if i := strings.IndexByte("abfnrtv", c); i >= 0 {
		return "\a\b\f\n\r\t\v"[i]
	}
	return c
}

// longBracketLength returns the length of the long bracket (such as [==[) at the current position, or 0.
func (l *lexer) longBracketLength(c byte) int {
	if byteAt(l.unreadSource, 0) == c {
		if after := strings.TrimLeft(l.unreadSource[1:], "="); byteAt(after, 0) == c {
			return len(l.unreadSource) - len(after) + 1
		}
	}
	return 0
}

func (l *lexer) scanLongString(what string) value {
	var s []byte
	width := l.longBracketLength('[')
	l.unreadSource = l.unreadSource[width:]
	for l.longBracketLength(']') != width {
		s = append(s, l.readByte(what))
	}
	l.unreadSource = l.unreadSource[width:]
	return stringValue(strings.TrimPrefix(string(s), "\n"))
}
