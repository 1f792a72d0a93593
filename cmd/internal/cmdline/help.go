package cmdline

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which flag descriptions are wrapped.
const helpWidth = 100

// Annotation keys.
const (
	footerAnnotationKey = "footer"
	// flagGroupAnnotationKey holds a flag's group title. On a command, it holds the titles of all
	// its flag groups, one per line.
	flagGroupAnnotationKey = "flag-group"
)

// FooterAnnotation returns command annotations that print text after the flags. Use it for reference
// material, such as exit codes and environment variables.
func FooterAnnotation(text string) map[string]string {
	return map[string]string{footerAnnotationKey: text}
}

// GroupFlags lists the named flags under a separate title in the help. Groups appear in call order,
// followed by the remaining flags. It panics if a flag has not been defined yet.
func GroupFlags(cmd *cobra.Command, title string, names ...string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[flagGroupAnnotationKey] += title + "\n"
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, flagGroupAnnotationKey, []string{title}); err != nil {
			panic(err)
		}
	}
}

// writeUsage follows cobra's default layout, and adds flag groups, wrapping and the footer.
func writeUsage(cmd *cobra.Command) error {
	var b strings.Builder
	b.WriteString("Usage:\n")
	if cmd.Runnable() {
		fmt.Fprintf(&b, "  %s\n", cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "  %s [command]\n", cmd.CommandPath())
	}
	if len(cmd.Aliases) > 0 {
		writeHelpSection(&b, "Aliases:", "  "+cmd.NameAndAliases())
	}
	writeHelpSection(&b, "Examples:", cmd.Example)
	writeCommands(&b, cmd)
	writeFlags(&b, cmd)
	if footer := cmd.Annotations[footerAnnotationKey]; footer != "" {
		fmt.Fprintf(&b, "\n%s\n", footer)
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\nUse \"%s [command] --help\" for more information about a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(cmd.OutOrStderr(), b.String())
	return err
}

func writeCommands(b *strings.Builder, cmd *cobra.Command) {
	byGroup := map[string]string{}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() || c.Name() == "help" {
			byGroup[c.GroupID] += fmt.Sprintf("  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
		}
	}
	rest := "Available Commands:"
	for _, group := range cmd.Groups() {
		writeHelpSection(b, group.Title, byGroup[group.ID])
		rest = "Additional Commands:"
	}
	writeHelpSection(b, rest, byGroup[""])
}

func writeFlags(b *strings.Builder, cmd *cobra.Command) {
	usages := func(group []string) string {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.SortFlags = false // VisitAll already uses the command's order
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if slices.Equal(f.Annotations[flagGroupAnnotationKey], group) {
				flags.AddFlag(f)
			}
		})
		return FormatFlags(flags)
	}
	rest := "Flags:"
	for line := range strings.Lines(cmd.Annotations[flagGroupAnnotationKey]) {
		title := strings.TrimSpace(line)
		writeHelpSection(b, title+" Flags:", usages([]string{title}))
		rest = "Other Flags:"
	}
	writeHelpSection(b, rest, usages(nil /* group */))
	writeHelpSection(b, "Global Flags:", FormatFlags(cmd.InheritedFlags()))
}

// FormatFlags lists flags as the help does. It omits the "[=true|false]" that pflag appends to each
// boolean flag, which leaves little room for the descriptions.
func FormatFlags(flags *pflag.FlagSet) string {
	listed := pflag.NewFlagSet("", pflag.ContinueOnError)
	listed.SortFlags = false // VisitAll already sorts them if needed
	flags.VisitAll(func(f *pflag.Flag) {
		clone := *f
		if f.Value.Type() == "bool" {
			clone.Value = struct{ pflag.Value }{f.Value} // hides the IsBoolFlag method
		}
		listed.AddFlag(&clone)
	})
	return listed.FlagUsagesWrapped(helpWidth)
}

func writeHelpSection(b *strings.Builder, title, body string) {
	if body != "" {
		fmt.Fprintf(b, "\n%s\n%s\n", title, strings.TrimRight(body, "\n"))
	}
}
