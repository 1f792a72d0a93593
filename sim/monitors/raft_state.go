package monitors

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// raftRules holds the state shared by the Raft, durability and membership monitors.
type raftRules struct {
	// nodes holds the last process to open each node's current disk.
	nodes map[string]*raftNode
	// clusters is keyed by cluster ID. A restored cluster shares no entries with its predecessor.
	clusters map[string]*raftCluster
	// rotten is the set of nodes with corrupted disks.
	rotten map[string]bool
	// replies counts non-Raft replies between nodes and serves as a logical clock. removals records its
	// value at the time each node's removal was first requested.
	replies  uint64
	removals map[string]uint64
	// requested is the set of changes requested by operators.
	requested map[Change]bool
}

func (r *raftRules) init() {
	r.nodes = map[string]*raftNode{}
	r.clusters = map[string]*raftCluster{}
	r.requested = map[Change]bool{}
	r.rotten = map[string]bool{}
	r.removals = map[string]uint64{}
}

func (r *raftRules) cluster(id string) *raftCluster {
	if r.clusters[id] == nil {
		r.clusters[id] = &raftCluster{
			entries: map[entryID]*raftEntry{}, committed: map[uint64]*raftEntry{}, terms: map[uint64]*raftTerm{},
			disks: map[string]uint64{}, listed: map[memberDisk]uint64{}, named: map[string]uint64{}, addresses: map[string]uint64{},
		}
	}
	return r.clusters[id]
}

// entryID identifies an entry.
type entryID struct{ index, term uint64 }

func (p entryID) String() string { return fmt.Sprintf("entry %d of term %d", p.index, p.term) }

// before reports whether a log that ends at p is older than one that ends at q.
func (p entryID) before(q entryID) bool {
	return p.term < q.term || p.term == q.term && p.index < q.index
}

// raftCluster is the history that the nodes of one cluster share.
type raftCluster struct {
	// entries holds every entry ever stored on any node.
	entries map[entryID]*raftEntry
	// committed holds the entries that satisfy Raft's commit rule, keyed by index. commit is the highest
	// of these indexes.
	committed map[uint64]*raftEntry
	commit    uint64
	terms     map[uint64]*raftTerm
	// disks maps the ID of each disk that has joined the cluster to the highest index that it has stored.
	disks map[string]uint64
	// listed, named and addresses hold the last configuration index that includes each disk, node and address.
	listed           map[memberDisk]uint64
	named, addresses map[string]uint64
	// restored is the initial configuration if the cluster was restored from a snapshot, and nil otherwise.
	restored *memberList
}

// raftEntry is the first stored copy of a log entry.
type raftEntry struct {
	entryID
	sum uint64
	// previous is nil for the first entry of a cluster.
	previous *raftEntry
	// members is the configuration in effect at this entry.
	members *memberList
	// stampedIn is the term in which the entry was timestamped, or 0.
	stampedIn uint64
	// committedIn is the first term in which the entry could be committed, or 0.
	committedIn uint64
	// applied is the checksum of the commands as the first node decoded them, or 0.
	applied uint64
}

// raftTerm tracks a term in which a leader was elected.
type raftTerm struct {
	leader *raftNode
	// elected is the configuration under which the leader was elected. synced is the last entry that the
	// leader has synced in this term, or nil.
	elected *memberList
	synced  *raftEntry
	// confirmed holds the highest index from this term that the leader has seen each follower acknowledge.
	confirmed map[string]uint64
	// announced is the highest commit index the leader has sent. reconciled is its value when the leader
	// last added a disk ID to the configuration.
	announced, reconciled uint64
	// serving is set once the leader's BecomeLeader has been applied.
	serving bool
}

// memberList is a Raft membership configuration.
type memberList struct {
	index   uint64
	servers []raftMember
	// previous is nil for the first configuration of a cluster.
	previous *memberList
	// replies is the value of raftRules.replies when the leader stored this configuration, or 0.
	replies uint64
}

type memberDisk struct{ node, disk string }

type raftMember struct {
	memberDisk
	address, replaces string
	voter, joining    bool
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

// find returns the zero value if the node is not a member.
func (l *memberList) find(node string) raftMember {
	if at := slices.IndexFunc(l.servers, func(m raftMember) bool { return m.node == node }); at >= 0 {
		return l.servers[at]
	}
	return raftMember{}
}

// everNamed reports whether node appears in this or any earlier configuration. l may be nil.
func (l *memberList) everNamed(node string) bool {
	return l != nil && (l.find(node).node != "" || l.previous.everNamed(node))
}

// count returns the number of matching voters and the total number of voters. l may be nil.
func (l *memberList) count(is func(node string) bool) (some, all int) {
	if l == nil {
		return 0, 0
	}
	for _, m := range l.servers {
		if !m.voter {
			continue
		}
		all++
		if is(m.node) {
			some++
		}
	}
	return some, all
}

func (l *memberList) majority(is func(node string) bool) bool {
	some, all := l.count(is)
	return 2*some > all
}

// raftNode tracks a node process and its durable state.
type raftNode struct {
	name    string
	cluster *raftCluster

	term     uint64
	vote     ballot
	log      map[uint64]entryID
	snapshot entryID
	// openedIn is the persisted term at startup.
	openedIn uint64
	// lastStored is the most recently appended entry. Like Raft's cached value, it is not updated when
	// entries are deleted (raftwire rule U4).
	lastStored entryID
	// writing and deleting count in-flight log store calls.
	writing, deleting int
	// state is the index that the state machine has reached.
	state uint64
	// installs counts how often each snapshot has arrived. led is set once the process has been a leader.
	installs map[entryID]int
	led      bool

	elections
	peerIdentities
	deadlines
}

// holds reports whether the disk has an entry, in the log or in a snapshot.
func (n *raftNode) holds(at entryID) bool {
	if at.index > n.snapshot.index {
		return n.log[at.index] == at
	}
	e := n.cluster.committed[at.index]
	return e == nil || e.entryID == at // e is nil if the entry predates a restore
}

// end returns Raft's view of the last log entry.
func (n *raftNode) end() entryID {
	if n.lastStored.index >= n.snapshot.index {
		return n.lastStored
	}
	return n.snapshot
}

// members returns the latest configuration on the disk, which may be empty.
func (n *raftNode) members() *memberList {
	// The end still names a deleted entry until the entries that replace it have been stored.
	for e := n.cluster.entries[n.end()]; e != nil && e.index >= n.snapshot.index; e = e.previous {
		if n.holds(e.entryID) {
			return e.members
		}
	}
	if e := n.cluster.entries[n.snapshot]; e != nil {
		return e.members
	}
	return new(memberList)
}
