package cmdline_test

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/cmdline"
)

func TestHelpGroupsFlags(t *testing.T) {
	var out strings.Builder
	root := &cobra.Command{Use: "tool"}
	cmdline.ConfigureRootCommand(root, &out, io.Discard)
	root.PersistentFlags().Bool("verbose", false, "log more")
	work := &cobra.Command{
		Use: "work", Long: "Do the work.", Example: "  tool work", Annotations: cmdline.FooterAnnotation("Exit Codes:\n  75  busy"),
		Run: func(*cobra.Command, []string) {},
	}
	root.AddCommand(work)
	for _, name := range []string{"mode", "skip", "wait"} {
		work.Flags().Bool(name, false, "usage")
	}
	cmdline.GroupFlags(work, "Wait", "wait", "skip")
	cmdline.GroupFlags(work, "Mode", "mode")
	root.SetArgs([]string{"work", "--help"})
	require.NoError(t, root.Execute())
	assert.Equal(t, `Do the work.

Usage:
  tool work [flags]

Examples:
  tool work

Wait Flags:
      --skip   usage
      --wait   usage

Mode Flags:
      --mode   usage

Other Flags:
  -h, --help   help for work

Global Flags:
      --verbose   log more

Exit Codes:
  75  busy
`, out.String())
	assert.Panics(t, func() { cmdline.GroupFlags(work, "Typo", "wiat") })
}

func TestPlainUsageMatchesCobra(t *testing.T) {
	run := func(*cobra.Command, []string) {}
	root := &cobra.Command{Use: "tool", Aliases: []string{"t"}, Example: "  tool work", Run: run}
	root.Flags().Bool("verbose", false, "log more")
	root.AddGroup(&cobra.Group{ID: "main", Title: "Main Commands:"})
	root.AddCommand(&cobra.Command{Use: "work", Short: "Work", GroupID: "main", Run: run}, cmdline.ManPagesCommand("tool", "1.2"))
	root.InitDefaultHelpCmd()
	want := strings.ReplaceAll(root.UsageString(), "[=true|false]", "")
	cmdline.ConfigureRootCommand(root, io.Discard, io.Discard)
	assert.Equal(t, want, root.UsageString())
}
