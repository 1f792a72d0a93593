package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/random"
)

var restoreFaultKinds = []Kind{{
	Name: "restore", Family: familyMembership, RequiredCaps: CanRestore | CanSwapDisks, MinDuration: 2 * time.Second,
	Guarantee:       guaranteeNoTokenReuse,
	Description:     "all nodes stop, one is restored from the newest state on any disk, and the others copy it to empty disks",
	HealDescription: "the new epoch continues, and a node that was started with its old disk gets an empty one",
	params:          []paramDef{nodeParam, skipDiskEraseParam},
	inject:          injectRestore,
}, {
	Name: "restore-twice", Family: familyMembership, RequiredCaps: CanRestore | CanSwapDisks | CanStartIntruders,
	MinDuration: 4 * time.Second, precondition: hasMultipleVoters,
	Guarantee:       guaranteeSingleRestoreWins,
	Description:     "the cluster is restored, and the same backup is later restored on another machine under a member's name",
	HealDescription: "the first epoch continues, and the other machine is removed",
	inject:          injectRestoreTwice,
}, {
	Name: "backups", Family: familyMembership, RequiredCaps: CanRestore, MinDuration: 2 * time.Second,
	Guarantee:       guaranteeCompleteBackup,
	Description:     "an operator downloads backups continuously",
	HealDescription: "the backups stop",
	inject:          injectBackups,
}}

const (
	backupInterval = 400 * time.Millisecond
	// backupTimeout keeps a backup from delaying the operator's other requests for long.
	backupTimeout = 2 * time.Second
)

func injectBackups(inj *Injection, _ paramValues) error {
	inj.runNowAndEvery(backupInterval, func() {
		inj.spawn(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, backupTimeout)
			defer cancel()
			_ = inj.target.Backup(ctx) // expected to fail during other faults
		})
	})
	return nil
}

func injectRestore(inj *Injection, v paramValues) error {
	node, err := inj.pickVictim(v.nodeSelector, slices.DeleteFunc(inj.votersWithIntactDisks(), inj.injector.IsDownOrPaused))
	if err != nil {
		return err
	}
	r := RestoreSpec{Node: node}
	// Only leave a disk unerased if its node is a minority. Otherwise, it would keep the old cluster running.
	others := withoutName(inj.votersWithIntactDisks(), node)
	if v.skipDiskErase && len(others) >= 2 {
		r.UnerasedNode, _ = inj.pickVictim(selectorAny, others)
	}
	if !inj.injector.restoreCluster(inj.id, &r) {
		return errNoVictim
	}
	inj.markAffected(r.Members...)
	inj.healActions = append(inj.healActions, inj.syncRoutes)
	inj.addParamDetail("%s begins the epoch", node)
	if node := r.UnerasedNode; node != "" {
		inj.addParamDetail("%s has its old disk", node)
		inj.addUndo("contents", node, func() { inj.injector.restoreOriginalDisk(inj.id, node) })
	}
	return nil
}

func injectRestoreTwice(inj *Injection, _ paramValues) error {
	if err := injectRestore(inj, paramValues{nodeSelector: selectorAny}); err != nil {
		return err
	}
	var restoreAgain func()
	restoreAgain = func() {
		// Wait until all members are healthy voters, because an empty node could legitimately join the
		// second cluster.
		if !inj.injector.allNodesHealthy() || len(inj.voters()) < len(inj.members()) {
			inj.runAfter(healthPollInterval, restoreAgain)
			return
		}
		node := random.Pick(inj.rng, inj.members()...)
		inj.impersonateNode(Intruder{ClonedNode: node, Members: inj.members(), FromRestore: true})
	}
	inj.runAfter(time.Second, restoreAgain) // restores of the same backup must be at least a second apart
	return nil
}

// restoreCluster starts a new epoch and restarts the members, except those held down by a fault. Every node
// that has not lost its disk or been replaced becomes a member, even if it was removed earlier. It
// returns false if the remaining disks might be missing committed entries.
func (i *Injector) restoreCluster(faultID int, r *RestoreSpec) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.runPreFaultCleanups()
	voters, intactVoters := 0, 0
	for _, n := range i.target.Nodes() {
		hasData := i.hasIntactDiskLocked(n.Name) && !i.unusedSpares[n.Name]
		if n.IsVoter {
			voters++
		}
		if n.IsVoter && hasData {
			intactVoters++
		}
		if hasData {
			r.SourceNodes = append(r.SourceNodes, n.Name)
		}
		if !i.dataLossNodes[n.Name] && !i.retiredNodes[n.Name] && !i.unusedSpares[n.Name] {
			r.Members = append(r.Members, n.Name)
		}
	}
	if intactVoters <= voters/2 || !slices.Contains(r.SourceNodes, r.Node) || i.clusterSpec.Federated && !i.target.IsSafeToRestore(*r) {
		return false
	}
	i.membershipChanged = true
	clear(i.copiedDisks)
	i.recordErrLocked(i.target.Restore(*r))
	for _, name := range r.Members {
		delete(i.pausedProcesses, name)
		delete(i.swappedDisks, name)
		delete(i.wipedDisks, name)
		if name == r.UnerasedNode {
			i.swappedDisks.set(name, faultID, DiskOldCopy)
		}
		if !i.keptDownProcesses.hasKey(name) {
			i.startProcessLocked(name)
		}
	}
	return true
}
