package fault

import (
	"context"
	"errors"
	"time"
)

// membershipFaultKinds lists the faults that change the cluster's membership or leader, or force a snapshot.
var membershipFaultKinds = []Kind{
	{
		Name: "transfer", Family: familyMembership, RequiredCaps: CanTransferLeader, MinDuration: 0, precondition: hasMultipleVoters,
		Guarantee:       guaranteeLeaderTransfer,
		Description:     "leadership is transferred to another voter",
		HealDescription: "nothing to undo",
		params:          []paramDef{followerParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.voters(), inj.transferLeadership)
		},
	},
	{
		Name: "transfers", Family: familyMembership, RequiredCaps: CanTransferLeader, MinDuration: time.Second, precondition: hasMultipleVoters,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "leadership is transferred repeatedly",
		HealDescription: "the transfers stop",
		params:          []paramDef{intervalParam(50*time.Millisecond, time.Second)},
		inject:          injectRepeatedTransfers,
	},
	{
		Name: "snapshot", Family: familyMembership, RequiredCaps: CanSnapshot, MinDuration: 0,
		Guarantee:       guaranteeIdenticalReplicas,
		Description:     "one or all nodes take a snapshot",
		HealDescription: "nothing to undo",
		params:          []paramDef{nodeParam, allNodesParam},
		inject:          injectSnapshot,
	},
	{
		Name: "add-nonvoter", Family: familyMembership, RequiredCaps: CanChangeMembers, MinDuration: 0, precondition: hasSpares,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a spare joins the cluster as a non-voter",
		HealDescription: "nothing to undo: the node stays a member",
		inject:          injectAddNonvoter,
	},
	{
		Name: "promote", Family: familyMembership, RequiredCaps: CanChangeMembers, MinDuration: time.Second,
		precondition:    hasNonvoterOrSpare,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a non-voter or a spare becomes a voter",
		HealDescription: "the node is removed and rejoins as a non-voter",
		inject:          injectPromote,
	},
	{
		Name: "remove", Family: familyMembership, RequiredCaps: CanChangeMembers, MinDuration: time.Second,
		precondition:    hasAtLeastThreeVoters,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a voter, possibly the leader, is removed from the cluster but keeps running",
		HealDescription: "the node becomes a voter again",
		params:          []paramDef{nodeParam},
		inject:          injectRemoveVoter,
	},
	{
		Name: "replace", Family: familyMembership, RequiredCaps: CanChangeMembers | CanCrash, MinDuration: time.Second, precondition: hasSpares,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a spare replaces a voter, which never returns",
		HealDescription: "nothing to undo: the voter stays replaced",
		params:          []paramDef{nodeParam},
		inject:          injectReplaceWithSpare,
	},
	{
		Name: "replace-running", Family: familyMembership, RequiredCaps: CanChangeMembers,
		MinDuration: time.Second, precondition: hasNonvoterOrSpare,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "the cluster is asked to replace a voter with a non-voter or a spare",
		HealDescription: "the old voter rejoins as a non-voter",
		params:          []paramDef{nodeParam},
		inject:          func(inj *Injection, v paramValues) error { return injectReplaceMember(inj, v, false /* crash */) },
	},
	{
		Name: "replace-crashed", Family: familyMembership, RequiredCaps: CanChangeMembers | CanCrash,
		MinDuration: 3 * time.Second, DoubleSelectionWeight: true,
		precondition:    func(c ClusterSpec) bool { return hasAtLeastThreeVoters(c) && hasNonvoterOrSpare(c) },
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a voter crashes, and the cluster is asked to replace it with a non-voter or a spare",
		HealDescription: "the old voter starts, and rejoins as a non-voter",
		params:          []paramDef{nodeParam},
		inject:          func(inj *Injection, v paramValues) error { return injectReplaceMember(inj, v, true /* crash */) },
	},
	{
		Name: "demote", Family: familyMembership, RequiredCaps: CanChangeMembers, MinDuration: time.Second, precondition: hasAtLeastThreeVoters,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a voter, possibly the leader, becomes a non-voter",
		HealDescription: "the node becomes a voter again",
		params:          []paramDef{nodeParam},
		inject:          injectDemote,
	},
	{
		Name: "set-address", Family: familyMembership, RequiredCaps: CanChangeMembers | CanResetConns, MinDuration: 6 * time.Second,
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a member's address changes, and its peer connections are later reset",
		HealDescription: "nothing to undo: the node keeps that address",
		params:          []paramDef{nodeParam},
		inject:          injectSetAddress,
	},
	{
		Name: "requested-transfer", Family: familyMembership, RequiredCaps: CanChangeMembers, MinDuration: 0, precondition: hasMultipleVoters,
		Guarantee:       guaranteeLeaderTransfer,
		Description:     "an operator requests a leadership transfer",
		HealDescription: "nothing to undo",
		params:          []paramDef{followerParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.voters(), inj.newSingleAttemptSender(inj.target.TransferViaAdminAPI))
		},
	},
}

const familyMembership = "membership"

func hasMultipleVoters(c ClusterSpec) bool  { return len(c.Voters) > 1 }
func hasNonvoterOrSpare(c ClusterSpec) bool { return len(c.Nonvoters)+len(c.Spares) > 0 }
func hasSpares(c ClusterSpec) bool          { return len(c.Spares) > 0 }

const membershipTimeout = 10 * time.Second

// changeMembership applies membership changes in order and stops at the first failure. It runs in the
// background, after any previously requested changes.
func (inj *Injection) changeMembership(tasks ...func(ctx context.Context) error) {
	inj.injector.beginMembershipChange()
	inj.spawnSerial(func(ctx context.Context) {
		for _, task := range tasks {
			if !inj.retryMembershipTask(ctx, task) {
				inj.injector.endMembershipChange(false /* succeeded */)
				return
			}
		}
		inj.injector.endMembershipChange(true /* succeeded */)
	})
}

// newSingleAttemptSender returns a function that sends a request once, without retries. The request must not change
// the set of voters.
func (inj *Injection) newSingleAttemptSender(send func(ctx context.Context, node string) error) func(node string) {
	return func(node string) {
		inj.spawnSerial(func(ctx context.Context) { _ = send(ctx, node) }) // expected to fail during other faults
	}
}

// retryMembershipTask runs task until it succeeds or times out, which lets it ride out leader
// elections.
func (inj *Injection) retryMembershipTask(ctx context.Context, task func(ctx context.Context) error) bool {
	deadline := inj.target.Now() + membershipTimeout
	for {
		err := task(ctx)
		if err == nil {
			return true
		}
		if errors.Is(err, errNoVictim) || inj.target.Now() >= deadline ||
			inj.target.WaitUntil(ctx, inj.target.Now()+membershipTimeout/20) != nil {
			return false
		}
	}
}

func (inj *Injection) newAddNonvoterTask(node string) func(context.Context) error {
	return inj.newAddMemberTask(node, inj.target.AddNonvoter)
}

func (inj *Injection) newAddMemberTask(node string, add func(ctx context.Context, node string) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if inj.injector.IsNodeLost(node) {
			return errNoVictim // the node lost its data after it was selected
		}
		defer inj.injector.markSpareStarted(node)
		return add(ctx, node)
	}
}

func (inj *Injection) newPromoteTask(node string) func(context.Context) error {
	return func(ctx context.Context) error {
		if inj.injector.IsNodeLost(node) {
			return errNoVictim
		}
		if !inj.isCaughtUp(node) {
			return errNotCaughtUp
		}
		return inj.target.Promote(ctx, node)
	}
}

// errNotCaughtUp blocks the promotion of a lagging node. Otherwise, removing another voter could leave the
// cluster without an up-to-date quorum.
var errNotCaughtUp = errors.New("fault: the node has not caught up")

// isCaughtUp reports whether a node's applied index is close to the leader's.
func (inj *Injection) isCaughtUp(node string) bool {
	const maxLag = 64
	leader := inj.target.Leader()
	var applied, leaderApplied uint64
	running := false
	for _, n := range inj.target.Nodes() {
		if n.Name == node {
			applied, running = n.AppliedIndex, n.Running
		}
		if n.Name == leader {
			leaderApplied = n.AppliedIndex
		}
	}
	return leader != "" && running && applied > 0 && applied+maxLag >= leaderApplied
}

func (inj *Injection) newRemoveMemberTask(node string) func(context.Context) error {
	return func(ctx context.Context) error {
		if !inj.injector.keepsQuorumWithout(node, false /* losesDisk */) {
			return errNoVictim // other voters have been lost or removed in the meantime
		}
		inj.injector.markNodeRemoved(node)
		return inj.target.RemoveMember(ctx, node)
	}
}

// replaceWithSpare returns false if there is no spare.
func (inj *Injection) replaceWithSpare(node string) bool {
	spare := inj.injector.reserveSpare()
	if spare == "" {
		return false
	}
	inj.addParamDetail("%s replaces %s", spare, node)
	inj.changeMembership(inj.newAddNonvoterTask(spare), inj.newPromoteTask(spare), inj.newRemoveMemberTask(node))
	return true
}

// transferLeadership attempts a leadership transfer and ignores errors.
func (inj *Injection) transferLeadership(to string) {
	inj.spawn(func(ctx context.Context) { _ = inj.target.TransferLeadership(ctx, to) })
}

func injectRepeatedTransfers(inj *Injection, v paramValues) error {
	if len(inj.voters()) < 2 {
		return errNoVictim
	}
	inj.runNowAndEvery(v.interval, func() {
		if to, err := inj.pickVictim(selectorFollower, inj.voters()); err == nil {
			inj.transferLeadership(to)
		}
	})
	return nil
}

func injectSnapshot(inj *Injection, v paramValues) error {
	takeSnapshot := func(node string) {
		inj.spawn(func(ctx context.Context) { _ = inj.target.Snapshot(ctx, node) })
	}
	if v.affectsAllNodes {
		return inj.applyToAll(inj.liveMembers(), takeSnapshot)
	}
	return inj.applyToVictim(v.nodeSelector, inj.liveMembers(), takeSnapshot)
}

func injectAddNonvoter(inj *Injection, _ paramValues) error {
	spare := inj.injector.reserveSpare()
	if spare == "" {
		return errNoVictim
	}
	inj.markAffected(spare)
	inj.changeMembership(inj.newAddNonvoterTask(spare))
	return nil
}

// pickNodeToPromote prefers a non-voter and falls back to a spare.
func (inj *Injection) pickNodeToPromote() (string, error) {
	nonvoters := inj.filterNodes(func(n NodeState) bool { return n.IsMember && !n.IsVoter && !inj.injector.IsNodeLost(n.Name) })
	if len(nonvoters) == 0 {
		if spare := inj.injector.reserveSpare(); spare != "" {
			nonvoters = append(nonvoters, spare)
		}
	}
	return inj.pickVictim(selectorAny, nonvoters)
}

func injectPromote(inj *Injection, _ paramValues) error {
	node, err := inj.pickNodeToPromote()
	if err != nil {
		return err
	}
	inj.changeMembership(inj.newAddNonvoterTask(node), inj.newPromoteTask(node))
	inj.healActions = append(inj.healActions, func() { inj.changeMembership(inj.newRemoveMemberTask(node), inj.newAddNonvoterTask(node)) })
	return nil
}

func injectRemoveVoter(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector, inj.voters())
	if err != nil {
		return err
	}
	if inj.injector.IsNodeLost(node) || !inj.injector.keepsQuorumWithout(node, false) {
		return errNoVictim
	}
	inj.changeMembership(inj.newRemoveMemberTask(node))
	inj.healActions = append(inj.healActions, func() { inj.changeMembership(inj.newAddNonvoterTask(node), inj.newPromoteTask(node)) })
	return nil
}

func injectReplaceWithSpare(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector, inj.voters())
	if err != nil {
		return err
	}
	if inj.injector.IsNodeLost(node) || !inj.replaceWithSpare(node) {
		return errNoVictim
	}
	return nil
}

func injectReplaceMember(inj *Injection, v paramValues, crash bool) error {
	old, err := inj.pickVictim(v.nodeSelector, inj.voters())
	if err != nil {
		return err
	}
	successor, err := inj.pickNodeToPromote()
	if err != nil {
		return err
	}
	inj.addParamDetail("%s replaces %s", successor, old)
	if crash {
		inj.crash(old, UnsyncedWritesKept)
	}
	inj.changeMembership(inj.newAddMemberTask(successor, func(ctx context.Context, node string) error {
		inj.injector.markNodeRemoved(old)
		return inj.target.ReplaceMember(ctx, old, node)
	}))
	inj.healActions = append(inj.healActions, func() { inj.changeMembership(inj.newAddNonvoterTask(old)) })
	return nil
}

func injectDemote(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector, inj.votersWithIntactDisks())
	if err != nil {
		return err
	}
	inj.changeMembership(func(ctx context.Context) error {
		if !inj.injector.keepsQuorumWithout(node, false /* losesDisk */) {
			return errNoVictim
		}
		inj.injector.markNodeRemoved(node)
		return inj.target.Demote(ctx, node)
	})
	inj.healActions = append(inj.healActions, func() { inj.changeMembership(inj.newAddMemberTask(node, inj.target.AddVoter)) })
	return nil
}

func injectSetAddress(inj *Injection, v paramValues) error {
	return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) {
		inj.newSingleAttemptSender(inj.target.SetAddress)(node)
		inj.runAfter(inj.duration*9/10, func() {
			for _, other := range withoutName(inj.members(), node) {
				inj.resetConnections(node, other)
			}
		})
	})
}
