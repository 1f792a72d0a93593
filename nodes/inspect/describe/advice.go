package describe

import (
	"fmt"
	"slices"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// maxAdvice bounds the commands in a description.
const maxAdvice = 2 * MaxHolders

// advice returns what an operator can do about the holders, without duplicates.
func (d *describer) advice() (all []*lockstepv1.Advice) {
	add := func(does, format string, args ...any) {
		command := fmt.Sprintf(format, args...)
		if len(all) < maxAdvice && !slices.ContainsFunc(all, func(a *lockstepv1.Advice) bool { return a.GetCommand() == command }) {
			all = append(all, &lockstepv1.Advice{Command: command, Effect: does})
		}
	}
	chain := false
	for _, g := range append(d.blockingGrants(), d.Holders...) {
		h := d.holder(g)
		if h.WaitsFor != "" && h.WaitsFor != d.lock.GetPath() {
			add("see why "+d.who(g.GetSession())+" is waiting", "lockstep explain %s", prose.ShellArg(h.WaitsFor, "PATH"))
		}
		chain = chain || h.WaitsFor != ""
		if does, now := h.remedy(); does != "" {
			add(does+prose.If(!h.MayRevoke, " (you lack the permission: ask an operator)"),
				`lockstep release %s --force%s --token %d --reason "..."`, prose.ShellArg(g.GetPath(), "PATH"), prose.If(now, " --now"), g.GetToken())
		}
	}
	if awaited := d.Neighbors.Awaited; len(awaited) > 0 {
		add("see who waits for that lock, and why", "lockstep explain %s", prose.ShellArg(awaited[0], "PATH"))
	}
	if d.Neighbors.More {
		add("list the locks below it", "lockstep locks %s", prose.ShellArg(d.lock.GetPath(), "PATH"))
	}
	if chain && d.Explanation.GetRules().GetDeadlocks() == lockstepv1.DeadlockScheme_DEADLOCK_SCHEME_TIMEOUT {
		namespace := lockpath.Namespace(d.lock.GetPath())
		add("detect deadlocks, and reject one request of each", "lockstep policy %s --deadlocks detect", prose.ShellArg(namespace, "NAMESPACE"))
	}
	return all
}

func (d *describer) blockingGrants() (all []*lockstepv1.Grant) {
	for _, w := range d.Explanation.GetWaiters() {
		for _, b := range w.GetBlockers() {
			if b.GetHolder() != nil {
				all = append(all, b.GetHolder())
			}
		}
	}
	return all
}

// remedy says what the most suitable revocation does, and whether it is an immediate one. does is empty if none is needed.
func (h *holder) remedy() (does string, now bool) {
	switch k := h.kind(); {
	case k == ended:
		return "", false
	case k == leftBehind:
		return "clear it, after checking what its holder left behind", false
	case k == endlessLease:
		return "free it now, after making sure that its holder has ended", true
	case h.asked() || h.Final:
		return "in an emergency: end the grant at once; then only fencing protects your data", true
	case k == timedLease:
		return "reject further extensions, so that the " + h.noun() + " ends " + h.end(), false
	case k == live:
		return "ask " + h.who(h.grant.GetSession()) + " to release it", false
	default:
		return "free it now, after making sure that its program has ended", true
	}
}
