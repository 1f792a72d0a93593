package history

// Valid reports whether the mode exists.
func (m Mode) Valid() bool { return m >= IntentShared && m <= Permit }

// incompatibleModes lists the conflicting mode pairs. The oracles derive all mode rules from this table.
var incompatibleModes = [...][2]Mode{
	{Exclusive, Exclusive},
	{Exclusive, SharedIntentExclusive},
	{Exclusive, Shared},
	{Exclusive, IntentExclusive},
	{Exclusive, IntentShared},
	{SharedIntentExclusive, SharedIntentExclusive},
	{SharedIntentExclusive, Shared},
	{SharedIntentExclusive, IntentExclusive},
	{Shared, IntentExclusive},
	{Permit, Exclusive},
	{Permit, SharedIntentExclusive},
	{Permit, Shared},
}

// Compatible reports whether two owners may hold a lock in these modes at the same time.
func Compatible(a, b Mode) bool {
	for _, pair := range incompatibleModes {
		if pair == [2]Mode{a, b} || pair == [2]Mode{b, a} {
			return false
		}
	}
	return true
}

// HasExtraConflicts reports whether a conflicts with some mode that b is compatible with. As a special case, it
// returns true if a is Permit and b is any other mode.
func HasExtraConflicts(a, b Mode) bool {
	if a == Permit {
		return b != Permit
	}
	for m := IntentShared; m <= Permit; m++ {
		if Compatible(b, m) && !Compatible(a, m) {
			return true
		}
	}
	return false
}

// IntentMode returns the intention mode that is held on a lock's ancestors while the lock is held in mode m.
func IntentMode(m Mode) Mode {
	if m == IntentShared || m == Shared {
		return IntentShared
	}
	return IntentExclusive
}

// JoinModes returns the weakest mode that is at least as strong as both a and b, or 0 if there is none.
func JoinModes(a, b Mode) Mode {
	for m := IntentShared; m <= Permit; m++ { // modes are ordered from weaker to stronger
		if !HasExtraConflicts(a, m) && !HasExtraConflicts(b, m) {
			return m
		}
	}
	return 0
}
