package cli

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/engine"
)

// maxShown is how many characters of a wrong path an error message repeats.
const maxShown = 80

// CheckPath refuses what cannot be the path of a lock. It asks nobody, so a wrong path is refused at
// once, also when no node answers. command begins the message.
func CheckPath(command, name string) error {
	err := engine.CheckPath(name)
	if err == nil {
		return nil
	}
	why := strings.TrimPrefix(err.Error(), engine.ErrPath.Error()+": ")
	hint := ""
	if meant := path.Clean("/" + name); engine.CheckPath(meant) == nil {
		hint = " (did you mean " + strconv.Quote(meant) + "?)"
	}
	return Usagef("%s: %s is not a lock path: %s%s", command, Quote(name), why, hint)
}

// WarnOfRedisKeys warns of arguments that look like the lock of a Redis key, and are another lock. That one would exclude nobody.
func WarnOfRedisKeys(out Output, cmd *cobra.Command, args []string) {
	if cmd.Hidden { // a shell completes a word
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
			fmt.Fprintf(out.Stderr, "lockstep: no Redis key has the lock %s: did you mean %s?\n", Quote(arg), Quote("/redis/"+db+"/"+escaped))
		} else if strings.HasSuffix(key, "*") {
			fmt.Fprintf(out.Stderr, "lockstep: %s is one Redis key, not a pattern: /redis/%s covers all keys\n", Quote(arg), db)
		}
	}
}

// Quote returns the text in quotes, so that it cannot control the terminal, and shortened.
func Quote(text string) string {
	if runes := []rune(text); len(runes) > maxShown {
		return strconv.Quote(string(runes[:maxShown])) + "..."
	}
	return strconv.Quote(text)
}

// ParentPath returns the path above, or "".
func ParentPath(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }
