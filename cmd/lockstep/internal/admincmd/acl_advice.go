package admincmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/engine/authz"
	"lockstep/internal/prose"
)

const revokedOperatorAdvice = "a new or wiped cluster has no revocations, " +
	"and a restored one only has those in its backup. A revoked operator " +
	"credential can still administer and activate such a cluster. If one has leaked, switch to a new operator name, remove the old name " +
	"from the ACL and from the \"operators\" option of all current and future nodes, and take new backups. " +
	"See docs/operate/access-control.md."

// revocationAdvice describes the access that remains after revocations, and how to end it.
func revocationAdvice(lists []*admin.Access, revocations []admin.RevokedCertificate) (advice []string) {
	locks, waiters := map[string]uint32{}, map[string]uint32{}
	var added []admin.RevokedCertificate
	for _, list := range lists {
		added = append(added, list.MissingRevocations(revocations)...)
		for _, usage := range list.Usage {
			locks[usage.Principal] += usage.Locks
			waiters[usage.Principal] += usage.Waiters
		}
	}
	for _, principal := range slices.Sorted(maps.Keys(locks)) {
		affects := func(r admin.RevokedCertificate) bool { return revokesPrincipal(r, principal) }
		if !slices.ContainsFunc(revocations, affects) {
			continue
		}
		cancelsWaiters := func(r admin.RevokedCertificate) bool { return !r.IssuedBefore.IsZero() && affects(r) }
		if waiters[principal] > 0 && !slices.ContainsFunc(added, cancelsWaiters) {
			advice = append(advice, remainingWaitersAdvice(lists[0].Principal, principal, waiters[principal]))
		}
		if locks[principal] > waiters[principal] { // the lock count includes requested locks
			advice = append(advice, fmt.Sprintf("%s may still hold locks. List them with `lockstep locks --client %s`. Once a holder has stopped, "+
				"release its lock with `lockstep release PATH --force --now --token TOKEN`.",
				prose.EscapeControl(principal), prose.SafeShellArg(principal, "PRINCIPAL")))
		}
	}
	if slices.ContainsFunc(revocations, func(r admin.RevokedCertificate) bool { return mayRevokeOperator(lists, r) }) {
		advice = append(advice, revokedOperatorAdvice)
	}
	return advice
}

func remainingWaitersAdvice(caller, principal string, waiters uint32) string {
	remains := fmt.Sprintf("%s has queued requests (%d) that can still be granted, even if the revoked credential sent them. ",
		prose.EscapeControl(principal), waiters)
	command := "lockstep acl revoke " + prose.SafeShellArg(principal, "PRINCIPAL")
	if principal == caller { // callers cannot revoke the credential that they are using
		return remains + "To cancel them, run `" + command + " --before TIME`, which also revokes its credentials issued before TIME."
	}
	return remains + "To cancel them, run `" + command + "`, which also revokes all of its other credentials. " +
		"Add --before TIME to keep the newer ones."
}

func revokesPrincipal(r admin.RevokedCertificate, principal string) bool {
	if r.IssuedBefore.IsZero() { // the label of a serial number may use any case
		r.Principal, principal = strings.ToLower(r.Principal), strings.ToLower(principal)
	}
	return acledit.ToAuthzRevocation(r).MatchesPrincipal(principal)
}

// mayRevokeOperator reports whether r may revoke an operator's credential. The nodes' operators option is not
// visible to clients, so a principal without rules, such as a former operator, is assumed to be listed in it.
func mayRevokeOperator(lists []*admin.Access, r admin.RevokedCertificate) bool {
	if acledit.ToAuthzRevocation(r).AppliesToNodes() {
		return false
	}
	return slices.ContainsFunc(lists, func(list *admin.Access) bool {
		hasRules := false
		for _, rule := range list.Rules {
			if !authz.MatchesPattern(rule.Principal, r.Principal) && !revokesPrincipal(r, rule.Principal) {
				continue
			}
			if rule.Path == "/" && rule.Permissions&admin.PermissionAdmin != 0 {
				return true
			}
			hasRules = hasRules || rule.Principal != "*"
		}
		return !hasRules && r.Password == "" // an empty cluster has no passwords
	})
}
