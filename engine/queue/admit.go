package queue

import "lockstep/engine/mode"

// Admit is the only function that decides a grant. A request in mode m may be granted if m is
// compatible with all grants and lock delays and with all requests ahead. Requests for permits are
// served strictly in order: one is considered only when the request before it has got its permits.
func Admit(m mode.Mode, granted, ahead mode.Set) bool {
	return mode.CompatibleWithAll(m, granted|ahead) && (m != mode.Permit || !ahead.Has(m))
}

// Blockers returns the modes in which a request that stands ahead blocks one in mode m.
func Blockers(m mode.Mode) mode.Set {
	if m == mode.Permit {
		return mode.Incompatible(m).With(m)
	}
	return mode.Incompatible(m)
}
