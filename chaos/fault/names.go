package fault

import (
	"cmp"
	"strings"
)

// IsNumberedName reports whether s is the letter followed by a number without leading zeros.
func IsNumberedName(s string, letter byte) bool {
	if len(s) < 2 || len(s) > 6 || s[0] != letter || s[1] == '0' {
		return false
	}
	return strings.Trim(s[1:], "0123456789") == ""
}

// CompareNames orders names by letter, then by number.
func CompareNames(a, b string) int {
	return cmp.Or(cmp.Compare(a[0], b[0]), cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// IsClient reports whether a name belongs to a client process.
func IsClient(name string) bool { return name[0] == 'c' }
