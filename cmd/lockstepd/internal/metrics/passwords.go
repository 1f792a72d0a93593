package metrics

import (
	"cmp"
	"slices"
	"time"

	"lockstep/nodes"
)

const (
	// maxPasswords limits the number of password expiry series.
	maxPasswords = 20
	// expiredFor is how long an expired password is still reported. The password itself remains in the
	// ACL until it is revoked.
	expiredFor = time.Hour
)

// nextToExpire returns up to maxPasswords passwords with the earliest expiry, excluding any that
// expired more than expiredFor ago. It modifies the input slice.
func nextToExpire(all []nodes.PasswordExpiry, now time.Time) []nodes.PasswordExpiry {
	all = slices.DeleteFunc(all, func(p nodes.PasswordExpiry) bool { return now.Sub(p.ExpiresAt) > expiredFor })
	slices.SortFunc(all, func(a, b nodes.PasswordExpiry) int {
		return cmp.Or(a.ExpiresAt.Compare(b.ExpiresAt), cmp.Compare(a.ID, b.ID))
	})
	return all[:min(len(all), maxPasswords)]
}
