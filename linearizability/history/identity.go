package history

// Disk records what the next processes of a node find on its disk. Without this event they find
// what the node has written.
type Disk struct {
	// Name is the name of the machine, because two processes may claim the name of the same node.
	Name  string    `json:"name"`
	Holds DiskHolds `json:"holds"`
}

// DiskHolds is the content of a disk.
type DiskHolds uint8

const (
	// HoldsOwn is what the node's processes have written, or the replacement that an operator has
	// accepted.
	HoldsOwn DiskHolds = 1
	// HoldsNothing: the disk is new, and no operator has added it to the cluster.
	HoldsNothing DiskHolds = 2
	// HoldsOldCopy is an earlier state of the node's own disk.
	HoldsOldCopy DiskHolds = 3
	// HoldsCopy is a copy of another machine's disk whose own node is running.
	HoldsCopy DiskHolds = 4
)

var diskHoldsNames = names{HoldsOwn: "own", HoldsNothing: "nothing", HoldsOldCopy: "old-copy", HoldsCopy: "copy"}

// Part records that a node's process takes part in a cluster. It occurs once for each way of doing
// so.
type Part struct {
	Name string  `json:"name"`
	As   PartsAs `json:"as"`
	// Cluster is the ID of the cluster; empty if it was not requested.
	Cluster string `json:"cluster,omitzero"`
	// Term belongs to the vote or the entry, Index to the entry.
	Term  uint64 `json:"term,omitzero"`
	Index uint64 `json:"index,omitzero"`
}

// PartsAs is a way to take part in a cluster.
type PartsAs uint8

const (
	// PartVotes: it grants a vote.
	PartVotes PartsAs = 1
	// PartApplies: it applies a committed entry.
	PartApplies PartsAs = 2
	// PartServes: it reports that it can serve clients.
	PartServes PartsAs = 3
)

var partsAsNames = names{PartVotes: "votes", PartApplies: "applies", PartServes: "serves"}
