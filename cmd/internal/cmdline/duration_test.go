package cmdline

import (
	"math"
	"strings"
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
		".5d": 12 * time.Hour, "-.5w": -84 * time.Hour, "1.d": 24 * time.Hour, "0.7d": 1008 * time.Minute, "010d": 240 * time.Hour,
		"1h.5d": 13 * time.Hour, "1w.5d": 180 * time.Hour,
	} {
		got, err := ParseDuration(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "d", "1", "1dd", "1 d", "1y", "99999999999w", "106752d", ".d", "1.2.5d", "1..5d", "1,5d", "1e3d"} {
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

// Days and weeks must accept exactly the numbers that hours accept.
func FuzzDaysAreMultiplesOfHours(f *testing.F) {
	for _, number := range []string{"1", ".5", "1.", "0.7", "1.2.5", "-.5", "+3", "."} {
		f.Add(number)
	}
	f.Fuzz(func(t *testing.T, number string) {
		if strings.Trim(number, "+-.0123456789") != "" {
			return
		}
		hours, hoursErr := time.ParseDuration(number + "h")
		days, err := ParseDuration(number + "d")
		require.Equal(t, hoursErr == nil && hours.Abs() <= math.MaxInt64/24, err == nil)
		if err == nil {
			require.Equal(t, 24*hours, days)
		}
	})
}

func TestHelpOmitsZeroDefaults(t *testing.T) {
	cmd := &cobra.Command{Use: "root"}
	cmd.Flags().Duration("wait", 0, "")
	cmd.Flags().Duration("ttl", 30*time.Second, "")
	AllowDayAndWeekUnits(cmd)
	assert.NotContains(t, cmd.Flags().FlagUsages(), "default 0")
	assert.Contains(t, cmd.Flags().FlagUsages(), "default 30s")
}
