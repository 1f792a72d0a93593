package cmdline

import (
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseDurationAcceptsDaysAndWeeks(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "1.5d": 36 * time.Hour, "2w": 14 * 24 * time.Hour,
		"1d12h30m": 36*time.Hour + 30*time.Minute, "-1d": -24 * time.Hour, "90s": 90 * time.Second,
	} {
		got, err := ParseDuration(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "d", "1", "1dd", "1 d", "1y", "99999999999w"} {
		_, err := ParseDuration(text)
		assert.Error(t, err, text)
	}
}

func TestSubcommandDurationFlagsAcceptDays(t *testing.T) {
	var got time.Duration
	root, sub := &cobra.Command{Use: "root"}, &cobra.Command{Use: "below", Run: func(*cobra.Command, []string) {}}
	root.AddCommand(sub)
	sub.Flags().DurationVar(&got, "ttl", time.Second, "")
	AllowDayAndWeekUnits(root)
	root.SetArgs([]string{"below", "--ttl", "2d"})
	require.NoError(t, root.Execute())
	assert.Equal(t, 48*time.Hour, got)
	root.SetArgs([]string{"below", "--ttl", "soon"})
	assert.ErrorContains(t, root.Execute(), "soon")
}

func TestHelpOmitsZeroDefaults(t *testing.T) {
	cmd := &cobra.Command{Use: "root"}
	cmd.Flags().Duration("wait", 0, "")
	cmd.Flags().Duration("ttl", 30*time.Second, "")
	AllowDayAndWeekUnits(cmd)
	assert.NotContains(t, cmd.Flags().FlagUsages(), "default 0")
	assert.Contains(t, cmd.Flags().FlagUsages(), "default 30s")
}
