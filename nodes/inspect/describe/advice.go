package describe

import (
	"fmt"
	"slices"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

const maxSuggestedCommands = 2 * MaxHolders

// suggestCommands returns a deduplicated list of suggested commands.
func (d *lockDescriber) suggestCommands() (all []*lockstepv1.Advice) {
	add := func(effect, format string, args ...any) {
		command := fmt.Sprintf(format, args...)
		if len(all) < maxSuggestedCommands && !slices.ContainsFunc(all, func(a *lockstepv1.Advice) bool { return a.GetCommand() == command }) {
			all = append(all, &lockstepv1.Advice{Command: command, Effect: effect})
		}
	}
	hasWaitChain := false
	for _, g := range append(d.blockingGrants(), d.Holders...) {
		h := d.newHolderDescriber(g)
		if h.WaitsFor != "" && h.WaitsFor != d.lock.GetPath() {
			add("see why "+d.sessionLabel(g.GetSession())+" is waiting", "lockstep explain %s", prose.SafeShellArg(h.WaitsFor, "PATH"))
		}
		hasWaitChain = hasWaitChain || h.WaitsFor != ""
		if effect, now := h.releaseAdvice(); effect != "" {
			add(effect+prose.TextIf(!h.MayRevoke, " (you do not have permission; ask an operator)"),
				`lockstep release %s --force%s --token %d --reason "..."`, prose.SafeShellArg(g.GetPath(), "PATH"),
				prose.TextIf(now, " --now"), g.GetToken())
		}
	}
	if awaited := d.RelatedLocks.AwaitedPaths; len(awaited) > 0 {
		add("see who is waiting for that lock and why", "lockstep explain %s", prose.SafeShellArg(awaited[0], "PATH"))
	}
	if d.RelatedLocks.Truncated {
		add("list the locks below it", "lockstep locks %s", prose.SafeShellArg(d.lock.GetPath(), "PATH"))
	}
	if hasWaitChain && d.Explanation.GetRules().GetDeadlockScheme() == lockstepv1.DeadlockScheme_DEADLOCK_SCHEME_TIMEOUT {
		namespace := lockpath.Namespace(d.lock.GetPath())
		add("detect and break deadlocks automatically", "lockstep policy %s --deadlocks detect", prose.SafeShellArg(namespace, "NAMESPACE"))
	}
	return all
}

func (d *lockDescriber) blockingGrants() (all []*lockstepv1.Grant) {
	for _, w := range d.Explanation.GetWaiters() {
		for _, b := range w.GetBlockers() {
			if b.GetHolder() != nil {
				all = append(all, b.GetHolder())
			}
		}
	}
	return all
}

// releaseAdvice returns a description of the recommended `lockstep release` command, and reports whether it
// needs --now. The description is empty if no action is needed.
func (h *holderDescriber) releaseAdvice() (effect string, needsNowFlag bool) {
	switch k := h.kind(); {
	case k == holderKindSessionEnded:
		return "", false
	case k == holderKindOrphaned:
		return "release it after checking for unfinished work", false
	case k == holderKindLeaseNoTTL:
		return "release it now, once you are sure the holder has stopped", true
	case h.isBeingRevoked() || h.CannotExtend:
		return "in an emergency, release it immediately (unsafe without fencing)", true
	case k == holderKindLeaseWithTTL:
		return "block extensions so that the " + h.leaseKindName() + " expires " + h.describeGrantExpiry(), false
	case k == holderKindLive:
		return "stop " + h.sessionLabel(h.grant.GetSession()) + " and release the lock", false
	default:
		return "release it now, once you are sure the process has exited", true
	}
}
