package history

// DiskSwap records that a node's disk contents were replaced. The change takes effect at the next start.
type DiskSwap struct {
	// Name identifies the machine rather than the node, because two processes may use the same node ID.
	Name     string       `json:"name"`
	Contents DiskContents `json:"contents"`
}

// DiskContents describes what a disk contains.
type DiskContents uint8

const (
	// DiskOriginal is the node's original disk, or a replacement approved by an operator.
	DiskOriginal DiskContents = 1
	// DiskEmpty is an empty disk that has not been added to the cluster.
	DiskEmpty DiskContents = 2
	// DiskStaleCopy is an earlier state of the node's own disk.
	DiskStaleCopy DiskContents = 3
	// DiskClone is a clone of a running node's disk.
	DiskClone DiskContents = 4
)

var diskContentsNames = enumNames{DiskOriginal: "own", DiskEmpty: "nothing", DiskStaleCopy: "old-copy", DiskClone: "copy"}

// Participation records that a process participated in a cluster. It is recorded once per kind of participation.
type Participation struct {
	Name     string            `json:"name"`
	Activity ParticipationKind `json:"activity"`
	// Cluster is the cluster ID. It is empty if the test did not ask the node for it.
	Cluster string `json:"cluster,omitzero"`
	// Term is the term of the vote or entry. Index is the entry's index.
	Term  uint64 `json:"term,omitzero"`
	Index uint64 `json:"index,omitzero"`
}

// ParticipationKind is a kind of cluster participation.
type ParticipationKind uint8

const (
	// ParticipationVote means that the node granted a vote.
	ParticipationVote ParticipationKind = 1
	// ParticipationApply means that the node applied a committed entry.
	ParticipationApply ParticipationKind = 2
	// ParticipationServe means that the node reported itself ready for clients.
	ParticipationServe ParticipationKind = 3
)

var participationKindNames = enumNames{ParticipationVote: "votes", ParticipationApply: "applies", ParticipationServe: "serves"}
