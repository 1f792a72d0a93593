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
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.voters(), in.transferLeadership)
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
		inject:          func(in *Injection, v paramValues) error { return injectReplaceMember(in, v, false /* crash */) },
	},
	{
		Name: "replace-crashed", Family: familyMembership, RequiredCaps: CanChangeMembers | CanCrash,
		MinDuration: 3 * time.Second, DoubleSelectionWeight: true,
		precondition:    func(c ClusterSpec) bool { return hasAtLeastThreeVoters(c) && hasNonvoterOrSpare(c) },
		Guarantee:       guaranteeMembershipCommitted,
		Description:     "a voter crashes, and the cluster is asked to replace it with a non-voter or a spare",
		HealDescription: "the old voter starts, and rejoins as a non-voter",
		params:          []paramDef{nodeParam},
		inject:          func(in *Injection, v paramValues) error { return injectReplaceMember(in, v, true /* crash */) },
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
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.voters(), in.newSingleAttemptSender(in.target.TransferViaAdminAPI))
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
func (in *Injection) changeMembership(tasks ...func(ctx context.Context) error) {
	in.injector.markMembershipChanged()
	in.spawnSerial(func(ctx context.Context) {
		for _, task := range tasks {
			if !in.retryMembershipTask(ctx, task) {
				return
			}
		}
	})
}

// newSingleAttemptSender returns a function that sends a request once, without retries. The request must not change
// the set of voters.
func (in *Injection) newSingleAttemptSender(send func(ctx context.Context, node string) error) func(node string) {
	return func(node string) {
		in.spawnSerial(func(ctx context.Context) { _ = send(ctx, node) }) // expected to fail during other faults
	}
}

// retryMembershipTask runs task until it succeeds or times out, which lets it ride out leader
// elections.
func (in *Injection) retryMembershipTask(ctx context.Context, task func(ctx context.Context) error) bool {
	deadline := in.target.Now() + membershipTimeout
	for {
		err := task(ctx)
		if err == nil {
			return true
		}
		if errors.Is(err, errNoVictim) || in.target.Now() >= deadline || in.target.WaitUntil(ctx, in.target.Now()+membershipTimeout/20) != nil {
			return false
		}
	}
}

func (in *Injection) newAddNonvoterTask(node string) func(context.Context) error {
	return in.newAddMemberTask(node, in.target.AddNonvoter)
}

func (in *Injection) newAddMemberTask(node string, add func(ctx context.Context, node string) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if in.injector.IsNodeLost(node) {
			return errNoVictim // the node lost its data after it was selected
		}
		defer in.injector.markSpareStarted(node)
		return add(ctx, node)
	}
}

func (in *Injection) newPromoteTask(node string) func(context.Context) error {
	return func(ctx context.Context) error {
		if in.injector.IsNodeLost(node) {
			return errNoVictim
		}
		if !in.isCaughtUp(node) {
			return errNotCaughtUp
		}
		return in.target.Promote(ctx, node)
	}
}

// errNotCaughtUp blocks the promotion of a lagging node. Otherwise, removing another voter could leave the
// cluster without an up-to-date quorum.
var errNotCaughtUp = errors.New("fault: the node has not caught up")

// isCaughtUp reports whether a node's applied index is close to the leader's.
func (in *Injection) isCaughtUp(node string) bool {
	const maxLag = 64
	leader := in.target.Leader()
	var applied, leaderApplied uint64
	running := false
	for _, n := range in.target.Nodes() {
		if n.Name == node {
			applied, running = n.AppliedIndex, n.Running
		}
		if n.Name == leader {
			leaderApplied = n.AppliedIndex
		}
	}
	return leader != "" && running && applied > 0 && applied+maxLag >= leaderApplied
}

func (in *Injection) newRemoveMemberTask(node string) func(context.Context) error {
	return func(ctx context.Context) error {
		if !in.injector.keepsQuorumWithout(node, false /* losesDisk */) {
			return errNoVictim // other voters have been lost or removed in the meantime
		}
		in.injector.markNodeRemoved(node)
		return in.target.RemoveMember(ctx, node)
	}
}

// replaceWithSpare returns false if there is no spare.
func (in *Injection) replaceWithSpare(node string) bool {
	spare := in.injector.reserveSpare()
	if spare == "" {
		return false
	}
	in.addParamDetail("%s replaces %s", spare, node)
	in.changeMembership(in.newAddNonvoterTask(spare), in.newPromoteTask(spare), in.newRemoveMemberTask(node))
	return true
}

// transferLeadership attempts a leadership transfer and ignores errors.
func (in *Injection) transferLeadership(to string) {
	in.spawn(func(ctx context.Context) { _ = in.target.TransferLeadership(ctx, to) })
}

func injectRepeatedTransfers(in *Injection, v paramValues) error {
	if len(in.voters()) < 2 {
		return errNoVictim
	}
	in.runNowAndEvery(v.interval, func() {
		if to, err := in.pickVictim(selectorFollower, in.voters()); err == nil {
			in.transferLeadership(to)
		}
	})
	return nil
}

func injectSnapshot(in *Injection, v paramValues) error {
	takeSnapshot := func(node string) {
		in.spawn(func(ctx context.Context) { _ = in.target.Snapshot(ctx, node) })
	}
	if v.affectsAllNodes {
		return in.applyToAll(in.liveMembers(), takeSnapshot)
	}
	return in.applyToVictim(v.nodeSelector, in.liveMembers(), takeSnapshot)
}

func injectAddNonvoter(in *Injection, _ paramValues) error {
	spare := in.injector.reserveSpare()
	if spare == "" {
		return errNoVictim
	}
	in.markAffected(spare)
	in.changeMembership(in.newAddNonvoterTask(spare))
	return nil
}

// pickNodeToPromote prefers a non-voter and falls back to a spare.
func (in *Injection) pickNodeToPromote() (string, error) {
	nonvoters := in.filterNodes(func(n NodeState) bool { return n.IsMember && !n.IsVoter && !in.injector.IsNodeLost(n.Name) })
	if len(nonvoters) == 0 {
		if spare := in.injector.reserveSpare(); spare != "" {
			nonvoters = append(nonvoters, spare)
		}
	}
	return in.pickVictim(selectorAny, nonvoters)
}

func injectPromote(in *Injection, _ paramValues) error {
	node, err := in.pickNodeToPromote()
	if err != nil {
		return err
	}
	in.changeMembership(in.newAddNonvoterTask(node), in.newPromoteTask(node))
	in.healActions = append(in.healActions, func() { in.changeMembership(in.newRemoveMemberTask(node), in.newAddNonvoterTask(node)) })
	return nil
}

func injectRemoveVoter(in *Injection, v paramValues) error {
	node, err := in.pickVictim(v.nodeSelector, in.voters())
	if err != nil {
		return err
	}
	if in.injector.IsNodeLost(node) || !in.injector.keepsQuorumWithout(node, false) {
		return errNoVictim
	}
	in.changeMembership(in.newRemoveMemberTask(node))
	in.healActions = append(in.healActions, func() { in.changeMembership(in.newAddNonvoterTask(node), in.newPromoteTask(node)) })
	return nil
}

func injectReplaceWithSpare(in *Injection, v paramValues) error {
	node, err := in.pickVictim(v.nodeSelector, in.voters())
	if err != nil {
		return err
	}
	if in.injector.IsNodeLost(node) || !in.replaceWithSpare(node) {
		return errNoVictim
	}
	return nil
}

func injectReplaceMember(in *Injection, v paramValues, crash bool) error {
	old, err := in.pickVictim(v.nodeSelector, in.voters())
	if err != nil {
		return err
	}
	successor, err := in.pickNodeToPromote()
	if err != nil {
		return err
	}
	in.addParamDetail("%s replaces %s", successor, old)
	if crash {
		in.crash(old, UnsyncedWritesKept)
	}
	in.changeMembership(in.newAddMemberTask(successor, func(ctx context.Context, node string) error {
		in.injector.markNodeRemoved(old)
		return in.target.ReplaceMember(ctx, old, node)
	}))
	in.healActions = append(in.healActions, func() { in.changeMembership(in.newAddNonvoterTask(old)) })
	return nil
}

func injectDemote(in *Injection, v paramValues) error {
	node, err := in.pickVictim(v.nodeSelector, in.votersWithIntactDisks())
	if err != nil {
		return err
	}
	in.changeMembership(func(ctx context.Context) error {
		if !in.injector.keepsQuorumWithout(node, false /* losesDisk */) {
			return errNoVictim
		}
		in.injector.markNodeRemoved(node)
		return in.target.Demote(ctx, node)
	})
	in.healActions = append(in.healActions, func() { in.changeMembership(in.newAddMemberTask(node, in.target.AddVoter)) })
	return nil
}

func injectSetAddress(in *Injection, v paramValues) error {
	return in.applyToVictim(v.nodeSelector, in.members(), func(node string) {
		in.newSingleAttemptSender(in.target.SetAddress)(node)
		in.runAfter(in.duration*9/10, func() {
			for _, other := range withoutName(in.members(), node) {
				in.resetConnections(node, other)
			}
		})
	})
}
