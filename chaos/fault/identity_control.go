package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// IdentityControl swaps node disks and starts rogue processes that the cluster must reject.
type IdentityControl interface {
	// CopyDisk copies the current contents of a node's disk, replacing the previous copy. It
	// requires CanSwapDisks.
	CopyDisk(node string) error
	// SwapDisk swaps out a stopped node's disk and saves the original. It requires CanSwapDisks.
	SwapDisk(node string, contents DiskContents) error
	// AcceptNewDisk asks the leader to accept the node's current disk, and discards the original. It is safe
	// to retry. It requires CanReplaceDisks.
	AcceptNewDisk(ctx context.Context, node string) error
	// Backup downloads and verifies a backup. It requires CanRestore.
	Backup(ctx context.Context) error
	// Restore stops all nodes and starts a new epoch on one of them, using the newest state found on the
	// given disks. The other nodes' disks are permanently erased. All nodes are still stopped when it
	// returns. It requires CanRestore.
	Restore(r RestoreSpec) error
	// StartIntruder starts an intruder's process. RemoveIntruder kills it and removes its disk. Both
	// need CanStartIntruders.
	StartIntruder(s Intruder) error
	RemoveIntruder(name string) error
	// AddToRivalCluster asks an intruder's cluster to add a node from the cluster under test. It
	// requires CanRunRivalCluster.
	AddToRivalCluster(ctx context.Context, intruder, node string) error
}

// RestoreSpec holds the parameters of a restore.
type RestoreSpec struct {
	// Node is the node to restore on.
	Node string
	// SourceNodes lists the nodes with intact disks. Between them, they have every committed entry.
	SourceNodes []string
	// Members are the members of the new cluster, including Node.
	Members []string
	// UnerasedNode optionally names a member whose disk is not erased. It gets an empty disk on its
	// next SwapDisk with DiskOriginal.
	UnerasedNode string
	// BackupAge and StartEmpty simulate the loss of all disks in a federated cluster. The cluster
	// restarts from the latest backup that is at least BackupAge old, or with no data if StartEmpty is
	// set.
	BackupAge  time.Duration
	StartEmpty bool
}

// DiskContents selects the disk that a node starts with.
type DiskContents uint8

const (
	// DiskOriginal is the node's original disk.
	DiskOriginal DiskContents = 1
	// DiskEmpty is an empty disk.
	DiskEmpty DiskContents = 2
	// DiskOldCopy is the copy made by CopyDisk.
	DiskOldCopy DiskContents = 3
	// DiskInitCopy is a copy from the middle of `lockstep init`. It has the initial member list but no log.
	DiskInitCopy DiskContents = 4
	// DiskTornInitCopy is a copy that was not atomic. It has the empty log of DiskInitCopy, and the
	// current term, vote and identity.
	DiskTornInitCopy DiskContents = 5
)

var diskContentsNames = []string{
	DiskOriginal: "own", DiskEmpty: "none", DiskOldCopy: "old", DiskInitCopy: "init", DiskTornInitCopy: "torn-init",
}

// String returns the name of c.
func (c DiskContents) String() string { return planfield.EnumName(c, diskContentsNames) }

// Intruder is a process outside the cluster, on its own machine.
type Intruder struct {
	// Name is the machine that the intruder runs on. It must be listed in Plan.IntruderMachines.
	Name string
	// ClonedNode is the node to impersonate. The intruder uses that node's name and a copy of its current
	// disk. If ClonedNode is empty, the intruder is a new node with an empty disk.
	ClonedNode string
	// ClonesByNode, if set, maps the nodes that were copied together to their intruders. These advertise their own
	// addresses, list each other, and cannot reach the original nodes. This requires CanRestore.
	ClonesByNode map[string]string
	// If FromRestore is set, the intruder's disk is initialized by repeating the last Restore with Members,
	// which creates a competing epoch. This requires CanRestore.
	FromRestore bool
	// Members is a new node's initial member list, including itself. It may contain both nodes and intruders.
	Members []string
	// If ForgesMessages is set, the intruder is an attacker that uses a non-member's node key to send forged
	// messages. This requires CanForgeMessages.
	ForgesMessages bool
}

var intruderMachines = []string{"x1", "x2", "x3"}

// IntruderMachines returns the machines on which a fault may start intruders.
func IntruderMachines(e *Effect) []string {
	if !KindOf(e).RequiredCaps.Has(CanStartIntruders) {
		return nil
	}
	return slices.Clone(intruderMachines)
}
