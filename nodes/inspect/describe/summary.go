package describe

import (
	"fmt"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
)

func (d *lockDescriber) summarizeLock() string {
	s := d.lock.GetPath() + " " + d.describeLockState() + "; " + d.describeQueue() + "."
	for _, g := range d.Holders {
		if h := d.newHolderDescriber(g); h.WaitsFor != "" {
			s += " " + d.capitalizedSessionLabel(g.GetSession()) + " " + h.waitingForPhrase() + "."
			break
		}
	}
	return s + d.describePollers() +
		prose.TextIf(d.RelatedLocks.Truncated, fmt.Sprintf(" Only the first %d locks below it were checked.", engine.MaxRelatedLocks))
}

func (d *lockDescriber) describeLockState() string {
	var parts []string
	if n := len(d.lock.GetHolders()); n == 1 {
		parts = append(parts, "is "+d.newHolderDescriber(d.Holders[0]).heldByPhrase())
	} else if n > 1 {
		parts = append(parts, fmt.Sprintf("is %s, and by %s", d.newHolderDescriber(d.Holders[0]).heldByPhrase(), prose.Pluralize(n-1, "other")))
	}
	var last *lockstepv1.LockDelay
	for _, delay := range d.lock.GetLockDelays() {
		if delay.GetExpiresAtNs() >= last.GetExpiresAtNs() {
			last = delay
		}
	}
	if last != nil {
		parts = append(parts, "is "+d.describeLockDelay(last))
	}
	if len(parts) == 0 {
		return "has no holder" + d.describeHierarchyBlockers()
	}
	return strings.Join(parts, ", and ")
}

func (d *lockDescriber) describeLockDelay(delay *lockstepv1.LockDelay) string {
	return fmt.Sprintf("blocked%s by a lock delay that ends %s because the holder of token %d did not release it cleanly",
		nonExclusiveModeSuffix(delay), d.formatTimeUntil(delay.GetExpiresAtNs()), delay.GetToken())
}

func (d *lockDescriber) describeHierarchyBlockers() string {
	var reasons []string
	add := func(paths []string, state string) {
		if len(paths) == 1 {
			reasons = append(reasons, paths[0]+" is "+state)
		} else if len(paths) > 1 {
			reasons = append(reasons, abbreviatePaths(paths)+" are "+state)
		}
	}
	add(d.RelatedLocks.HeldPaths, "held")
	add(d.RelatedLocks.DelayedPaths, "blocked by a lock delay that ends "+d.formatTimeUntil(uint64(d.RelatedLocks.DelayedUntil)))
	return prose.TextIf(len(reasons) > 0, ", but cannot be acquired exclusively because "+strings.Join(reasons, ", and "))
}

// abbreviatePaths abbreviates a list of paths, as in "/a and 2 more above or below it".
func abbreviatePaths(paths []string) string {
	return paths[0] + prose.TextIf(len(paths) > 1, fmt.Sprintf(" and %d more above or below it", len(paths)-1))
}

func (d *lockDescriber) describeQueue() string {
	waiters, awaited := d.Explanation.GetWaiters(), d.RelatedLocks.AwaitedPaths
	if len(waiters) == 0 && d.lock.GetWaiters() > 0 { // waiters on descendants exhausted the search limit
		return prose.Pluralize(d.lock.GetWaiters(), "request") + " in the queue"
	}
	if len(waiters) == 0 {
		if len(awaited) > 0 {
			return "no waiters, but requests are waiting for " + abbreviatePaths(awaited)
		}
		return "no waiters"
	}
	s := "1 waiter, queued for "
	if n := d.lock.GetWaiters(); n > 1 {
		s = fmt.Sprintf("%d waiters, the first queued for ", n)
	}
	s += d.formatAge(waiters[0].GetWaiter().GetQueuedAtNs())
	if len(awaited) > 0 {
		s += "; requests are also waiting for " + abbreviatePaths(awaited)
	}
	return s
}

func (d *lockDescriber) describePollers() string {
	a := d.lock.GetAttempts()
	if a.GetRejected() == 0 {
		return ""
	}
	s := fmt.Sprintf(" Clients are polling: %d of %s failed",
		a.GetRejected(), prose.Pluralize(a.GetRejected()+a.GetGranted(), "recent attempt"))
	return s + prose.TextIf(a.GetRejectedSinceNs() != 0, ", and none has succeeded for "+d.formatAge(a.GetRejectedSinceNs())) + "."
}

func describeQueueOrder(r *lockstepv1.Rules) string {
	var first string
	switch r.GetPolicy() {
	case lockstepv1.Policy_POLICY_FIFO, lockstepv1.Policy_POLICY_UNSPECIFIED:
		first = "Requests are served in order of arrival"
	case lockstepv1.Policy_POLICY_PRIORITY:
		first = "Requests are served by priority, then in order of arrival"
	case lockstepv1.Policy_POLICY_HYBRID:
		first = "Requests are served by priority, which increases by one for every " +
			prose.FormatDuration(time.Duration(r.GetAgingStepNs())) + " waited"
	case lockstepv1.Policy_POLICY_DEADLINE:
		first = "The request with the earliest deadline is served first"
	case lockstepv1.Policy_POLICY_RANDOM:
		first = "Requests are served in random order"
	}
	return fmt.Sprintf("%s (queue %s, deadlocks %s).", first, enumCLIName(r.GetPolicy(), "POLICY_"),
		enumCLIName(r.GetDeadlockScheme(), "DEADLOCK_SCHEME_"))
}
