package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// Exchanges swaps node disks and starts rogue processes that the cluster must reject.
type Exchanges interface {
	// CopyDisk copies the current contents of a node's disk, replacing the previous copy. It requires CanExchange.
	CopyDisk(node string) error
	// Exchange swaps out a stopped node's disk and saves the original. It requires CanExchange.
	Exchange(node string, with Contents) error
	// Replace asks the leader to accept the node's current disk, and discards the original. It is safe
	// to retry. It requires CanReplace.
	Replace(ctx context.Context, node string) error
	// Backup downloads and verifies a backup. It requires CanRestore.
	Backup(ctx context.Context) error
	// Restore stops all nodes and starts a new epoch on one of them, using the newest state found on the
	// given disks. The other nodes' disks are permanently erased. All nodes are still stopped when it
	// returns. It requires CanRestore.
	Restore(r Restoration) error
	// Intrude starts an intruder's process. Expel kills it and removes its disk. Both need
	// CanIntrude.
	Intrude(s Intruder) error
	Expel(name string) error
	// Annex asks an intruder's cluster to add a node from the cluster under test. It requires CanAnnex.
	Annex(ctx context.Context, intruder, node string) error
}

// Restoration holds the parameters of a restore.
type Restoration struct {
	// Node is the node to restore on.
	Node string
	// From lists the nodes with intact disks. Between them, they have every committed entry.
	From []string
	// Members are the members of the new cluster, including Node.
	Members []string
	// Forgotten optionally names a member whose disk is not erased. It gets an empty disk on its next
	// Exchange with ContentsOwn.
	Forgotten string
	// Age and Empty simulate the loss of all disks in a federated cluster. The cluster restarts from the
	// latest backup that is at least Age old, or with no data if Empty is set.
	Age   time.Duration
	Empty bool
}

// Contents selects the disk that a node starts with.
type Contents uint8

const (
	// ContentsOwn is the node's original disk.
	ContentsOwn Contents = 1
	// ContentsNone is an empty disk.
	ContentsNone Contents = 2
	// ContentsOld is the copy made by CopyDisk.
	ContentsOld Contents = 3
)

var contents = []string{ContentsOwn: "own", ContentsNone: "none", ContentsOld: "old"}

// String returns the name of c.
func (c Contents) String() string { return planfield.NameOf(c, contents) }

// Intruder is a process outside the cluster, on its own machine.
type Intruder struct {
	// Name is the machine that the intruder runs on. It must be listed in Plan.Intruders.
	Name string
	// CopyOf is the node to impersonate. The intruder uses that node's name and a copy of its current
	// disk. If CopyOf is empty, the intruder is a new node with an empty disk.
	CopyOf string
	// Site, if set, maps the nodes that were copied together to their intruders. These advertise their own
	// addresses, list each other, and cannot reach the original nodes. This requires CanRestore.
	Site map[string]string
	// If Restored is set, the intruder's disk is initialized by repeating the last Restore with Members,
	// which creates a competing epoch. This requires CanRestore.
	Restored bool
	// Members is a new node's initial member list, including itself. It may contain both nodes and intruders.
	Members []string
	// If Lies is set, the intruder is an attacker that uses a non-member's node key to send forged
	// messages. This requires CanLie.
	Lies bool
}

// intruders are the names of the intruders' machines.
var intruders = []string{"x1", "x2", "x3"}

// Intruders returns the machines on which a fault may start intruders.
func Intruders(e *Effect) []string {
	if !KindOf(e).Needs.Has(CanIntrude) {
		return nil
	}
	return slices.Clone(intruders)
}
