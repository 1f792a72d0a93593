package cmdline

import (
	"io"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLeadingZerosAreNotOctal(t *testing.T) {
	root, sub := &cobra.Command{Use: "root"}, &cobra.Command{Use: "below", Run: func(*cobra.Command, []string) {}}
	ConfigureRootCommand(root, io.Discard, io.Discard)
	root.AddCommand(sub)
	workers, port := root.PersistentFlags().Int("workers", 0, ""), sub.Flags().Uint16("port", 0, "")
	DisableOctalIntegers(root)
	for text, want := range map[string]int{
		"010": 10, "08": 8, "0": 0, "000": 0, "100": 100, "-010": -10, "0_10": 10, "1_000": 1000, "0x10": 16,
	} {
		root.SetArgs([]string{"below", "--workers", text, "--port", "07400"})
		require.NoError(t, root.Execute(), text)
		assert.Equal(t, want, *workers, text)
		assert.EqualValues(t, 7400, *port)
	}
	for _, text := range []string{"", "65536", "-1", "1.5", "1,000", "00x10"} {
		root.SetArgs([]string{"below", "--port", text})
		assert.ErrorContains(t, root.Execute(), "--port", text)
	}
	assert.NotContains(t, sub.Flags().FlagUsages(), "default")
}
