package cmdline

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// ManualCommand returns a hidden subcommand that writes one page for each command of the program into a
// directory. Packages for distributions use it.
func ManualCommand(program, version string) *cobra.Command {
	return &cobra.Command{
		Use:     "manual DIRECTORY",
		Short:   "Write the man pages of this program",
		Long:    "Writes one man page for each command of this program into a directory.",
		Example: fmt.Sprintf("  %[1]s manual man && man man/%[1]s.1", program),
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			root := cmd.Root()
			escape(root)
			root.DisableAutoGenTag = true // keep the output reproducible
			return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Lockstep " + version, Manual: "Lockstep"}, args[0])
		},
	}
}

// escape escapes Markdown syntax in help texts, because package doc renders them as Markdown.
func escape(cmd *cobra.Command) {
	cmd.Long = marks.Replace(cmd.Long)
	for _, c := range cmd.Commands() {
		escape(c)
	}
}

var marks = strings.NewReplacer("*", `\*`, "_", `\_`, "<", `\<`)
