package monitors

import (
	"errors"
	"slices"
	"time"

	waltypes "github.com/hashicorp/raft-wal/types"

	"lockstep/engine"
	"lockstep/nodes/disk/stores"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/identity"
	"lockstep/nodes/snapshotfile"
	"lockstep/sim/disk"
)

var ruleNoUnexpectedHalt = newRule("NoUnexpectedHalt")

// A node may halt if a leadership transfer is stuck for stuckTransferTimeout (CallTimeout in raftwire rule U3,
// allowing for clock drift).
const stuckTransferTimeout = 1900 * time.Millisecond

// The simulator wraps these errors around a failure to start a process.
var (
	ErrOpenDisk   = errors.New("cannot open the disk")
	ErrCreateNode = errors.New("cannot create the node")
)

// corruptionSymptoms lists the halt reasons expected after corruption. A truncated log looks like a
// stale disk copy.
var corruptionSymptoms = []error{
	raftwire.ErrCorrupt, stores.ErrCorrupt, snapshotfile.ErrCorrupt, engine.ErrCorrupt, waltypes.ErrCorrupt,
	ErrOpenDisk, ErrCreateNode, raftwire.ErrReadEntry, raftwire.ErrRestoreSnapshot, identity.ErrDiskRolledBack,
}

// isCausedByCorruption reports whether injected disk corruption explains a node's error. The caller holds mu.
func (chk *Checker) isCausedByCorruption(node string, err error) bool {
	return chk.raft.corruptDiskNodes[node] &&
		slices.ContainsFunc(corruptionSymptoms, func(symptom error) bool { return errors.Is(err, symptom) })
}

// RecordLeaderTransfer records that a node's process is about to transfer leadership. Only the first
// transfer counts, because a stuck one outlasts its term and Raft rejects all later ones.
func (chk *Checker) RecordLeaderTransfer(node string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if n := chk.raft.nodes[node]; n != nil && !n.hasBegunTransfer {
		n.hasBegunTransfer, n.firstTransferAt = true, chk.now()
	}
}

// FaultHistory describes the faults that have affected a process.
type FaultHistory struct {
	// HadFailingDisk indicates failed syncs or a full disk. WasDelayed indicates a recent disk fault,
	// pause or preemption.
	HadFailingDisk, WasDelayed bool
	// HasStaleDisk is true if the node is running on a stale disk copy.
	HasStaleDisk bool
}

// CheckHalt checks that an injected fault explains why a node halted. Otherwise, restarts would hide bugs
// that nodes detect themselves.
func (chk *Checker) CheckHalt(node string, reason error, faults FaultHistory) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	is := func(cause error) bool { return errors.Is(reason, cause) }
	n := chk.raft.nodes[node]
	var isExpected bool
	switch {
	case chk.isCausedByCorruption(node, reason):
		isExpected = true
	case is(raftwire.ErrLeaderTransferStuck):
		isExpected = n.hasBeenLeader && n.hasBegunTransfer && chk.now()-n.firstTransferAt >= stuckTransferTimeout
	case is(raftwire.ErrStaleLastIndex):
		isExpected = len(n.log) == 0 && n.lastStoredEntry.index > n.snapshotLastEntry.index
	case is(raftwire.ErrDiskStalled):
		isExpected = faults.WasDelayed
	case is(identity.ErrDiskRolledBack):
		isExpected = faults.HasStaleDisk
		chk.require(ruleStaleDisksAreNeverReused, n.isMarkedStale, "%s halted on a stale disk copy without marking it as stale", node)
	case is(disk.ErrNoSpace), is(disk.ErrSync), is(waltypes.ErrSealed):
		isExpected = faults.HadFailingDisk
	}
	chk.require(ruleNoUnexpectedHalt, isExpected, "%s halted unexpectedly: %v", node, reason)
}
