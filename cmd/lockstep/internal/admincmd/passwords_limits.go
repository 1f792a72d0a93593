package admincmd

import (
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
)

type passwordLimitFlags struct {
	cmd            *cobra.Command
	expires        string
	sourceNetworks []string
}

func addPasswordLimitFlags(cmd *cobra.Command) *passwordLimitFlags {
	f := &passwordLimitFlags{cmd: cmd}
	cmd.Flags().StringVar(&f.expires, "expires", "", "expiration `time`, such as 90d, 2030-01-31 (UTC) or \"never\"")
	cmd.Flags().StringSliceVar(&f.sourceNetworks, "from", nil, "allowed source `networks`, such as 10.0.0.0/8,192.0.2.7 or \"anywhere\"")
	_ = cmd.RegisterFlagCompletionFunc("expires", cli.CompleteChoices("1d", "30d", "90d", "never"))
	_ = cmd.RegisterFlagCompletionFunc("from", cli.CompleteChoices("anywhere"))
	return f
}

// parseLimits converts the flags to password limits. Empty values are rejected so that an unset
// shell variable cannot remove a limit.
func (f *passwordLimitFlags) parseLimits(now time.Time) (limits admin.PasswordLimits, err error) {
	if f.cmd.Flags().Changed("expires") && f.expires != "never" {
		limits.Expires = parseExpiry(f.expires, now)
		if !limits.Expires.After(now) {
			return limits, cli.Usagef("%s: invalid --expires %s: expected a future time (90d, 2030-01-31, 2030-01-31T12:00:00Z) or \"never\"",
				f.cmd.CommandPath(), f.expires)
		}
	}
	if from := strings.Join(f.sourceNetworks, ","); f.cmd.Flags().Changed("from") && from != "anywhere" {
		for text := range strings.SplitSeq(from, ",") {
			network := parseNetwork(strings.TrimSpace(text))
			if !network.IsValid() {
				return limits, cli.Usagef("%s: invalid --from %s: expected networks or addresses (10.0.0.0/8,192.0.2.7) or \"anywhere\"",
					f.cmd.CommandPath(), text)
			}
			limits.Networks = append(limits.Networks, network)
		}
	}
	return limits, nil
}

// newLimitsEditFunc returns a function that updates only the limits specified on the command line.
func (f *passwordLimitFlags) newLimitsEditFunc(now time.Time) (func(*admin.PasswordLimits), error) {
	expires, from := f.cmd.Flags().Changed("expires"), f.cmd.Flags().Changed("from")
	if !expires && !from {
		return nil, cli.Usagef("%s: specify a limit: --expires, --from, or both", f.cmd.CommandPath())
	}
	wanted, err := f.parseLimits(now)
	return func(l *admin.PasswordLimits) {
		if expires {
			l.Expires = wanted.Expires
		}
		if from {
			l.Networks = wanted.Networks
		}
	}, err
}

// parseExpiry parses a duration from now, a date or a time. It returns the zero time for invalid input.
func parseExpiry(text string, now time.Time) time.Time {
	if d, err := cmdline.ParseDuration(text); err == nil {
		return now.Add(d)
	}
	if day, err := time.Parse(time.DateOnly, text); err == nil {
		return day
	}
	expiry, _ := time.Parse(time.RFC3339, text)
	return expiry
}

// parseNetwork parses a network or one address. It returns an invalid network for invalid input.
func parseNetwork(text string) netip.Prefix {
	if ip, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
	}
	network, _ := netip.ParsePrefix(text)
	return network
}
