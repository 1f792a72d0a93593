package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// Exchanges replaces the disks of nodes, and starts processes that the cluster must reject.
type Exchanges interface {
	// CopyDisk copies the current contents of a node's disk, replacing the previous copy. Needs
	// CanExchange.
	CopyDisk(node string) error
	// Exchange gives a stopped node other disk contents and keeps its own. Needs CanExchange.
	Exchange(node string, with Contents) error
	// Replace asks the leader to accept the current contents of a node's disk in place of its own
	// contents, which are then lost. The call may be repeated. Needs CanReplace.
	Replace(ctx context.Context, node string) error
	// Backup lets an operator download a backup, and checks it. Needs CanRestore.
	Backup(ctx context.Context) error
	// Restore ends the processes of all nodes, and begins a new epoch on one of them with the newest
	// state that the given disks have. It erases the disks of the other nodes, whose own contents are
	// lost. No process runs when it returns. Needs CanRestore.
	Restore(r Restoration) error
	// Intrude starts an intruder's process. Expel kills it and removes its disk. Both need
	// CanIntrude.
	Intrude(s Intruder) error
	Expel(name string) error
	// Annex asks the cluster that an intruder has formed to add a node of this cluster. Needs
	// CanAnnex.
	Annex(ctx context.Context, intruder, node string) error
}

// Restoration says how a cluster begins a new epoch.
type Restoration struct {
	// Node begins the epoch.
	Node string
	// From are the nodes whose disks have their data. Together they have everything that was committed.
	From []string
	// Members are the members of the new cluster, including Node.
	Members []string
	// Forgotten, if not empty, is a member whose disk nobody erases. Its next Exchange with ContentsOwn gives it
	// an empty disk.
	Forgotten string
	// In a federation, the disks may be lost. The cluster then begins with the last backup of at least this Age, or Empty.
	Age   time.Duration
	Empty bool
}

// Contents says what a node finds on its disk.
type Contents uint8

const (
	// ContentsOwn is everything that the node has written.
	ContentsOwn Contents = 1
	// ContentsNone is an empty disk.
	ContentsNone Contents = 2
	// ContentsOld is the copy made by CopyDisk.
	ContentsOld Contents = 3
	// ContentsBackups is an empty disk, beside a volume with backups of the cluster. Needs CanRestore.
	ContentsBackups Contents = 4
)

var contents = []string{ContentsOwn: "own", ContentsNone: "none", ContentsOld: "old", ContentsBackups: "backups"}

// String returns what is on the disk.
func (c Contents) String() string { return planfield.NameOf(c, contents) }

// Intruder is a process outside the cluster, on its own machine.
type Intruder struct {
	// Name is the name of its machine, one of Plan.Intruders.
	Name string
	// CopyOf is the node that the intruder impersonates, with the node's name and a copy of the
	// current contents of its disk. If CopyOf is empty, the intruder is a new node with an empty
	// disk.
	CopyOf string
	// Restored means that the disk is not a copy. It begins another epoch from the state of the last Restore, with Members.
	// Needs CanRestore.
	Restored bool
	// Members are the nodes and intruders with which a new node is to form a cluster, including
	// itself.
	Members []string
	// Lies means that no node runs. Somebody has the key of one that is not a member, and says whatever may
	// persuade the others. Needs CanLie.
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
