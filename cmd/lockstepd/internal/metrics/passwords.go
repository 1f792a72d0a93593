package metrics

import (
	"cmp"
	"slices"
	"time"

	"lockstep/nodes"
)

const (
	// maxPasswords bounds the passwords whose expiry is reported.
	maxPasswords = 20
	// expiredFor is how long a password is still reported after its expiry. It stays in the list until somebody revokes it.
	expiredFor = time.Hour
)

// nextToExpire returns the passwords to report. It modifies all.
func nextToExpire(all []nodes.PasswordExpiry, now time.Time) []nodes.PasswordExpiry {
	all = slices.DeleteFunc(all, func(p nodes.PasswordExpiry) bool { return now.Sub(p.At) > expiredFor })
	slices.SortFunc(all, func(a, b nodes.PasswordExpiry) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID)) })
	return all[:min(len(all), maxPasswords)]
}
