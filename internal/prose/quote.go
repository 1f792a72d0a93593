package prose

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// EscapeControl makes s safe to print on one terminal line. It replaces control characters, line breaks and
// bidirectional overrides with escape sequences such as \x1b or \u202e.
func EscapeControl(s string) string { return escapeRunes(s, isUnsafeRune) }

// EscapeMultiline is like EscapeControl, but keeps newlines and tabs.
func EscapeMultiline(s string) string {
	return escapeRunes(s, func(r rune) bool { return r != '\n' && r != '\t' && isUnsafeRune(r) })
}

// EscapeJSON escapes dangerous characters in a JSON document. The result is still valid, because they
// can only occur inside strings.
func EscapeJSON(document []byte) []byte {
	if !slices.ContainsFunc(document, func(b byte) bool { return b >= 0x7f }) {
		return document
	}
	out := make([]byte, 0, len(document))
	for _, r := range string(document) {
		if r == '\n' || r == '\t' || !isUnsafeRune(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.Encode([]rune{r}) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return out
}

// isUnsafeRune reports whether r is a control or formatting character.
func isUnsafeRune(r rune) bool {
	if r < unicode.MaxASCII {
		return r < ' '
	}
	switch r {
	case '\u200c', '\u200d': // joiners are needed for some languages and emoji
		return false
	}
	return r != ' ' && !unicode.IsGraphic(r) || unicode.In(r, unicode.Zl, unicode.Zp)
}

func escapeRunes(s string, bad func(rune) bool) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, bad) < 0 {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case !bad(r):
			b.WriteString(s[:size])
		case r == '\n':
			b.WriteString(`\n`)
		case r < utf8.RuneSelf:
			fmt.Fprintf(&b, `\x%02x`, r)
		case r <= 0xffff:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
		s = s[size:]
	}
	return b.String()
}

// Characters that sh, bash, zsh, fish, PowerShell and cmd all pass on literally. At the start of an
// argument, "-" would begin a flag, and "@" and "=" an expansion.
const (
	shellSafeFirstChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/_.:"
	shellSafeChars      = shellSafeFirstChars + "-+@="
)

// terraformLockSuffix is the suffix of Terraform lock paths. It is safe because "#" does not start a comment
// inside a word. At worst, zsh with extendedglob rejects the command.
const terraformLockSuffix = "/#state"

// Characters that sh, bash, zsh, fish, PowerShell or cmd interprets inside each kind of quotes.
// PowerShell accepts typographic quotes, and cmd ignores single quotes. A backtick would also end the
// backticks that messages put around a command.
const (
	specialInDoubleQuotes = "\"$`\\!%“”„"
	specialInSingleQuotes = "'`\\‘’‚‛\"&|<>^"
)

// IsShellLiteral reports whether shells and flag parsers pass s on unchanged without quotes.
func IsShellLiteral(s string) bool {
	return s != "" && strings.Contains(shellSafeFirstChars, s[:1]) &&
		strings.Trim(strings.TrimSuffix(s, terraformLockSuffix), shellSafeChars) == ""
}

// SafeShellArg quotes s for use as an argument in a suggested command, like shellArg in the web UI.
// The text is untrusted and the reader's shell is unknown, so it only uses quotes that no shell can break
// out of, and otherwise leaves the special characters to printf. It returns the placeholder, such as
// "PATH", if s would be read as a flag or would not survive printing.
func SafeShellArg(s, placeholder string) string {
	switch isPrintable := EscapeControl(s) == s; {
	case IsShellLiteral(s):
		return s
	case s == "" || s[0] == '-' || !utf8.ValidString(s) || strings.ContainsAny(s, "\x00\n"):
		return placeholder
	case isPrintable && !strings.ContainsAny(s, specialInDoubleQuotes):
		return `"` + s + `"`
	case isPrintable && !strings.ContainsAny(s, specialInSingleQuotes):
		return "'" + s + "'"
	}
	var format strings.Builder
	for _, r := range s {
		if !isUnsafeRune(r) && !strings.ContainsRune(specialInDoubleQuotes+specialInSingleQuotes+"()", r) {
			format.WriteRune(r)
			continue
		}
		for _, b := range []byte(string(r)) {
			fmt.Fprintf(&format, `\%03o`, b)
		}
	}
	return `"$(printf '` + format.String() + `')"`
}
