package fault

import "slices"

// MembershipChanged reports whether the membership may have changed in this run.
func (i *Injector) MembershipChanged() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.membershipChanged
}

// beginMembershipChange records that the membership may change from now on.
func (i *Injector) beginMembershipChange() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.membershipChanged = true
	i.pendingMembershipChanges++
}

// endMembershipChange records that the operator has stopped working on a change.
func (i *Injector) endMembershipChange(succeeded bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.pendingMembershipChanges--
	if !succeeded { // the last request may still be in transit
		i.membershipUncertainUntil = i.target.Now() + membershipTimeout
	}
}

// isMembershipSettled reports whether the set of voters cannot change without a new request.
func (i *Injector) isMembershipSettled() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.isMembershipSettledLocked()
}

func (i *Injector) isMembershipSettledLocked() bool {
	if !i.membershipChanged {
		return true
	}
	if i.pendingMembershipChanges > 0 || i.target.Now() < i.membershipUncertainUntil {
		return false
	}
	// A voter with a different configuration could bring it back by winning an election.
	return !slices.ContainsFunc(i.target.Nodes(), func(n NodeState) bool {
		return n.IsVoter && !n.HasStableMembership && !i.isNodeLostLocked(n.Name)
	})
}
