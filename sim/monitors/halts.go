package monitors

import (
	"errors"
	"maps"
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

var haltsHaveACause = newRule("HaltsHaveACause")

// A node may halt if a leadership transfer is stuck for transferBound (raftwire rule U3, allowing for
// clock drift), or if it receives the same snapshot maxInstalls times (rule U4).
const (
	transferBound = 14 * time.Second
	maxInstalls   = 8
)

// The simulator wraps these errors around a failure to start a process.
var (
	ErrOpenDisk   = errors.New("cannot open the disk")
	ErrCreateNode = errors.New("cannot create the node")
)

// corruptionSymptoms lists the halt reasons expected after corruption. A truncated log looks like a
// stale disk copy.
var corruptionSymptoms = []error{
	raftwire.ErrDamaged, stores.ErrCorrupt, snapshotfile.ErrCorrupt, engine.ErrCorrupt, waltypes.ErrCorrupt,
	ErrOpenDisk, ErrCreateNode, raftwire.ErrReadEntry, raftwire.ErrRestoreSnapshot, identity.ErrRolledBack,
}

// FaultHistory describes the faults that have affected a process.
type FaultHistory struct {
	// FailingDisk indicates failed syncs or a full disk. Delayed indicates a recent disk fault, pause or
	// preemption.
	FailingDisk, Delayed bool
	// OldCopy is true if the node is running on a stale disk copy.
	OldCopy bool
}

// Halted checks that an injected fault explains why a node halted. Otherwise, restarts would hide bugs
// that nodes detect themselves.
func (i *Checker) Halted(node string, reason error, had FaultHistory) {
	i.mu.Lock()
	defer i.mu.Unlock()
	is := func(cause error) bool { return errors.Is(reason, cause) }
	n := i.raft.nodes[node]
	var caused bool
	switch {
	case i.raft.rotten[node] && slices.ContainsFunc(corruptionSymptoms, is):
		caused = true
	case is(raftwire.ErrTransferStuck):
		caused = n.led && i.now()-n.opened >= transferBound
	case is(raftwire.ErrSnapshotLoop):
		caused = slices.ContainsFunc(slices.Collect(maps.Values(n.installs)), func(times int) bool { return times >= maxInstalls })
	case is(raftwire.ErrDiskStalled):
		caused = had.Delayed
	case is(identity.ErrRolledBack):
		caused = had.OldCopy
		i.require(oldCopiesStayOut, n.outdated, "%s halted on a stale disk copy without marking it as stale", node)
	case is(disk.ErrNoSpace), is(disk.ErrSync), is(waltypes.ErrSealed):
		caused = had.FailingDisk
	}
	i.require(haltsHaveACause, caused, "%s halted unexpectedly: %v", node, reason)
}
