package main

import (
	"fmt"
	"io"
	"strings"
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
	docgen.SyncSection(t, dir+"cli.md", "flags", clidoc.FormatCodeBlock(cmdline.FormatFlags(root.PersistentFlags())))

	var index strings.Builder
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			fmt.Fprintf(&index, "- `%s`: %s\n", cmd.Name(), cmd.Short)
		}
	}
	docgen.SyncSection(t, dir+"cli.md", "index", index.String())
}

// Every command must belong on one of the site's pages.
func TestSitePages(t *testing.T) {
	root := rootCommand(cli.Output{Stdout: io.Discard, Stderr: io.Discard})
	// The global flags are listed once, in cli.md, instead of under every command.
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })

	header := func(title, purpose string) string {
		return "# " + title + "\n\nThese `lockstep` commands " + purpose + ".\n" +
			"All of them accept the [global flags](cli.md#global-flags).\n\n"
	}
	pages := map[string]string{
		"cli-locking.md":    header("Locking commands", "acquire and release locks, and run programs while holding them"),
		"cli-inspection.md": header("Inspection commands", "show current and past lock activity"),
		"cli-admin.md":      header("Administration commands", "manage the cluster and the client configuration"),
	}
	pageByGroup := map[string]string{
		"Locking Commands:":        "cli-locking.md",
		"Inspection Commands:":     "cli-inspection.md",
		"Administration Commands:": "cli-admin.md",
		"":                         "cli-admin.md",
	}
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			require.Contains(t, pageByGroup, cmd.GroupID)
			pages[pageByGroup[cmd.GroupID]] += clidoc.FormatCommand(cmd)
		}
	}
	for name, text := range pages {
		clidoc.WritePage(t, name, text)
	}
}
