package queue

import "lockstep/engine/mode"

// CanGrant reports whether a request in mode m can be granted. Every grant decision uses it. The mode
// must be compatible with all grants, lock delays and earlier waiters. Semaphore requests are granted
// strictly in queue order.
func CanGrant(m mode.Mode, granted, ahead mode.Set) bool {
	return mode.CompatibleWithAll(m, granted|ahead) && (m != mode.Permit || !ahead.Has(m))
}

// BlockingModes returns the modes in which an earlier waiter blocks a request in mode m.
func BlockingModes(m mode.Mode) mode.Set {
	if m == mode.Permit {
		return mode.Incompatible(m).With(m)
	}
	return mode.Incompatible(m)
}
