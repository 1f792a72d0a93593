package cmdline_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/cmdline"
)

func TestManPagesAreGenerated(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man")
	root := &cobra.Command{Use: "tool"}
	root.AddCommand(cmdline.ManPagesCommand("tool", "1.2"), &cobra.Command{
		Use: "work", Short: "Work", Long: "Reads *.txt and LOCKSTEP_TOKEN_2 from <stdin>.", Run: func(*cobra.Command, []string) {},
		Annotations: cmdline.FooterAnnotation("Exit Codes:\n  75  busy"),
	})
	root.SetArgs([]string{"manual", dir})
	require.NoError(t, root.Execute())
	page, err := os.ReadFile(filepath.Join(dir, "tool-work.1"))
	require.NoError(t, err)
	assert.Contains(t, string(page), `Reads *\&.txt and LOCKSTEP_TOKEN_2 from <stdin>.`, "no character is taken for Markdown")
	assert.Contains(t, string(page), "Exit Codes:\n  75  busy")
	assert.NoFileExists(t, filepath.Join(dir, "tool-manual.1"))
}
