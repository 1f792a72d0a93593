package cmdline

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// ManPagesCommand returns a hidden subcommand that generates a man page for each command. It is used to
// build the Linux packages.
func ManPagesCommand(program, version string) *cobra.Command {
	return &cobra.Command{
		Use:     "manual DIRECTORY",
		Short:   "Generate man pages",
		Long:    "Generate a man page for each command in DIRECTORY.",
		Example: fmt.Sprintf("  %[1]s manual man && man man/%[1]s.1", program),
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			root := cmd.Root()
			convertHelpToMarkdown(root)
			root.DisableAutoGenTag = true // keep the output reproducible
			return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Lockstep " + version, Manual: "Lockstep"}, args[0])
		},
	}
}

// convertHelpToMarkdown converts the help text, including the footer, to the Markdown that package doc expects.
func convertHelpToMarkdown(cmd *cobra.Command) {
	cmd.Long = markdownEscaper.Replace(cmd.Long)
	if footer := cmd.Annotations[footerAnnotationKey]; footer != "" {
		cmd.Long += "\n\n```\n" + footer + "\n```"
	}
	for _, c := range cmd.Commands() {
		convertHelpToMarkdown(c)
	}
}

var markdownEscaper = strings.NewReplacer("*", `\*`, "_", `\_`, "<", `\<`)
