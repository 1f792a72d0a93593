package nodeconfig

import (
	"time"

	"github.com/spf13/pflag"

	"lockstep/nodes/group/recovery"
)

// defaultKeepLeases covers the usual extensions of leases, and adds little to the outage that precedes a restore.
const defaultKeepLeases = time.Minute

// KeepLeasesFlag defines --keep-leases for a command that begins a new epoch.
func KeepLeasesFlag(flags *pflag.FlagSet) *time.Duration {
	v := &hold{duration(defaultKeepLeases)}
	flags.Var(v, "keep-leases", "keep the locks of old leases for at least this long; give the longest TTL that your programs use")
	return (*time.Duration)(&v.duration)
}

// hold is a duration from 0 to engine.MaxHold.
type hold struct{ duration }

func (v *hold) Set(s string) error {
	if err := v.duration.Set(s); err != nil {
		return err
	}
	return recovery.CheckHold(time.Duration(v.duration))
}
