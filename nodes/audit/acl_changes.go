package audit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/engine/authz"
)

func formatACLChanges(before, after *authz.ACL) string {
	all := formatPasswordChanges(before, after)
	all = appendDiffLines(all, before.Rules, after.Rules, authz.Rule.String)
	all = appendDiffLines(all, before.Quotas, after.Quotas, func(q authz.Quota) string { return "quota of " + q.Principal + q.Namespace })
	for _, r := range before.UnlistedRevocations(after.Revoked) {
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

// formatPasswordChanges describes the passwords that were issued or restricted, omitting their hashes.
func formatPasswordChanges(before, after *authz.ACL) (all []string) {
	for i := range after.Passwords {
		p := &after.Passwords[i]
		if old := before.FindPassword(p.ID); old == nil || old.Hash != p.Hash {
			all = append(all, fmt.Sprintf("password %s of %s issued: %s", p.ID, p.Principal, formatPasswordLimits(p)))
		} else if old.Expires != p.Expires || !slices.Equal(old.Networks, p.Networks) {
			all = append(all, fmt.Sprintf("password %s of %s limited: %s", p.ID, p.Principal, formatPasswordLimits(p)))
		}
	}
	return all
}

func formatPasswordLimits(p *authz.Password) string {
	expires := "never"
	if p.Expires != 0 {
		expires = time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
	}
	return "expires " + expires + ", from " + cmp.Or(strings.Join(p.Networks, " "), "anywhere")
}

func appendDiffLines[E comparable](all []string, before, after []E, name func(E) string) []string {
	appendMissing := func(sign string, from, in []E) {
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
	appendMissing("+", after, before)
	appendMissing("-", before, after)
	return all
}
