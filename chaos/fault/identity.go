package fault

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Faults that impersonate nodes or make disks lose votes and acknowledged writes. None of them may
// cause split brain.
var identityFaultKinds = []Kind{
	{
		Name: "foreign-nodes", Family: familyMembership, RequiredCaps: CanStartIntruders, MinDuration: time.Second,
		Guarantee:       guaranteeNoClusterTakeover,
		Description:     "new nodes are configured to form a cluster with members of the running one",
		HealDescription: "the new nodes are removed",
		params:          []paramDef{intruderCountParam, memberCountParam},
		inject:          injectForeignNodes,
	},
	{
		Name: "rival-cluster", Family: familyMembership, RequiredCaps: CanStartIntruders | CanRunRivalCluster, MinDuration: 2 * time.Second,
		Guarantee:       guaranteeOneClusterPerDisk,
		Description:     "new nodes form a cluster of the same name and add a member of the running cluster to it",
		HealDescription: "the new nodes are removed",
		params:          []paramDef{intruderCountParam},
		inject:          injectRivalCluster,
	},
	{
		Name: "stolen-key", Family: familyMembership, RequiredCaps: CanStartIntruders | CanForgeMessages, MinDuration: time.Second,
		Guarantee: guaranteeNonMemberRejected,
		Description: "an attacker with a non-member's node key claims to have the newest log, " +
			"and sends every type of peer request",
		HealDescription: "the attacker stops",
		inject:          injectStolenKey,
	},
	{
		Name: "cloned-disk", Family: familyDisk, RequiredCaps: CanStartIntruders, MinDuration: time.Second, precondition: hasMultipleVoters,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a second process starts at another address with a copy of a node's disk, while no other fault affects a node",
		HealDescription: "the second process is removed",
		params:          []paramDef{nodeParam},
		inject:          injectClonedDisk,
	},
	{
		Name: "copied-cluster", Family: familyDisk, RequiredCaps: CanStartIntruders | CanRestore, MinDuration: 8 * time.Second,
		Guarantee:       guaranteeClonesDoNotServe,
		Description:     "copies of up to three voters' disks start at new addresses, in a site that cannot reach the originals",
		HealDescription: "the copies are removed",
		inject:          injectClonedCluster,
	},
	{
		Name: "rolled-back-disk", Family: familyDisk, RequiredCaps: CanSwapDisks | CanCrash,
		MinDuration: 2 * time.Second, precondition: func(c ClusterSpec) bool { return hasMultipleVoters(c) || c.SoleVoterWaits },
		Guarantee: guaranteeStaleDiskNoVote, DoubleSelectionWeight: true,
		Description:     "a node is started with an old copy of its disk, while no other fault affects a node",
		HealDescription: "the node gets its original disk back",
		params:          []paramDef{nodeParam},
		inject:          injectRolledBackDisk,
	},
	{
		Name: "replaced-disk", Family: familyDisk, RequiredCaps: CanSwapDisks | CanReplaceDisks,
		MinDuration: 4 * time.Second, precondition: hasAtLeastThreeVoters,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a voter loses its disk and gets a new one, and is later started with the old disk, while no other fault affects a node",
		HealDescription: "the node gets the new disk back",
		params:          []paramDef{nodeParam},
		inject:          injectReplacedDisk,
	},
	{
		Name: "half-initialized-disk", Family: familyDisk, RequiredCaps: CanSwapDisks | CanReplaceDisks | CanRollBackToInit,
		MinDuration: 3 * time.Second, precondition: hasAtLeastThreeVoters,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a follower's disk is rolled back to the middle of `lockstep init`, while no other fault affects a node",
		HealDescription: "a new disk replaces it",
		params:          []paramDef{tornWritesParam},
		inject:          injectHalfInitializedDisk,
	},
	{
		Name: "wiped-minority", Family: familyDisk, RequiredCaps: CanSwapDisks, MinDuration: time.Second, precondition: hasAtLeastThreeVoters,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a minority of the voters lose all data and restart with the same configuration",
		HealDescription: "the new disks replace the old ones if the target supports it",
		params:          []paramDef{diskCountParam, skipNodeReplacementParam},
		inject:          injectWipedMinority,
	},
	{
		Name: "wiped-majority", Family: familyDisk, RequiredCaps: CanSwapDisks,
		MinDuration: time.Second, precondition: hasAtLeastThreeVoters, DoubleSelectionWeight: true, WaitsForVictim: true,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a majority of the voters return with empty disks, and the cluster stops serving",
		HealDescription: "the nodes get their original disks back",
		inject:          injectWipedMajority,
	},
	{
		Name: "lost-volumes", Family: familyDisk, RequiredCaps: CanSwapDisks, MinDuration: time.Second, WaitsForVictim: true,
		Guarantee:       guaranteeNoAutoBootstrap,
		Description:     "all voters restart with empty disks, and the cluster stops serving",
		HealDescription: "the nodes get their original disks back",
		inject:          injectLostVolumes,
	},
}

func hasAtLeastThreeVoters(c ClusterSpec) bool { return len(c.Voters) >= 3 }

// startIntruders starts intruders on unused machines and returns their names. They are killed when the fault
// heals. The callback builds each intruder from its name and the full list of names.
func (inj *Injection) startIntruders(count int, build func(name string, all []string) Intruder) ([]string, error) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	names := slices.DeleteFunc(slices.Clone(intruderMachines), o.intruders.hasKey)
	if len(names) < count {
		return nil, errNoVictim
	}
	names = names[:count]
	return names, inj.applyToAll(names, func(name string) {
		o.intruders.set(name, inj.id, struct{}{})
		o.recordErrLocked(o.target.StartIntruder(build(name, names)))
		inj.addUndo("intruder", name, func() { inj.removeIntruder(name) })
	})
}

// hasIntruders reports whether this fault's intruders are still running. Once they stop, another fault may
// reuse their names.
func (inj *Injection) hasIntruders() bool {
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	return inj.injector.intruders.hasFault(inj.id)
}

func (inj *Injection) removeIntruder(name string) {
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	inj.injector.removeIntruderLocked(inj.id, name)
}

// swapDisk swaps out a node's disk until the fault heals.
func (inj *Injection) swapDisk(node string, contents DiskContents) {
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	inj.injector.swapDiskLocked(inj.id, node, contents)
	inj.addUndo("contents", node, func() { inj.injector.restoreOriginalDisk(inj.id, node) })
}

// votersWithIntactDisks returns the voters whose original disks are intact.
func (inj *Injection) votersWithIntactDisks() []string {
	return slices.DeleteFunc(inj.voters(), func(name string) bool { return !inj.injector.hasIntactDisk(name) })
}

// healthPollInterval is how often a fault checks whether all other faults have healed.
const healthPollInterval = 100 * time.Millisecond

// runWhenNodesHealthy calls do as soon as no other fault affects a node.
func (inj *Injection) runWhenNodesHealthy(do func()) {
	if inj.injector.allNodesHealthy() {
		do()
		return
	}
	inj.runAfter(healthPollInterval, func() { inj.runWhenNodesHealthy(do) })
}

// runWhenDiskCloneDetectable is like runWhenNodesHealthy, but also waits until the cluster can distinguish a copy
// of the node's disk from the original.
func (inj *Injection) runWhenDiskCloneDetectable(node string, do func()) {
	inj.runWhenNodesHealthy(func() {
		if !inj.injector.hasJoined(node) {
			inj.runAfter(healthPollInterval, func() { inj.runWhenDiskCloneDetectable(node, do) })
			return
		}
		do()
	})
}

func injectForeignNodes(inj *Injection, v paramValues) error {
	members := inj.pickRandom(inj.members(), v.memberCount)
	if len(members) == 0 {
		return errNoVictim
	}
	inj.markAffected(members...)
	_, err := inj.startIntruders(v.intruderCount, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: slices.Concat(members, all)}
	})
	return err
}

// injectRivalCluster starts a second cluster that tries to add one of the existing nodes. It picks a node
// that has data, because any cluster is allowed to add an empty node.
func injectRivalCluster(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(selectorAny, inj.votersWithIntactDisks())
	if err != nil {
		return err
	}
	rivals, err := inj.startIntruders(v.intruderCount, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: all}
	})
	if err != nil {
		return err
	}
	inj.injector.addPreFaultCleanup(rivals[0], func() {
		for _, rival := range rivals {
			inj.injector.removeIntruderLocked(inj.id, rival)
		}
	})
	inj.spawn(func(ctx context.Context) {
		inj.retryMembershipTask(ctx, func(ctx context.Context) error {
			var errs []error
			for _, rival := range rivals {
				if !inj.hasIntruders() {
					return errNoVictim
				}
				err := inj.target.AddToRivalCluster(ctx, rival, node)
				if err == nil {
					return nil
				}
				errs = append(errs, err)
			}
			return errors.Join(errs...)
		})
	})
	return nil
}

func injectStolenKey(inj *Injection, _ paramValues) error {
	_, err := inj.startIntruders(1, func(name string, _ []string) Intruder { return Intruder{Name: name, ForgesMessages: true} })
	return err
}

func injectClonedDisk(inj *Injection, v paramValues) error {
	if len(inj.voters()) < 2 {
		return errNoVictim // a clone can only be detected by another voter
	}
	node, err := inj.pickVictim(v.nodeSelector, inj.liveMembers())
	if err != nil {
		return err
	}
	inj.runWhenDiskCloneDetectable(node, func() { inj.impersonateNode(Intruder{ClonedNode: node}) })
	return nil
}

func injectClonedCluster(inj *Injection, _ paramValues) error {
	originals := inj.pickRandom(inj.votersWithIntactDisks(), len(intruderMachines))
	if len(originals) == 0 {
		return errNoVictim
	}
	_, err := inj.startIntruders(len(originals), func(name string, all []string) Intruder {
		clones := make(map[string]string)
		for i, original := range originals {
			clones[original] = all[i]
		}
		return Intruder{Name: name, ClonedNode: originals[slices.Index(all, name)], ClonesByNode: clones}
	})
	return err
}

// impersonateNode starts an intruder under a node's name. The intruder is killed before any other fault
// affects a node.
func (inj *Injection) impersonateNode(s Intruder) {
	names, err := inj.startIntruders(1, func(name string, _ []string) Intruder {
		s.Name = name
		return s
	})
	if err == nil {
		inj.injector.addPreFaultCleanup(names[0], func() { inj.injector.removeIntruderLocked(inj.id, names[0]) })
	}
}

// injectRolledBackDisk restarts the node between the copy and the rollback, so that the leader has seen a
// newer disk state than the copy. The copy of a sole voter is only used once other faults have added voters.
func injectRolledBackDisk(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector, inj.votersWithIntactDisks())
	if err != nil || len(inj.voters()) < 2 && !inj.injector.clusterSpec.SoleVoterWaits {
		return errNoVictim
	}
	isSoleVoter := len(inj.voters()) < 2
	inj.crash(node, UnsyncedWritesKept)
	inj.injector.copyDisk(node)
	inj.runAfter(inj.duration/8, func() { inj.restart(node) })
	inj.runAfter(inj.duration/2, func() {
		if isSoleVoter {
			inj.rollBackDiskAfterGrowth(node)
			return
		}
		inj.rollBackDisk(node)
	})
	return nil
}

func (inj *Injection) rollBackDiskAfterGrowth(node string) {
	if len(inj.voters()) < 2 || !inj.injector.isMembershipSettled() {
		inj.runAfter(healthPollInterval, func() { inj.rollBackDiskAfterGrowth(node) })
		return
	}
	inj.rollBackDisk(node)
}

func injectReplacedDisk(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector,
		slices.DeleteFunc(inj.votersWithIntactDisks(),
			func(name string) bool { return !inj.injector.keepsQuorumWithout(name, true /* losesDisk */) }))
	if err != nil {
		return err
	}
	inj.injector.copyDisk(node)
	inj.injector.loseDisk(inj.id, node, DiskEmpty)
	inj.runAfter(inj.duration/4, func() { inj.acceptNewDisk(node) })
	inj.runAfter(inj.duration/2, func() { inj.rollBackDisk(node) })
	return nil
}

func (inj *Injection) acceptNewDisk(node string) {
	inj.changeMembership(func(ctx context.Context) error {
		if !inj.injector.IsNodeLost(node) {
			return errNoVictim // a restored cluster has accepted the new disk
		}
		return inj.target.AcceptNewDisk(ctx, node)
	}, inj.newAwaitRejoinTask(node))
	inj.spawn(func(ctx context.Context) { // the node may return long after the operator has stopped waiting
		for inj.target.WaitUntil(ctx, inj.target.Now()+healthPollInterval) == nil && inj.injector.IsNodeLost(node) {
			_ = inj.newAwaitRejoinTask(node)(ctx) // retried by the loop
		}
	})
}

func (inj *Injection) rollBackDisk(node string) {
	inj.runWhenDiskCloneDetectable(node, func() {
		if !inj.injector.hasDiskCopy(node) {
			return
		}
		if !inj.injector.hasIntactDisk(node) || !inj.isCaughtUp(node) {
			inj.runAfter(healthPollInterval, func() { inj.rollBackDisk(node) })
			return
		}
		inj.swapDisk(node, DiskOldCopy)
		inj.injector.addPreFaultCleanup(node, func() { inj.injector.swapDiskLocked(inj.id, node, DiskOriginal) })
	})
}

// leaderResponseDelay lets the followers respond to a half-initialized node first. It is well below the two
// seconds that the node waits for all voters.
const leaderResponseDelay = time.Second

// injectHalfInitializedDisk does not restart the node first, unlike injectRolledBackDisk. Usually only the
// leader can then tell that the disk is stale, so the node must not join before it has heard from the leader.
// The other followers may record the new process, after which they would reject the original disk. The
// disk is therefore lost for good.
func injectHalfInitializedDisk(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(selectorFollower, inj.votersWithIntactDisks())
	if err != nil || !inj.injector.canRollBackToInit(node) {
		return errNoVictim
	}
	contents := DiskInitCopy
	if v.tornWrites {
		contents = DiskTornInitCopy
	}
	inj.runWhenFollowingLeader(node, func() {
		if !inj.injector.canRollBackToInit(node) {
			return
		}
		leader := inj.target.Leader()
		inj.cutBothWays(node, leader)
		inj.runAfter(leaderResponseDelay, func() { inj.restoreBothWays(node, leader) })
		inj.injector.loseDisk(inj.id, node, contents)
		inj.injector.addPreFaultCleanup(node, func() { inj.injector.swapDiskLocked(inj.id, node, DiskEmpty) })
		inj.healActions = append(inj.healActions, func() {
			inj.injector.runPreFaultCleanupOf(node)
			inj.acceptNewDisk(node)
		})
	})
	return nil
}

// runWhenFollowingLeader calls do once the node has followed the same leader for a second, during which no
// fault affected a node. By then, the leader has recorded an acknowledgment from the node.
func (inj *Injection) runWhenFollowingLeader(node string, do func()) {
	var poll func(lastLeader string, since time.Duration)
	poll = func(lastLeader string, since time.Duration) {
		leader, now := inj.target.Leader(), inj.target.Now()
		if leader != lastLeader || leader == node || !inj.injector.allNodesHealthy() || !inj.isCaughtUp(node) {
			since = now
		}
		if now-since >= time.Second {
			do()
			return
		}
		inj.runAfter(healthPollInterval, func() { poll(leader, since) })
	}
	poll("", inj.target.Now())
}

func injectWipedMinority(inj *Injection, v paramValues) error {
	var wiped []string
	for _, node := range inj.pickRandom(inj.votersWithIntactDisks(), 1<<10) {
		if len(wiped) < v.diskCount && inj.injector.keepsQuorumWithout(node, true /* losesDisk */) {
			inj.markAffected(node)
			inj.injector.loseDisk(inj.id, node, DiskEmpty)
			wiped = append(wiped, node)
		}
	}
	if len(wiped) == 0 {
		return errNoVictim
	}
	if v.skipNodeReplacement || !inj.injector.capabilities.Has(CanReplaceDisks) {
		return nil
	}
	inj.healActions = append(inj.healActions, func() {
		for _, node := range wiped {
			inj.acceptNewDisk(node)
		}
	})
	return nil
}

// newAwaitRejoinTask returns a task that succeeds once the replaced node is a voter again and has
// caught up.
func (inj *Injection) newAwaitRejoinTask(node string) func(context.Context) error {
	return func(context.Context) error {
		if !slices.Contains(inj.voters(), node) || !inj.isCaughtUp(node) {
			return errNotCaughtUp
		}
		inj.injector.markDiskReplaced(node)
		return nil
	}
}

func injectWipedMajority(inj *Injection, _ paramValues) error {
	voters := inj.pickRandom(inj.votersWithIntactDisks(), 1<<10)
	voterCount := len(inj.voters())
	if voterCount < 3 || len(voters) <= voterCount/2 || inj.hasSwappedVoterDisk() {
		return errNoVictim
	}
	return inj.applyToAll(voters[:voterCount/2+1], func(name string) { inj.swapDisk(name, DiskEmpty) })
}

func injectLostVolumes(inj *Injection, _ paramValues) error {
	if inj.hasSwappedVoterDisk() {
		return errNoVictim
	}
	return inj.applyToAll(inj.votersWithIntactDisks(), func(node string) { inj.swapDisk(node, DiskEmpty) })
}

// hasSwappedVoterDisk reports whether a voter has an empty disk or an old copy.
func (inj *Injection) hasSwappedVoterDisk() bool {
	voters := inj.voters()
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	return slices.ContainsFunc(voters, inj.injector.swappedDisks.hasKey)
}
