package metrics

import (
	"cmp"
	"slices"
	"time"

	"lockstep/nodes"
)

const (
	maxPasswordExpirySeries = 20
	// expiredPasswordReportWindow is how long an expired password is still reported. The password
	// itself remains in the ACL until it is revoked.
	expiredPasswordReportWindow = time.Hour
)

// nextPasswordsToExpire returns up to maxPasswordExpirySeries passwords with the earliest expiry,
// excluding any that expired more than expiredPasswordReportWindow ago. It modifies the input
// slice.
func nextPasswordsToExpire(all []nodes.PasswordExpiry, now time.Time) []nodes.PasswordExpiry {
	all = slices.DeleteFunc(all, func(p nodes.PasswordExpiry) bool { return now.Sub(p.ExpiresAt) > expiredPasswordReportWindow })
	slices.SortFunc(all, func(a, b nodes.PasswordExpiry) int {
		return cmp.Or(a.ExpiresAt.Compare(b.ExpiresAt), cmp.Compare(a.ID, b.ID))
	})
	return all[:min(len(all), maxPasswordExpirySeries)]
}
