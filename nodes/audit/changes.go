package audit

import (
	"cmp"
	"strings"

	"lockstep/engine/rights"
)

// changes says what a new access control list gives and takes away.
func changes(before, after *rights.List) string {
	var all []string
	all = differences(all, before.Rules, after.Rules, rights.Rule.String)
	all = differences(all, before.Quotas, after.Quotas, func(q rights.Quota) string { return "quota of " + q.Principal + q.Namespace })
	all = differences(all, before.Revoked, after.Revoked,
		func(r rights.Revoked) string { return "revocation of " + cmp.Or(r.Principal, r.Serial) })
	if len(all) == 0 {
		return "no change"
	}
	return strings.Join(all, "; ")
}

func differences[E comparable](all []string, before, after []E, name func(E) string) []string {
	missing := func(sign string, from, in []E) {
		has := make(map[E]bool, len(in))
		for _, e := range in {
			has[e] = true
		}
		for _, e := range from {
			if !has[e] {
				all = append(all, sign+" "+name(e))
			}
		}
	}
	missing("+", after, before)
	missing("-", before, after)
	return all
}
