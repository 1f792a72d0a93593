package cmdline

import (
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	// integerTypePattern matches the names of pflag's integer types. Its slices are always decimal.
	integerTypePattern  = regexp.MustCompile(`^u?int\d*$`)
	leadingZerosPattern = regexp.MustCompile(`^([-+]?)0[0_]*(\d[\d_]*)$`)
)

// decimalFlag wraps an integer flag so that leading zeros are ignored.
type decimalFlag struct{ pflag.Value }

// Set implements pflag.Value.
func (f decimalFlag) Set(s string) error {
	return f.Value.Set(leadingZerosPattern.ReplaceAllString(s, "$1$2"))
}

// DisableOctalIntegers makes all integer flags of cmd and its subcommands read 010 as 10. Scripts get such
// numbers from `date +%H` and `seq -w`, and pflag would read them as octal.
func DisableOctalIntegers(cmd *cobra.Command) {
	visitAllFlags(cmd, func(f *pflag.Flag) {
		if _, already := f.Value.(decimalFlag); !already && integerTypePattern.MatchString(f.Value.Type()) {
			f.Value = decimalFlag{f.Value}
		}
	})
}
