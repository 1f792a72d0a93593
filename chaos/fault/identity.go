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
		MinDuration: time.Second, precondition: hasAtLeastThreeVoters, DoubleSelectionWeight: true,
		Guarantee:       guaranteeStaleDiskNoVote,
		Description:     "a majority of the voters return with empty disks, and the cluster stops serving",
		HealDescription: "the nodes get their original disks back",
		inject:          injectWipedMajority,
	},
	{
		Name: "lost-volumes", Family: familyDisk, RequiredCaps: CanSwapDisks, MinDuration: time.Second,
		Guarantee:       guaranteeNoAutoBootstrap,
		Description:     "all voters restart with empty disks, and the cluster stops serving",
		HealDescription: "the nodes get their original disks back",
		inject:          injectLostVolumes,
	},
}

func hasAtLeastThreeVoters(c ClusterSpec) bool { return len(c.Voters) >= 3 }

// startIntruders starts intruders on unused machines and returns their names. They are killed when the fault
// heals. The callback builds each intruder from its name and the full list of names.
func (in *Injection) startIntruders(count int, build func(name string, all []string) Intruder) ([]string, error) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	names := slices.DeleteFunc(slices.Clone(intruderMachines), o.intruders.hasKey)
	if len(names) < count {
		return nil, errNoVictim
	}
	names = names[:count]
	return names, in.applyToAll(names, func(name string) {
		o.intruders.set(name, in.id, struct{}{})
		o.recordErrLocked(o.target.StartIntruder(build(name, names)))
		in.addUndo("intruder", name, func() { in.removeIntruder(name) })
	})
}

// hasIntruders reports whether this fault's intruders are still running. Once they stop, another fault may
// reuse their names.
func (in *Injection) hasIntruders() bool {
	in.injector.mu.Lock()
	defer in.injector.mu.Unlock()
	return in.injector.intruders.hasFault(in.id)
}

func (in *Injection) removeIntruder(name string) {
	in.injector.mu.Lock()
	defer in.injector.mu.Unlock()
	in.injector.removeIntruderLocked(in.id, name)
}

// swapDisk swaps out a node's disk until the fault heals.
func (in *Injection) swapDisk(node string, contents DiskContents) {
	in.injector.mu.Lock()
	defer in.injector.mu.Unlock()
	in.injector.swapDiskLocked(in.id, node, contents)
	in.addUndo("contents", node, func() { in.injector.restoreOriginalDisk(in.id, node) })
}

// votersWithIntactDisks returns the voters whose original disks are intact.
func (in *Injection) votersWithIntactDisks() []string {
	return slices.DeleteFunc(in.voters(), func(name string) bool { return !in.injector.hasIntactDisk(name) })
}

// healthPollInterval is how often a fault checks whether all other faults have healed.
const healthPollInterval = 100 * time.Millisecond

// runWhenNodesHealthy calls do as soon as no other fault affects a node.
func (in *Injection) runWhenNodesHealthy(do func()) {
	if in.injector.allNodesHealthy() {
		do()
		return
	}
	in.runAfter(healthPollInterval, func() { in.runWhenNodesHealthy(do) })
}

// runWhenDiskCloneDetectable is like runWhenNodesHealthy, but also waits until the cluster can distinguish a copy
// of the node's disk from the original.
func (in *Injection) runWhenDiskCloneDetectable(node string, do func()) {
	in.runWhenNodesHealthy(func() {
		if !in.injector.hasJoined(node) {
			in.runAfter(healthPollInterval, func() { in.runWhenDiskCloneDetectable(node, do) })
			return
		}
		do()
	})
}

func injectForeignNodes(in *Injection, v paramValues) error {
	members := in.pickRandom(in.members(), v.memberCount)
	if len(members) == 0 {
		return errNoVictim
	}
	in.markAffected(members...)
	_, err := in.startIntruders(v.intruderCount, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: slices.Concat(members, all)}
	})
	return err
}

// injectRivalCluster starts a second cluster that tries to add one of the existing nodes. It picks a node
// that has data, because any cluster is allowed to add an empty node.
func injectRivalCluster(in *Injection, v paramValues) error {
	node, err := in.pickVictim(selectorAny, in.votersWithIntactDisks())
	if err != nil {
		return err
	}
	rivals, err := in.startIntruders(v.intruderCount, func(name string, all []string) Intruder {
		return Intruder{Name: name, Members: all}
	})
	if err != nil {
		return err
	}
	in.injector.addPreFaultCleanup(rivals[0], func() {
		for _, rival := range rivals {
			in.injector.removeIntruderLocked(in.id, rival)
		}
	})
	in.spawn(func(ctx context.Context) {
		in.retryMembershipTask(ctx, func(ctx context.Context) error {
			var errs []error
			for _, rival := range rivals {
				if !in.hasIntruders() {
					return errNoVictim
				}
				err := in.target.AddToRivalCluster(ctx, rival, node)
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

func injectStolenKey(in *Injection, _ paramValues) error {
	_, err := in.startIntruders(1, func(name string, _ []string) Intruder { return Intruder{Name: name, ForgesMessages: true} })
	return err
}

func injectClonedDisk(in *Injection, v paramValues) error {
	if len(in.voters()) < 2 {
		return errNoVictim // a clone can only be detected by another voter
	}
	node, err := in.pickVictim(v.nodeSelector, in.liveMembers())
	if err != nil {
		return err
	}
	in.runWhenDiskCloneDetectable(node, func() { in.impersonateNode(Intruder{ClonedNode: node}) })
	return nil
}

func injectClonedCluster(in *Injection, _ paramValues) error {
	originals := in.pickRandom(in.votersWithIntactDisks(), len(intruderMachines))
	if len(originals) == 0 {
		return errNoVictim
	}
	_, err := in.startIntruders(len(originals), func(name string, all []string) Intruder {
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
func (in *Injection) impersonateNode(s Intruder) {
	names, err := in.startIntruders(1, func(name string, _ []string) Intruder {
		s.Name = name
		return s
	})
	if err == nil {
		in.injector.addPreFaultCleanup(names[0], func() { in.injector.removeIntruderLocked(in.id, names[0]) })
	}
}

// injectRolledBackDisk restarts the node between the copy and the rollback, so that the leader has seen a
// newer disk state than the copy. The copy of a sole voter is only used once other faults have added voters.
func injectRolledBackDisk(in *Injection, v paramValues) error {
	node, err := in.pickVictim(v.nodeSelector, in.votersWithIntactDisks())
	if err != nil || len(in.voters()) < 2 && !in.injector.clusterSpec.SoleVoterWaits {
		return errNoVictim
	}
	isSoleVoter := len(in.voters()) < 2
	in.crash(node, UnsyncedWritesKept)
	in.injector.copyDisk(node)
	in.runAfter(in.duration/8, func() { in.restart(node) })
	in.runAfter(in.duration/2, func() {
		if !isSoleVoter || len(in.voters()) > 1 {
			in.rollBackDisk(node)
		}
	})
	return nil
}

func injectReplacedDisk(in *Injection, v paramValues) error {
	node, err := in.pickVictim(v.nodeSelector,
		slices.DeleteFunc(in.votersWithIntactDisks(),
			func(name string) bool { return !in.injector.keepsQuorumWithout(name, true /* losesDisk */) }))
	if err != nil {
		return err
	}
	in.injector.copyDisk(node)
	in.injector.loseDisk(in.id, node, DiskEmpty)
	in.runAfter(in.duration/4, func() { in.acceptNewDisk(node) })
	in.runAfter(in.duration/2, func() { in.rollBackDisk(node) })
	return nil
}

func (in *Injection) acceptNewDisk(node string) {
	in.changeMembership(func(ctx context.Context) error {
		if !in.injector.IsNodeLost(node) {
			return errNoVictim // a restored cluster has accepted the new disk
		}
		return in.target.AcceptNewDisk(ctx, node)
	}, in.newAwaitRejoinTask(node))
	in.spawn(func(ctx context.Context) { // the node may return long after the operator has stopped waiting
		for in.target.WaitUntil(ctx, in.target.Now()+healthPollInterval) == nil && in.injector.IsNodeLost(node) {
			_ = in.newAwaitRejoinTask(node)(ctx) // retried by the loop
		}
	})
}

func (in *Injection) rollBackDisk(node string) {
	in.runWhenDiskCloneDetectable(node, func() {
		if !in.injector.hasDiskCopy(node) {
			return
		}
		if !in.injector.hasIntactDisk(node) || !in.isCaughtUp(node) {
			in.runAfter(healthPollInterval, func() { in.rollBackDisk(node) })
			return
		}
		in.swapDisk(node, DiskOldCopy)
		in.injector.addPreFaultCleanup(node, func() { in.injector.swapDiskLocked(in.id, node, DiskOriginal) })
	})
}

// leaderResponseDelay lets the followers respond to a half-initialized node first. It is well below the two
// seconds that the node waits for all voters.
const leaderResponseDelay = time.Second

// injectHalfInitializedDisk does not restart the node first, unlike injectRolledBackDisk. Usually only the
// leader can then tell that the disk is stale, so the node must not join before it has heard from the leader.
// The other followers may record the new process, after which they would reject the original disk. The
// disk is therefore lost for good.
func injectHalfInitializedDisk(in *Injection, v paramValues) error {
	node, err := in.pickVictim(selectorFollower, in.votersWithIntactDisks())
	if err != nil || !in.injector.canRollBackToInit(node) {
		return errNoVictim
	}
	contents := DiskInitCopy
	if v.tornWrites {
		contents = DiskTornInitCopy
	}
	in.runWhenFollowingLeader(node, func() {
		if !in.injector.canRollBackToInit(node) {
			return
		}
		leader := in.target.Leader()
		in.cutBothWays(node, leader)
		in.runAfter(leaderResponseDelay, func() { in.restoreBothWays(node, leader) })
		in.injector.loseDisk(in.id, node, contents)
		in.injector.addPreFaultCleanup(node, func() { in.injector.swapDiskLocked(in.id, node, DiskEmpty) })
		in.healActions = append(in.healActions, func() {
			in.injector.runPreFaultCleanupOf(node)
			in.acceptNewDisk(node)
		})
	})
	return nil
}

// runWhenFollowingLeader calls do once the node has followed the same leader for a second, during which no
// fault affected a node. By then, the leader has recorded an acknowledgment from the node.
func (in *Injection) runWhenFollowingLeader(node string, do func()) {
	var poll func(lastLeader string, since time.Duration)
	poll = func(lastLeader string, since time.Duration) {
		leader, now := in.target.Leader(), in.target.Now()
		if leader != lastLeader || leader == node || !in.injector.allNodesHealthy() || !in.isCaughtUp(node) {
			since = now
		}
		if now-since >= time.Second {
			do()
			return
		}
		in.runAfter(healthPollInterval, func() { poll(leader, since) })
	}
	poll("", in.target.Now())
}

func injectWipedMinority(in *Injection, v paramValues) error {
	var wiped []string
	for _, node := range in.pickRandom(in.votersWithIntactDisks(), 1<<10) {
		if len(wiped) < v.diskCount && in.injector.keepsQuorumWithout(node, true /* losesDisk */) {
			in.markAffected(node)
			in.injector.loseDisk(in.id, node, DiskEmpty)
			wiped = append(wiped, node)
		}
	}
	if len(wiped) == 0 {
		return errNoVictim
	}
	if v.skipNodeReplacement || !in.injector.capabilities.Has(CanReplaceDisks) {
		return nil
	}
	in.healActions = append(in.healActions, func() {
		for _, node := range wiped {
			in.acceptNewDisk(node)
		}
	})
	return nil
}

// newAwaitRejoinTask returns a task that succeeds once the replaced node is a voter again and has
// caught up.
func (in *Injection) newAwaitRejoinTask(node string) func(context.Context) error {
	return func(context.Context) error {
		if !slices.Contains(in.voters(), node) || !in.isCaughtUp(node) {
			return errNotCaughtUp
		}
		in.injector.markDiskReplaced(node)
		return nil
	}
}

func injectWipedMajority(in *Injection, _ paramValues) error {
	voters := in.pickRandom(in.votersWithIntactDisks(), 1<<10)
	if len(voters) < max(3, len(in.voters())) {
		return errNoVictim
	}
	return in.applyToAll(voters[:len(voters)/2+1], func(name string) { in.swapDisk(name, DiskEmpty) })
}

func injectLostVolumes(in *Injection, _ paramValues) error {
	voters := in.votersWithIntactDisks()
	if len(voters) < len(in.voters()) {
		return errNoVictim
	}
	return in.applyToAll(voters, func(node string) { in.swapDisk(node, DiskEmpty) })
}
