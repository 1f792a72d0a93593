package cmdline

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ClosestMatch returns the candidate that is most similar to word, or "" if none is similar.
func ClosestMatch(word string, candidates []string) string {
	parent := new(cobra.Command)
	for _, c := range candidates {
		parent.AddCommand(&cobra.Command{Use: c, Run: func(*cobra.Command, []string) {}})
	}
	return closestSubcommand(parent, word)
}

// closestSubcommand returns the name of the subcommand closest to word, or "". Prefix and SuggestFor matches are
// preferred. Otherwise it picks the smallest edit distance, up to two (one for a three-letter word).
func closestSubcommand(parent *cobra.Command, word string) string {
	if word == "" {
		return "" // cobra would suggest every command
	}
	for distance := range min(2, len(word)/2) + 1 {
		parent.SuggestionsMinimumDistance = distance
		if match := parent.SuggestionsFor(word); len(match) > 0 {
			return match[0]
		}
	}
	return ""
}

// DidYouMean formats the result of ClosestMatch as an error suffix, such as ` (did you mean "x"?)`. It
// returns "" if there is no match.
func DidYouMean(word string, candidates []string) string {
	return formatSuggestion(ClosestMatch(word, candidates))
}

func formatSuggestion(match string) string {
	if match == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %q?)", match)
}

// UsageError reports an invalid command line. The message starts with the command name.
type UsageError struct{ Err error }

func (e UsageError) Error() string { return e.Err.Error() }
func (e UsageError) Unwrap() error { return e.Err }

// ConfigureRootCommand sets up the output, help layout and usage errors for a root command. The caller is
// responsible for printing errors. Running the command without arguments prints the help.
func ConfigureRootCommand(root *cobra.Command, stdout, stderr io.Writer) {
	root.Args, root.SilenceErrors, root.SilenceUsage = RejectUnknownSubcommand, true, true
	root.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	root.SetUsageFunc(writeUsage)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(NewFlagUsageError)
}

// RejectUnknownSubcommand is the Args validator for commands with subcommands. It returns a UsageError with a
// suggestion if the subcommand is unknown.
func RejectUnknownSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return UsageError{fmt.Errorf("%s: unknown command %q%s; run `%s --help` for usage",
		cmd.Root().Name(), args[0], formatSuggestion(closestSubcommand(cmd, args[0])), cmd.CommandPath())}
}

// NewFlagUsageError wraps the result of AddFlagSuggestion in a UsageError.
func NewFlagUsageError(cmd *cobra.Command, err error) error {
	return UsageError{fmt.Errorf("%s: %w", cmd.CommandPath(), AddFlagSuggestion(cmd, err))}
}

// AddFlagSuggestion rewrites a flag parsing error to suggest the correct flag name or value format.
func AddFlagSuggestion(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() != "":
		return fmt.Errorf("unknown flag: -%s; run `%s --help` for usage", unknown.GetSpecifiedName(), cmd.CommandPath())
	case errors.As(err, &unknown):
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		match := ClosestMatch(unknown.GetSpecifiedName(), names)
		if match != "" {
			match = "--" + match
		}
		return fmt.Errorf("unknown flag: --%s%s; run `%s --help` for usage",
			unknown.GetSpecifiedName(), formatSuggestion(match), cmd.CommandPath())
	case errors.As(err, &invalid) && strings.HasPrefix(invalid.Unwrap().Error(), "must be a duration"):
		return fmt.Errorf("invalid --%s %s: expected a duration with a unit, such as 30s, 5m or 1h30m",
			invalid.GetFlag().Name, invalid.GetValue())
	default:
		return err
	}
}
