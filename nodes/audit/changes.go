package audit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/engine/authz"
)

// changes describes the differences between two ACLs.
func changes(before, after *authz.ACL) string {
	all := passwordChanges(before, after)
	all = differences(all, before.Rules, after.Rules, authz.Rule.String)
	all = differences(all, before.Quotas, after.Quotas, func(q authz.Quota) string { return "quota of " + q.Principal + q.Namespace })
	for _, r := range before.NewRevocations(after.Revoked) {
		if r.Password != "" {
			all = append(all, fmt.Sprintf("password %s of %s revoked", r.Password, cmp.Or(r.Principal, "an unknown principal")))
		} else {
			all = append(all, "+ revocation of "+strings.TrimSpace(r.Principal+" "+r.Serial))
		}
	}
	if len(all) == 0 {
		return "no change"
	}
	return strings.Join(all, "; ")
}

// passwordChanges describes the passwords that were issued or restricted, omitting their hashes.
func passwordChanges(before, after *authz.ACL) (all []string) {
	for i := range after.Passwords {
		p := &after.Passwords[i]
		if old := before.FindPassword(p.ID); old == nil || old.Hash != p.Hash {
			all = append(all, fmt.Sprintf("password %s of %s issued: %s", p.ID, p.Principal, limitsOf(p)))
		} else if old.Expires != p.Expires || !slices.Equal(old.Networks, p.Networks) {
			all = append(all, fmt.Sprintf("password %s of %s limited: %s", p.ID, p.Principal, limitsOf(p)))
		}
	}
	return all
}

func limitsOf(p *authz.Password) string {
	expires := "never"
	if p.Expires != 0 {
		expires = time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
	}
	return "expires " + expires + ", from " + cmp.Or(strings.Join(p.Networks, " "), "anywhere")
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
