package unicode15

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

var assignedRunes = rangetable.Assigned("15.0.0")

func isAssigned(r rune) bool { return r < utf8.RuneSelf || unicode.Is(assignedRunes, r) }

// IsPrint is like [unicode.IsPrint].
func IsPrint(r rune) bool { return isAssigned(r) && unicode.IsPrint(r) }

// ToLower is like [strings.ToLower].
func ToLower(s string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); isAssigned(r) && isAssigned(lower) {
			return lower
		}
		return r
	}, s)
}

// Quote is like [strconv.Quote] and the %q verb.
func Quote(s string) string {
	var quoted strings.Builder
	for _, r := range strconv.Quote(s) {
		if isAssigned(r) {
			quoted.WriteRune(r)
		} else {
			quoted.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return quoted.String()
}
