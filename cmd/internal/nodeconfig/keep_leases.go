package nodeconfig

import (
	"time"

	"github.com/spf13/pflag"

	"lockstep/nodes/group/recovery"
)

// defaultKeepLeases is the default for --keep-leases. It is long enough for typical lease TTLs, but
// does not block restored locks for long.
const defaultKeepLeases = time.Minute

// KeepLeasesFlag defines --keep-leases for commands that start a new epoch.
func KeepLeasesFlag(flags *pflag.FlagSet) *time.Duration {
	v := &keepLeasesValue{durationFlag(defaultKeepLeases)}
	flags.Var(v, "keep-leases", "minimum time that restored leases keep their locks; set to the longest TTL your clients use")
	return (*time.Duration)(&v.durationFlag)
}

// keepLeasesValue is a flag value that accepts a duration from 0 to engine.MaxHold.
type keepLeasesValue struct{ durationFlag }

func (v *keepLeasesValue) Set(s string) error {
	if err := v.durationFlag.Set(s); err != nil {
		return err
	}
	return recovery.CheckLeaseRetention(time.Duration(v.durationFlag))
}
