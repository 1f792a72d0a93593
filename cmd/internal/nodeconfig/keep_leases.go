package nodeconfig

import (
	"time"

	"github.com/spf13/pflag"

	"lockstep/nodes/group/recovery"
)

// defaultLeaseRetention is the default for --keep-leases. It is long enough for typical lease TTLs, but
// does not block restored locks for long.
const defaultLeaseRetention = time.Minute

// AddKeepLeasesFlag defines --keep-leases for commands that start a new epoch.
func AddKeepLeasesFlag(flags *pflag.FlagSet) *time.Duration {
	v := &leaseRetentionFlag{durationFlag(defaultLeaseRetention)}
	flags.Var(v, "keep-leases", "minimum time that restored leases keep their locks; set to the longest TTL your clients use")
	return (*time.Duration)(&v.durationFlag)
}

// leaseRetentionFlag is a flag value that accepts a duration from 0 to engine.MaxHold.
type leaseRetentionFlag struct{ durationFlag }

func (f *leaseRetentionFlag) Set(s string) error {
	if err := f.durationFlag.Set(s); err != nil {
		return err
	}
	return recovery.CheckLeaseRetention(time.Duration(f.durationFlag))
}
