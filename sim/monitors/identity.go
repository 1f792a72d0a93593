package monitors

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Peer admission rules.
var (
	identityIsDurable        = newRule("IdentityIsDurable")
	clustersShareNoDisk      = newRule("ClustersShareNoDisk")
	introductionComesFirst   = newRule("IntroductionComesFirst")
	removedNodesStayOut      = newRule("RemovedNodesStayOut")
	rejectedDisksAreMute     = newRule("RejectedDisksAreMute")
	oldCopiesStayOut         = newRule("OldCopiesStayOut")
	memoriesLast             = newRule("MemoriesLast")
	returningNodesWait       = newRule("ReturningNodesWait")
	returningNodesAbstain    = newRule("ReturningNodesAbstain")
	returningNodesKeepTheLog = newRule("ReturningNodesKeepTheLog")
	unknownNodesNeedAWitness = newRule("UnknownNodesNeedAWitness")
)

// waitForAllVoters is how long a new process must wait for all voters. It is two seconds, adjusted for
// the maximum simulated clock drift.
const waitForAllVoters = 1950 * time.Millisecond

// diskRecord is the persisted metadata for a local or peer disk.
type diskRecord struct {
	Disk, Cluster  string
	Start, Process uint64
	Term, Index    uint64
}

// covers reports whether r is at least as recent as an earlier record of the same disk.
func (r diskRecord) covers(earlier diskRecord) bool {
	return r.Disk == earlier.Disk && r.Start >= earlier.Start && r.Term >= earlier.Term && r.Index >= earlier.Index
}

// peerIdentities tracks the identity information that a process has exchanged with its peers.
type peerIdentities struct {
	// identity and memories are the persisted records of the node's own disk and its peers' disks.
	// recorded holds the highest start count ever stored for each disk.
	identity diskRecord
	memories map[string]diskRecord
	recorded map[string]uint64
	// inherited holds the peer records loaded at startup, excluding disks that have since been replaced.
	inherited map[string]diskRecord
	// outdated is set if the disk is marked as stale. condemned is set if it was already marked at startup.
	outdated, condemned bool
	// start is the start count this process reported, or 0. peerStart is the same, but stays 0 while the
	// process has only probed its own address. earlierStart is the last peerStart before the restart.
	start, peerStart, earlierStart uint64
	// agreed is the index of the last configuration that a process on this disk has applied.
	agreed uint64

	// returning is set if the disk contained data at startup.
	returning bool
	opened    time.Duration
	// hasJoined is set when the process first uses a connection. heardTerms, heardEnds and heardMembers do not change afterwards.
	hasJoined bool
	// met holds each connection's handshake. heardTerms, heardEnds and heardMembers hold the lowest
	// term, oldest log position and configurations that peers reported.
	met          map[uint64]*peerHandshake
	heardTerms   map[string]uint64
	heardEnds    map[string]entryID
	heardMembers []*memberList
	// witnessed holds the nodes that a peer has listed as members.
	witnessed map[string]bool
	// rejections holds the times of each peer's rejections since the last successful handshake.
	rejections map[string][]time.Duration

	// responded records when each peer last replied, using raftRules.replies as a logical clock.
	// versions holds the highest cluster version that each peer supports.
	responded map[string]uint64
	versions  map[string]uint32
}

// peerHandshake holds a peer's handshake and the local state when it arrived.
type peerHandshake struct {
	end    StreamEnd
	intro  *lockstepv1.PeerHandshake
	memory diskRecord
	agreed uint64
	// known is set if the peer appeared in this node's log.
	known  bool
	judged bool
}

func (a *peerIdentities) init(now time.Duration, hasData bool) {
	*a = peerIdentities{
		returning: hasData, opened: now, recorded: map[string]uint64{}, met: map[uint64]*peerHandshake{},
		heardTerms: map[string]uint64{}, responded: map[string]uint64{}, versions: map[string]uint32{},
		rejections: map[string][]time.Duration{}, heardEnds: map[string]entryID{}, witnessed: map[string]bool{},
	}
}

func (i *Checker) identityStored(n *raftNode, value []byte) {
	var is struct {
		diskRecord
		Outdated string
	}
	if json.Unmarshal(value, &is) != nil {
		return // a node with a corrupt identity fails to start
	}
	was := n.identity
	i.require(clustersShareNoDisk, (was.Disk == "" || is.Disk == was.Disk) && (was.Cluster == "" || is.Cluster == was.Cluster),
		"%s changed its identity from %v to %v", n.name, was, is)
	n.identity = is.diskRecord
	n.outdated = is.Outdated != ""
	n.cluster = i.raft.cluster(is.Cluster)
	if _, joined := n.cluster.disks[is.Disk]; !joined {
		n.cluster.disks[is.Disk] = 0
	}
}

func (i *Checker) memoriesStored(n *raftNode, value []byte) {
	before := n.memories
	n.memories = nil
	_ = json.Unmarshal(value, &n.memories) // a node with corrupt records fails to start
	for _, m := range n.memories {
		n.recorded[m.Disk] = max(n.recorded[m.Disk], m.Start)
	}
	for _, peer := range slices.Sorted(maps.Keys(before)) {
		was, is := before[peer], n.memories[peer]
		if is.Disk != "" && is.Disk != was.Disk {
			delete(n.inherited, peer)
			continue
		}
		i.require(memoriesLast, is.covers(was), "%s stored record %v for %s, overwriting %v", n.name, is, peer, was)
	}
}

// checkSentDiskRecord checks the disk record that a node sends to a peer.
func (i *Checker) checkSentDiskRecord(n *raftNode, peer string, m *lockstepv1.PeerDiskState) {
	if found, has := n.inherited[peer]; has {
		says := diskRecord{Disk: m.GetDiskId(), Start: m.GetStartCount(), Term: m.GetTerm(), Index: m.GetAckedIndex()}
		i.require(memoriesLast, says.covers(found), "%s reported %v for %s, but loaded %v from disk", n.name, says, peer, found)
	}
}

// checkFormation checks that every initial member persisted the cluster ID before the log was bootstrapped.
func (i *Checker) checkFormation(n *raftNode, founders *memberList) {
	for _, m := range founders.servers {
		_, agreed := n.cluster.disks[m.disk]
		i.require(clustersShareNoDisk, agreed && n.identity.Cluster != "", "%s bootstrapped a log before %s durably agreed", n.name, m.node)
	}
}

func (i *Checker) checkIntroduction(n *raftNode, recipient string, intro *lockstepv1.PeerHandshake) {
	if n.start == 0 {
		i.checkLogAtStart(n)
	}
	i.require(oldCopiesStayOut, !n.condemned, "%s started on a disk that is marked as stale", n.name)
	n.start = intro.GetStartCount()
	if recipient != n.name { // only other nodes record the count, so a start that reaches none is not counted
		n.peerStart = n.start
	}
	says := diskRecord{Disk: intro.GetDiskId(), Cluster: cmp.Or(intro.GetClusterId(), n.identity.Cluster), Start: n.start}
	i.require(identityIsDurable, says == n.identity, "%s identified itself as %v, but its disk has %v", n.name, says, n.identity)
	i.require(identityIsDurable, n.start > n.earlierStart,
		"%s reported start count %d, but an earlier process reported %d", n.name, n.start, n.earlierStart)
	i.checkNamedTerm(n, intro.GetTerm())
}

func (n *raftNode) readsIntroduction(end StreamEnd, intro *lockstepv1.PeerHandshake) {
	peer := end.PeerIdentity.Node
	n.met[end.Conn] = &peerHandshake{end: end, intro: intro, memory: n.memories[peer], agreed: n.agreed, known: n.hasMember(peer)}
	for _, m := range intro.GetMembers() {
		n.witnessed[m.GetNode()] = n.witnessed[m.GetNode()] || m.GetNode() != peer
	}
	if intro.GetClusterId() != "" && intro.GetClusterId() != n.identity.Cluster || n.hasJoined {
		return
	}
	if term, heard := n.heardTerms[peer]; !heard || intro.GetTerm() < term {
		n.heardTerms[peer] = intro.GetTerm()
	}
	last := entryID{intro.GetLastIndex(), intro.GetLastTerm()}
	if oldest, heard := n.heardEnds[peer]; !heard || last.before(oldest) {
		n.heardEnds[peer] = last
	}
	if last.before(n.end()) {
		return
	}
	newer := new(memberList)
	for _, m := range intro.GetMembers() {
		newer.servers = append(newer.servers, raftMember{memberDisk: memberDisk{node: m.GetNode()}, voter: m.GetVoter()})
	}
	n.heardMembers = append(n.heardMembers, newer)
}

// usesConnection checks that the peer on a connection is eligible for admission. It is called when a
// node accepts the peer's handshake or stream, or sends it a Raft request.
func (i *Checker) usesConnection(n *raftNode, end StreamEnd) {
	peer, m := end.PeerIdentity.Node, n.met[end.Conn]
	if m != nil && m.judged {
		return
	}
	if !i.require(introductionComesFirst, m != nil, "%s accepted %s without a handshake on the connection", n.name, peer) {
		return
	}
	m.judged = true
	disk, start, cluster := m.intro.GetDiskId(), m.intro.GetStartCount(), m.intro.GetClusterId()
	i.require(introductionComesFirst, cluster == "" || cluster == n.identity.Cluster,
		"%s accepted %s, which belongs to another cluster", n.name, peer)
	listed := max(n.cluster.listed[memberDisk{peer, disk}], n.cluster.listed[memberDisk{peer, ""}])
	i.require(removedNodesStayOut, listed >= max(m.agreed, 1),
		"%s accepted %s with disk %s, which is not in any configuration since entry %d", n.name, peer, disk, m.agreed)
	if n.returning {
		i.require(unknownNodesNeedAWitness, m.known || n.hasMember(peer) || n.witnessed[peer],
			"%s accepted %s, which neither its log nor a third node lists as a member", n.name, peer)
	}
	current := disk != m.memory.Disk || start > m.memory.Start || start == m.memory.Start && m.intro.GetProcessId() == m.memory.Process
	i.require(rejectedDisksAreMute, current, "%s accepted start count %d from %s, but had recorded another process at %d",
		n.name, start, peer, m.memory.Start)
	i.require(rejectedDisksAreMute, n.recorded[disk] >= start, "%s accepted start count %d from %s before persisting it", n.name, start, peer)
	i.checkOwnDisk(n, peer, m.intro.GetReceiverDiskState())
	if !n.hasJoined {
		n.hasJoined = true
		i.checkReturn(n)
	}
}

// hasMember reports whether node appears in any configuration in n's log or snapshot.
func (n *raftNode) hasMember(node string) bool {
	snapshot := n.cluster.entries[n.snapshot]
	return n.members().everNamed(node) || snapshot != nil && snapshot.members.everNamed(node)
}

// checkOwnDisk checks that a node only proceeds if its disk is at least as recent as the peer's record of it.
func (i *Checker) checkOwnDisk(n *raftNode, peer string, m *lockstepv1.PeerDiskState) {
	if m.GetDiskId() == n.identity.Disk {
		i.require(rejectedDisksAreMute, m.GetStartCount() <= n.identity.Start && m.GetTerm() <= n.term && m.GetAckedIndex() <= n.end().index,
			"%s kept running although %s recorded newer state for its disk: start %d, term %d, entry %d",
			n.name, peer, m.GetStartCount(), m.GetTerm(), m.GetAckedIndex())
	}
}

// checkReturn checks that a restarted node contacted enough voters before rejoining. The voters may be
// taken from its own configuration or from a peer with a newer log.
func (i *Checker) checkReturn(n *raftNode) {
	if !n.returning {
		return
	}
	n.heardMembers = append(n.heardMembers, n.members())
	waited := i.now() - n.opened
	enough := slices.ContainsFunc(n.heardMembers, func(l *memberList) bool {
		heard, all := l.count(n.reportedTermBelow(math.MaxUint64))
		return 2*heard > all && (heard == all || waited >= waitForAllVoters)
	})
	i.require(returningNodesWait, enough, "%s joined %v after startup, having contacted only %v", n.name, waited, n.heardTerms)
}

// checkAbstention checks that a restarted process only votes in terms later than the ones its peers
// reported when it rejoined.
func (i *Checker) checkAbstention(n *raftNode, term uint64) {
	if n.returning {
		later := slices.ContainsFunc(n.heardMembers, func(l *memberList) bool { return l.majority(n.reportedTermBelow(term)) })
		i.require(returningNodesAbstain, later, "%s voted in term %d, but peers reported terms %v at startup", n.name, term, n.heardTerms)
	}
}

// checkCandidate checks that a node that has just restarted only votes for a candidate whose log is at
// least as recent as every log that the voters reported.
func (i *Checker) checkCandidate(n *raftNode, candidate string, last entryID) {
	if !n.returning || i.now()-n.opened >= waitForAllVoters {
		return
	}
	complete := slices.ContainsFunc(n.heardMembers, func(l *memberList) bool {
		covered, all := l.count(func(node string) bool { return !last.before(n.heardEnds[node]) })
		return covered == all
	})
	i.require(returningNodesKeepTheLog, complete, "%s voted for %s, whose log ends at %v, but peers reported logs %v at startup",
		n.name, candidate, last, n.heardEnds)
}

// reportedTermBelow returns a predicate that is true for this node and for any peer that reported a
// lower term before this node joined.
func (n *raftNode) reportedTermBelow(term uint64) func(node string) bool {
	return func(node string) bool {
		theirs, heard := n.heardTerms[node]
		return node == n.name || heard && theirs < term
	}
}
