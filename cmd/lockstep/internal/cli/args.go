package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// ExactArgs returns a validator that requires one positional argument for each name. The names are
// used in error messages.
func ExactArgs(names ...string) cobra.PositionalArgs { return MinArgs(len(names), names...) }

// MinArgs is like ExactArgs, but only the first n arguments are required.
func MinArgs(n int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < n {
			return Usagef("%s: %s is missing; usage: %s", cmd.CommandPath(), names[len(args)], cmd.UseLine())
		}
		if len(args) > len(names) {
			return Usagef("%s: unexpected argument %q; usage: %s", cmd.CommandPath(), args[len(names)], cmd.UseLine())
		}
		if i := slices.Index(names[:len(args)], "PATH"); i >= 0 {
			return CheckPath(cmd.CommandPath(), args[i])
		}
		return nil
	}
}

// OptionalArg returns args[i], or "" if it was omitted.
func OptionalArg(args []string, i int) string {
	if i >= len(args) {
		return ""
	}
	return args[i]
}

// CheckPrefixArg validates an optional path prefix argument. Unlike a lock path, a prefix may end in a slash.
func CheckPrefixArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] != "/" && CheckPath("", strings.TrimSuffix(args[0], "/")) != nil {
		return CheckPath(cmd.CommandPath(), args[0])
	}
	return MinArgs(0, "PREFIX")(cmd, args)
}

// PrefixFromArgs returns the requested prefix without a trailing slash, or "/" for all paths.
func PrefixFromArgs(args []string) string {
	return cmp.Or(strings.TrimSuffix(OptionalArg(args, 0), "/"), "/")
}
