package describe

import (
	"fmt"
	"strings"

	"lockstep/internal/prose"
)

// Characters that sh, bash, zsh, fish, PowerShell or cmd interprets inside each kind of quotes.
// PowerShell accepts typographic quotes, and cmd ignores single quotes.
const (
	specialInDoubleQuotes = "\"$`\\!%“”„"
	specialInSingleQuotes = "'\\‘’‚‛\"&|<>^"
)

// quotePath quotes a lock path for a suggested command. Paths are untrusted and the reader's shell
// is unknown, so it only uses quotes that no shell can break out of, and otherwise leaves the
// special characters to printf. It matches shellArg in the web UI.
func quotePath(path string) string {
	switch isPrintable := prose.EscapeControl(path) == path; {
	case prose.SafeShellArg(path, "") == path:
		return path
	case isPrintable && !strings.ContainsAny(path, specialInDoubleQuotes):
		return `"` + path + `"`
	case isPrintable && !strings.ContainsAny(path, specialInSingleQuotes):
		return "'" + path + "'"
	}
	var format strings.Builder
	for _, r := range path {
		char := string(r)
		if prose.EscapeControl(char) == char && !strings.ContainsRune(specialInDoubleQuotes+specialInSingleQuotes+"()", r) {
			format.WriteString(char)
			continue
		}
		for _, b := range []byte(char) {
			fmt.Fprintf(&format, `\%03o`, b)
		}
	}
	return `"$(printf '` + format.String() + `')"`
}
