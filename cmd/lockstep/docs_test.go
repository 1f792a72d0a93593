package main

import (
	"fmt"
	"io"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/clidoc"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/docgen"
)

func TestReferenceDocs(t *testing.T) {
	const dir = "../../docs/reference/"
	root := rootCommand(cli.Output{Stdout: io.Discard, Stderr: io.Discard})
	docgen.SyncSection(t, dir+"errors.md", "lockstep", clidoc.FormatExitCodes(root))

	// List the global flags once instead of under every command.
	docgen.SyncSection(t, dir+"cli.md", "flags", clidoc.FormatCodeBlock(cmdline.FormatFlags(root.PersistentFlags())))
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })

	pageByGroup := map[string]string{
		"Locking Commands:":        "cli-locking.md",
		"Inspection Commands:":     "cli-inspection.md",
		"Administration Commands:": "cli-admin.md",
		"":                         "cli-admin.md",
	}
	index, pages := [][]string{{"Command", "Description"}}, map[string]string{}
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			require.Contains(t, pageByGroup, cmd.GroupID)
			page := pageByGroup[cmd.GroupID]
			pages[page] += clidoc.FormatCommand(cmd)
			index = append(index, []string{fmt.Sprintf("[`%[1]s`](%[2]s#lockstep-%[1]s)", cmd.Name(), page), cmd.Short})
		}
	}
	docgen.SyncSection(t, dir+"cli.md", "index", docgen.MarkdownTable(index))
	for page, text := range pages {
		docgen.SyncSection(t, dir+page, "commands", text)
	}
}
