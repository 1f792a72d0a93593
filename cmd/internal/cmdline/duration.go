package cmdline

import (
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// daysOrWeeksPattern matches the units that time.ParseDuration does not support.
var daysOrWeeksPattern = regexp.MustCompile(`[\d.]+[dw]`)

// durationZeroTrimmer shortens the defaults shown in the help, for example from 1h0m0s to 1h.
var durationZeroTrimmer = strings.NewReplacer("h0m0s", "h", "m0s", "m")

// ParseDuration is like time.ParseDuration, but also accepts days and weeks, such as 1d, 1d12h or 2w.
// A day is always 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	return time.ParseDuration(daysOrWeeksPattern.ReplaceAllStringFunc(s, func(part string) string {
		hoursPerUnit := time.Duration(24)
		if part[len(part)-1] == 'w' {
			hoursPerUnit *= 7
		}
		hours, err := time.ParseDuration(part[:len(part)-1] + "h")
		if err != nil || hours > math.MaxInt64/hoursPerUnit {
			return part // the outer call rejects the unit
		}
		return (hours * hoursPerUnit).String()
	}))
}

// dayWeekDurationFlag wraps a duration flag so that it is parsed with ParseDuration.
type dayWeekDurationFlag struct{ pflag.Value }

// Set implements pflag.Value.
func (f dayWeekDurationFlag) Set(s string) error {
	d, err := ParseDuration(s)
	if err != nil {
		return f.Value.Set(s) // return pflag's own error
	}
	return f.Value.Set(d.String())
}

// AllowDayAndWeekUnits makes all duration flags of cmd and its subcommands accept days and weeks.
func AllowDayAndWeekUnits(cmd *cobra.Command) {
	visitAllFlags(cmd, func(f *pflag.Flag) {
		if _, already := f.Value.(dayWeekDurationFlag); !already && f.Value.Type() == "duration" {
			f.Value = dayWeekDurationFlag{f.Value}
			f.DefValue = durationZeroTrimmer.Replace(f.DefValue)
			if f.DefValue == "0s" {
				f.DefValue = "0" // pflag only hides a "0s" default for its built-in duration type
			}
		}
	})
}

// visitAllFlags calls visit at least once for each flag of cmd and its subcommands.
func visitAllFlags(cmd *cobra.Command, visit func(*pflag.Flag)) {
	cmd.Flags().VisitAll(visit)
	cmd.PersistentFlags().VisitAll(visit)
	for _, sub := range cmd.Commands() {
		visitAllFlags(sub, visit)
	}
}
