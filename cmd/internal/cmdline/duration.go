package cmdline

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// daysOrWeeksPattern matches the units that time.ParseDuration does not support.
var daysOrWeeksPattern = regexp.MustCompile(`(\d+(?:\.\d+)?)([dw])`)

// durationZeroTrimmer shortens the defaults shown in the help, for example from 1h0m0s to 1h.
var durationZeroTrimmer = strings.NewReplacer("h0m0s", "h", "m0s", "m")

// ParseDuration is like time.ParseDuration, but also accepts days and weeks, such as 1d, 1d12h or 2w.
// A day is always 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	return time.ParseDuration(daysOrWeeksPattern.ReplaceAllStringFunc(s, func(part string) string {
		hours := 24.0
		if part[len(part)-1] == 'w' {
			hours = 7 * 24
		}
		n, _ := strconv.ParseFloat(part[:len(part)-1], 64) // the pattern guarantees a number
		return strconv.FormatFloat(n*hours, 'f', -1, 64) + "h"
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
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if _, already := f.Value.(dayWeekDurationFlag); !already && f.Value.Type() == "duration" {
				f.Value = dayWeekDurationFlag{f.Value}
				f.DefValue = durationZeroTrimmer.Replace(f.DefValue)
				if f.DefValue == "0s" {
					f.DefValue = "0" // pflag only hides a "0s" default for its built-in duration type
				}
			}
		})
	}
	for _, sub := range cmd.Commands() {
		AllowDayAndWeekUnits(sub)
	}
}
