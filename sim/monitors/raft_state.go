package monitors

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

type raftState struct {
	// nodes holds the last process to open each node's current disk.
	nodes map[string]*raftNode
	// A restored cluster shares no entries with its predecessor.
	clustersByID map[string]*raftCluster
	// corruptDiskNodes is keyed by node.
	corruptDiskNodes map[string]bool
	// peerResponseSeq is a logical clock that counts non-Raft responses between nodes. removalRequestSeqs
	// holds its value at the time each node's removal was first requested.
	peerResponseSeq        uint64
	removalRequestSeqs     map[string]uint64
	requestedMemberChanges map[MemberChange]bool
}

func (r *raftState) init() {
	r.nodes = map[string]*raftNode{}
	r.clustersByID = map[string]*raftCluster{}
	r.requestedMemberChanges = map[MemberChange]bool{}
	r.corruptDiskNodes = map[string]bool{}
	r.removalRequestSeqs = map[string]uint64{}
}

func (r *raftState) getOrCreateCluster(id string) *raftCluster {
	if r.clustersByID[id] == nil {
		r.clustersByID[id] = &raftCluster{
			allEntries: map[entryID]*raftEntry{}, committedEntries: map[uint64]*raftEntry{}, leaderTerms: map[uint64]*leaderTerm{},
			lastIndexByDisk: map[string]uint64{}, lastConfigIndexByDisk: map[memberDisk]uint64{},
			lastConfigIndexByNode: map[string]uint64{}, lastConfigIndexByAddress: map[string]uint64{},
		}
	}
	return r.clustersByID[id]
}

type entryID struct{ index, term uint64 }

func (i entryID) String() string { return fmt.Sprintf("entry %d of term %d", i.index, i.term) }

// isOlderThan reports whether a log that ends at i is older than one that ends at q.
func (i entryID) isOlderThan(q entryID) bool {
	return i.term < q.term || i.term == q.term && i.index < q.index
}

// raftCluster is the history that the nodes of one cluster share.
type raftCluster struct {
	allEntries map[entryID]*raftEntry
	// committedEntries holds the entries that satisfy Raft's commit rule, keyed by index.
	committedEntries map[uint64]*raftEntry
	commitIndex      uint64
	leaderTerms      map[uint64]*leaderTerm
	// lastIndexByDisk maps the ID of each disk that has joined the cluster to the highest index
	// that it has stored.
	lastIndexByDisk map[string]uint64
	// These hold the last configuration index that includes each disk, node and address.
	lastConfigIndexByDisk                           map[memberDisk]uint64
	lastConfigIndexByNode, lastConfigIndexByAddress map[string]uint64
	// restoredConfig is the initial configuration if the cluster was restored from a snapshot, and nil otherwise.
	restoredConfig *raftConfig
}

// raftEntry is the first stored copy of a log entry.
type raftEntry struct {
	entryID
	checksum uint64
	// previous is nil for the first entry of a cluster.
	previous *raftEntry
	// config is the configuration in effect at this entry.
	config *raftConfig
	// timestampTerm is the term in which the entry was timestamped, or 0.
	timestampTerm uint64
	// commitTerm is the first term in which the entry could be committed, or 0.
	commitTerm uint64
	// commandsChecksum is the checksum of the commands as the first node decoded them, or 0.
	commandsChecksum uint64
}

type leaderTerm struct {
	leader *raftNode
	// lastSyncedEntry is the last entry that the leader has synced in this term, or nil.
	configAtElection *raftConfig
	lastSyncedEntry  *raftEntry
	// matchIndex holds the highest index from this term that the leader has seen each follower acknowledge.
	matchIndex map[string]uint64
	// snapshotsSinceAppend counts the snapshots that each follower has installed since it was last sent an append.
	snapshotsSinceAppend map[string]int
	// sentCommitIndex is the highest commit index the leader has sent. minPromotionIndex is its value when
	// the leader last added a disk ID to the configuration.
	sentCommitIndex, minPromotionIndex uint64
	// isServing is set once the leader's BecomeLeader has been applied.
	isServing bool
}

type raftConfig struct {
	logIndex uint64
	servers  []raftMember
	// previous is nil for the first configuration of a cluster.
	previous *raftConfig
	// storedAtResponseSeq is the value of raftState.peerResponseSeq when the leader stored this configuration, or 0.
	storedAtResponseSeq uint64
}

type memberDisk struct{ node, disk string }

type raftMember struct {
	memberDisk
	address, replacedNode    string
	isVoter, awaitsPromotion bool
}

// parseMembers reads addresses of the form "host:port#disk+=replaced".
func parseMembers(c raft.Configuration) (servers []raftMember) {
	for _, s := range c.Servers {
		address, disk, _ := strings.Cut(string(s.Address), "#")
		disk, replaces, _ := strings.Cut(disk, "=")
		disk, joining := strings.CutSuffix(disk, "+")
		servers = append(servers, raftMember{memberDisk{string(s.ID), disk}, address, replaces, s.Suffrage == raft.Voter, joining})
	}
	return servers
}

// findMember returns the zero value if the node is not a member.
func (c *raftConfig) findMember(node string) raftMember {
	if i := slices.IndexFunc(c.servers, func(m raftMember) bool { return m.node == node }); i >= 0 {
		return c.servers[i]
	}
	return raftMember{}
}

// everHadMember reports whether node appears in this or any earlier configuration. c may be nil.
func (c *raftConfig) everHadMember(node string) bool {
	return c != nil && (c.findMember(node).node != "" || c.previous.everHadMember(node))
}

// countVoters returns the number of matching voters and the total number of voters. c may be nil.
func (c *raftConfig) countVoters(matches func(node string) bool) (matching, total int) {
	if c == nil {
		return 0, 0
	}
	for _, m := range c.servers {
		if !m.isVoter {
			continue
		}
		total++
		if matches(m.node) {
			matching++
		}
	}
	return matching, total
}

func (c *raftConfig) majoritySatisfies(matches func(node string) bool) bool {
	matching, total := c.countVoters(matches)
	return 2*matching > total
}

type raftNode struct {
	name    string
	cluster *raftCluster

	term              uint64
	vote              voteKey
	log               map[uint64]entryID
	snapshotLastEntry entryID
	termAtStartup     uint64
	// lastBatchFirstIndex is the first index of the last completed append.
	lastBatchFirstIndex uint64
	// lastStoredEntry is the most recently appended entry. Like Raft's cached value, it is not updated when
	// entries are deleted (raftwire rule U4).
	lastStoredEntry                 entryID
	writesInFlight, deletesInFlight int
	appliedIndex                    uint64
	hasBeenLeader                   bool
	// If hasBegunTransfer is set, firstTransferAt is when the process first tried to transfer leadership.
	hasBegunTransfer bool
	firstTransferAt  time.Duration

	electionState
	peerAdmissionState
	pendingWorkAges
}

// hasEntry reports whether the disk has an entry, in the log or in a snapshot.
func (n *raftNode) hasEntry(id entryID) bool {
	if id.index > n.snapshotLastEntry.index {
		return n.log[id.index] == id
	}
	e := n.cluster.committedEntries[id.index]
	return e == nil || e.entryID == id // e is nil if the entry predates a restore
}

// lastEntry returns Raft's view of the last log entry.
func (n *raftNode) lastEntry() entryID {
	if n.lastStoredEntry.index >= n.snapshotLastEntry.index {
		return n.lastStoredEntry
	}
	return n.snapshotLastEntry
}

// latestConfig returns the latest configuration on the disk, which may be empty.
func (n *raftNode) latestConfig() *raftConfig {
	// lastEntry still names a deleted entry until the entries that replace it have been stored.
	for e := n.cluster.allEntries[n.lastEntry()]; e != nil && e.index >= n.snapshotLastEntry.index; e = e.previous {
		if n.hasEntry(e.entryID) {
			return e.config
		}
	}
	if e := n.cluster.allEntries[n.snapshotLastEntry]; e != nil {
		return e.config
	}
	return new(raftConfig)
}
