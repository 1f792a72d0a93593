package cli

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/api/lockpath"
)

// maxQuotedRunes is the maximum number of characters of user input to include in an error.
const maxQuotedRunes = 80

// CheckPath validates a lock path locally. It returns a usage error prefixed with command if the path
// is invalid.
func CheckPath(command, name string) error {
	invalid, failed := errors.AsType[*lockpath.Error](lockpath.Validate(name))
	if !failed {
		return nil
	}
	hint := ""
	if meant := path.Clean("/" + name); lockpath.Validate(meant) == nil {
		hint = " (did you mean " + strconv.Quote(meant) + "?)"
	}
	return Usagef("%s: %s is not a lock path: %s%s", command, QuoteUserInput(name), invalid.Reason, hint)
}

// WarnAboutRedisKeys warns about paths under /redis that are incorrectly escaped or look like patterns.
// Locking these paths would not block the intended Redis clients.
func WarnAboutRedisKeys(out Output, cmd *cobra.Command, args []string) {
	if cmd.Hidden { // do not print warnings during shell completion
		return
	}
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		args = args[:dash]
	}
	for _, arg := range args {
		rest, below := strings.CutPrefix(arg, "/redis/")
		db, key, _ := strings.Cut(rest, "/")
		if _, err := strconv.Atoi(db); !below || err != nil {
			continue
		}
		if escaped := strings.NewReplacer("/", "%2F", "%2f", "%2F", " ", "%20").Replace(key); escaped != key {
			fmt.Fprintf(out.Stderr, "lockstep: %s does not correspond to a Redis key; did you mean %s?\n",
				QuoteUserInput(arg), QuoteUserInput("/redis/"+db+"/"+escaped))
		} else if strings.HasSuffix(key, "*") {
			fmt.Fprintf(out.Stderr, "lockstep: %s is a single Redis key, not a pattern; use /redis/%s to cover all keys\n", QuoteUserInput(arg), db)
		}
	}
}

// QuoteUserInput quotes and shortens user input for an error message, so that it cannot control the terminal.
func QuoteUserInput(text string) string {
	if runes := []rune(text); len(runes) > maxQuotedRunes {
		return strconv.Quote(string(runes[:maxQuotedRunes])) + "..."
	}
	return strconv.Quote(text)
}
