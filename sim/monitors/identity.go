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
	ruleIdentityIsDurable               = newRule("IdentityIsDurable")
	ruleDiskBelongsToOneCluster         = newRule("DiskBelongsToOneCluster")
	ruleAdmissionRequiresHandshake      = newRule("AdmissionRequiresHandshake")
	ruleRemovedNodesAreExcluded         = newRule("RemovedNodesAreExcluded")
	ruleStaleDisksAreRejected           = newRule("StaleDisksAreRejected")
	ruleStaleDisksAreNeverReused        = newRule("StaleDisksAreNeverReused")
	rulePeerRecordsNeverRegress         = newRule("PeerRecordsNeverRegress")
	ruleRejoinWaitsForVoters            = newRule("RejoinWaitsForVoters")
	ruleNoVoteInPreRestartTerm          = newRule("NoVoteInPreRestartTerm")
	ruleNoVoteForStaleLogAfterRestart   = newRule("NoVoteForStaleLogAfterRestart")
	ruleUnknownPeersRequireConfirmation = newRule("UnknownPeersRequireConfirmation")
)

// allVotersWaitTimeout is how long a new process must wait for all voters. It is two seconds, adjusted for
// the maximum simulated clock drift.
const allVotersWaitTimeout = 1950 * time.Millisecond

type diskRecord struct {
	Disk, Cluster string
	StartCount    uint64 `json:"start_count"`
	ProcessID     uint64 `json:"process_id"`
	Term          uint64
	Index         uint64 `json:"acked_index"`
}

func (r diskRecord) isAtLeastAsRecentAs(earlier diskRecord) bool {
	return r.Disk == earlier.Disk && r.StartCount >= earlier.StartCount && r.Term >= earlier.Term && r.Index >= earlier.Index
}

type peerAdmissionState struct {
	// ownDisk and peerDisks are the persisted disk records. maxStartCountByDisk holds the highest start
	// count ever stored for each disk.
	ownDisk             diskRecord
	peerDisks           map[string]diskRecord
	maxStartCountByDisk map[string]uint64
	// peerDisksAtStartup excludes disks that have since been replaced.
	peerDisksAtStartup               map[string]diskRecord
	isMarkedStale, wasStaleAtStartup bool
	// startCount is the count this process reported, or 0. startCountSentToPeers is the same, but stays 0
	// while the process has only probed its own address. startCountBeforeRestart is its last value before
	// the restart.
	startCount, startCountSentToPeers, startCountBeforeRestart uint64
	// appliedConfigIndex is the index of the last configuration that a process on this disk has applied.
	appliedConfigIndex uint64

	// mustRejoin is set if the process started with a log or has bootstrapped one. In both cases, its disk
	// may be a stale copy.
	mustRejoin bool
	startedAt  time.Duration
	// hasJoined is set when the process first uses a connection. peerTerms, peerLastEntries and
	// peerConfigs do not change afterwards.
	hasJoined bool
	// peerTerms, peerLastEntries and peerConfigs hold the lowest term, oldest log position and
	// configurations that peers reported in their handshakes.
	handshakesByConn map[uint64]*peerHandshake
	peerTerms        map[string]uint64
	peerLastEntries  map[string]entryID
	peerConfigs      []*raftConfig
	// membersReportedByPeers holds the nodes that a third node has listed as members.
	membersReportedByPeers map[string]bool
	// dialRejectionTimes holds the times of each peer's rejections since the last successful handshake.
	dialRejectionTimes map[string][]time.Duration

	// lastResponseSeqByPeer holds readings of raftState.peerResponseSeq.
	lastResponseSeqByPeer map[string]uint64
	maxVersionByPeer      map[string]uint32
}

// peerHandshake holds a peer's handshake and the local state when it arrived.
type peerHandshake struct {
	streamEnd          StreamEnd
	message            *lockstepv1.PeerHandshake
	storedPeerDisk     diskRecord
	appliedConfigIndex uint64
	isPeerInLog        bool
	admissionChecked   bool
}

func (a *peerAdmissionState) init(now time.Duration, hasData bool) {
	*a = peerAdmissionState{
		mustRejoin: hasData, startedAt: now, maxStartCountByDisk: map[string]uint64{}, handshakesByConn: map[uint64]*peerHandshake{},
		peerTerms: map[string]uint64{}, lastResponseSeqByPeer: map[string]uint64{}, maxVersionByPeer: map[string]uint32{},
		dialRejectionTimes: map[string][]time.Duration{}, peerLastEntries: map[string]entryID{}, membersReportedByPeers: map[string]bool{},
	}
}

func (chk *Checker) observeIdentityStored(n *raftNode, value []byte) {
	var stored struct {
		diskRecord
		DisabledReason string `json:"disabled_reason"`
	}
	if json.Unmarshal(value, &stored) != nil {
		return // a node with a corrupt identity fails to start
	}
	previous := n.ownDisk
	chk.require(ruleDiskBelongsToOneCluster, (previous.Disk == "" || stored.Disk == previous.Disk) &&
		(previous.Cluster == "" || stored.Cluster == previous.Cluster),
		"%s changed its identity from %v to %v", n.name, previous, stored)
	n.ownDisk = stored.diskRecord
	n.isMarkedStale = stored.DisabledReason != ""
	n.cluster = chk.raft.getOrCreateCluster(stored.Cluster)
	if _, joined := n.cluster.lastIndexByDisk[stored.Disk]; !joined {
		n.cluster.lastIndexByDisk[stored.Disk] = 0
	}
}

func (chk *Checker) observePeerDisksStored(n *raftNode, value []byte) {
	before := n.peerDisks
	n.peerDisks = nil
	_ = json.Unmarshal(value, &n.peerDisks) // a node with corrupt records fails to start
	for _, m := range n.peerDisks {
		n.maxStartCountByDisk[m.Disk] = max(n.maxStartCountByDisk[m.Disk], m.StartCount)
	}
	for _, peer := range slices.Sorted(maps.Keys(before)) {
		previous, stored := before[peer], n.peerDisks[peer]
		if stored.Disk != "" && stored.Disk != previous.Disk {
			delete(n.peerDisksAtStartup, peer)
			continue
		}
		chk.require(rulePeerRecordsNeverRegress, stored.isAtLeastAsRecentAs(previous),
			"%s stored record %v for %s, overwriting %v", n.name, stored, peer, previous)
	}
}

func (chk *Checker) checkSentDiskRecord(n *raftNode, peer string, m *lockstepv1.PeerDiskState) {
	if loaded, ok := n.peerDisksAtStartup[peer]; ok {
		sent := diskRecord{Disk: m.GetDiskId(), StartCount: m.GetStartCount(), Term: m.GetTerm(), Index: m.GetAckedIndex()}
		chk.require(rulePeerRecordsNeverRegress, sent.isAtLeastAsRecentAs(loaded),
			"%s reported %v for %s, but loaded %v from disk", n.name, sent, peer, loaded)
	}
}

// RecordBootstrap records that a node is about to write the first log entry of a new cluster. A disk that has
// left the first term had a log before, so it is stale.
func (chk *Checker) RecordBootstrap(node string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n := chk.raft.nodes[node]
	n.mustRejoin = true
	chk.require(ruleStaleDisksAreRejected, n.term <= 1, "%s bootstraps a log on a disk that has reached term %d", node, n.term)
}

// checkBootstrap checks that every initial member persisted the cluster ID before the log was bootstrapped.
func (chk *Checker) checkBootstrap(n *raftNode, initial *raftConfig) {
	for _, m := range initial.servers {
		_, agreed := n.cluster.lastIndexByDisk[m.disk]
		chk.require(ruleDiskBelongsToOneCluster, agreed && n.ownDisk.Cluster != "",
			"%s bootstrapped a log before %s durably agreed", n.name, m.node)
	}
}

func (chk *Checker) checkSentHandshake(n *raftNode, recipient string, handshake *lockstepv1.PeerHandshake) {
	if n.startCount == 0 {
		chk.checkLogAtStart(n)
	}
	chk.require(ruleStaleDisksAreNeverReused, !n.wasStaleAtStartup, "%s started on a disk that is marked as stale", n.name)
	n.startCount = handshake.GetStartCount()
	if recipient != n.name { // only other nodes record the count, so a start that reaches none is not counted
		n.startCountSentToPeers = n.startCount
	}
	sent := diskRecord{Disk: handshake.GetDiskId(), Cluster: cmp.Or(handshake.GetClusterId(), n.ownDisk.Cluster), StartCount: n.startCount}
	chk.require(ruleIdentityIsDurable, sent == n.ownDisk, "%s identified itself as %v, but its disk has %v", n.name, sent, n.ownDisk)
	chk.require(ruleIdentityIsDurable, n.startCount > n.startCountBeforeRestart,
		"%s reported start count %d, but an earlier process reported %d", n.name, n.startCount, n.startCountBeforeRestart)
	chk.checkReportedTerm(n, handshake.GetTerm())
}

func (n *raftNode) recordReceivedHandshake(end StreamEnd, handshake *lockstepv1.PeerHandshake) {
	peer := end.PeerIdentity.Node
	n.handshakesByConn[end.ConnID] = &peerHandshake{
		streamEnd: end, message: handshake, storedPeerDisk: n.peerDisks[peer], appliedConfigIndex: n.appliedConfigIndex,
		isPeerInLog: n.everHadMember(peer),
	}
	for _, m := range handshake.GetMembers() {
		n.membersReportedByPeers[m.GetNode()] = n.membersReportedByPeers[m.GetNode()] || m.GetNode() != peer
	}
	if handshake.GetClusterId() != "" && handshake.GetClusterId() != n.ownDisk.Cluster || n.hasJoined {
		return
	}
	if term, ok := n.peerTerms[peer]; !ok || handshake.GetTerm() < term {
		n.peerTerms[peer] = handshake.GetTerm()
	}
	last := entryID{handshake.GetLastIndex(), handshake.GetLastTerm()}
	if oldest, ok := n.peerLastEntries[peer]; !ok || last.isOlderThan(oldest) {
		n.peerLastEntries[peer] = last
	}
	if last.isOlderThan(n.lastEntry()) {
		return
	}
	newer := new(raftConfig)
	for _, m := range handshake.GetMembers() {
		newer.servers = append(newer.servers, raftMember{memberDisk: memberDisk{node: m.GetNode()}, isVoter: m.GetVoter()})
	}
	n.peerConfigs = append(n.peerConfigs, newer)
}

// checkPeerAdmission checks that the peer on a connection is eligible for admission. It is called when a
// node accepts the peer's handshake or stream, or sends it a Raft request.
func (chk *Checker) checkPeerAdmission(n *raftNode, end StreamEnd) {
	peer, m := end.PeerIdentity.Node, n.handshakesByConn[end.ConnID]
	if m != nil && m.admissionChecked {
		return
	}
	if !chk.require(ruleAdmissionRequiresHandshake, m != nil, "%s accepted %s without a handshake on the connection", n.name, peer) {
		return
	}
	m.admissionChecked = true
	disk, start, cluster := m.message.GetDiskId(), m.message.GetStartCount(), m.message.GetClusterId()
	chk.require(ruleAdmissionRequiresHandshake, cluster == "" || cluster == n.ownDisk.Cluster,
		"%s accepted %s, which belongs to another cluster", n.name, peer)
	lastConfig := max(n.cluster.lastConfigIndexByDisk[memberDisk{peer, disk}], n.cluster.lastConfigIndexByDisk[memberDisk{peer, ""}])
	chk.require(ruleRemovedNodesAreExcluded, lastConfig >= max(m.appliedConfigIndex, 1),
		"%s accepted %s with disk %s, which is not in any configuration since entry %d", n.name, peer, disk, m.appliedConfigIndex)
	if n.mustRejoin {
		chk.require(ruleUnknownPeersRequireConfirmation, m.isPeerInLog || n.everHadMember(peer) || n.membersReportedByPeers[peer],
			"%s accepted %s, which neither its log nor a third node lists as a member", n.name, peer)
	}
	isCurrent := disk != m.storedPeerDisk.Disk || start > m.storedPeerDisk.StartCount ||
		start == m.storedPeerDisk.StartCount && m.message.GetProcessId() == m.storedPeerDisk.ProcessID
	chk.require(ruleStaleDisksAreRejected, isCurrent, "%s accepted start count %d from %s, but had recorded another process at %d",
		n.name, start, peer, m.storedPeerDisk.StartCount)
	chk.require(ruleStaleDisksAreRejected, n.maxStartCountByDisk[disk] >= start,
		"%s accepted start count %d from %s before persisting it", n.name, start, peer)
	chk.checkOwnDiskIsCurrent(n, peer, m.message.GetReceiverDiskState())
	if !n.hasJoined {
		n.hasJoined = true
		chk.checkRejoinWait(n)
	}
}

func (n *raftNode) everHadMember(node string) bool {
	snapshot := n.cluster.allEntries[n.snapshotLastEntry]
	return n.latestConfig().everHadMember(node) || snapshot != nil && snapshot.config.everHadMember(node)
}

// checkOwnDiskIsCurrent checks that a node only proceeds if its disk is at least as recent as the
// peer's record of it.
func (chk *Checker) checkOwnDiskIsCurrent(n *raftNode, peer string, m *lockstepv1.PeerDiskState) {
	if m.GetDiskId() == n.ownDisk.Disk {
		chk.require(ruleStaleDisksAreRejected, m.GetStartCount() <= n.ownDisk.StartCount &&
			m.GetTerm() <= n.term && m.GetAckedIndex() <= n.lastEntry().index,
			"%s kept running although %s recorded newer state for its disk: start %d, term %d, entry %d",
			n.name, peer, m.GetStartCount(), m.GetTerm(), m.GetAckedIndex())
	}
}

// checkRejoinWait checks that a restarted or bootstrapped node contacted enough voters before joining. The voters
// may be taken from its own configuration or from a peer with a newer log.
func (chk *Checker) checkRejoinWait(n *raftNode) {
	if !n.mustRejoin {
		return
	}
	n.peerConfigs = append(n.peerConfigs, n.latestConfig())
	waited := chk.now() - n.startedAt
	enough := slices.ContainsFunc(n.peerConfigs, func(l *raftConfig) bool {
		contacted, total := l.countVoters(n.lowerTermPredicate(math.MaxUint64))
		return 2*contacted > total && (contacted == total || waited >= allVotersWaitTimeout)
	})
	chk.require(ruleRejoinWaitsForVoters, enough, "%s joined %v after startup, having contacted only %v", n.name, waited, n.peerTerms)
}

// checkVoteTermAfterRestart checks that a restarted process only votes in terms later than the ones its peers
// reported when it rejoined.
func (chk *Checker) checkVoteTermAfterRestart(n *raftNode, term uint64) {
	if n.mustRejoin {
		isLaterTerm := slices.ContainsFunc(n.peerConfigs, func(l *raftConfig) bool { return l.majoritySatisfies(n.lowerTermPredicate(term)) })
		chk.require(ruleNoVoteInPreRestartTerm, isLaterTerm, "%s voted in term %d, but peers reported terms %v at startup",
			n.name, term, n.peerTerms)
	}
}

// checkVoteLogAfterRestart checks that a node that has just restarted only votes for a candidate whose log is at
// least as recent as every log that the voters reported.
func (chk *Checker) checkVoteLogAfterRestart(n *raftNode, candidate string, last entryID) {
	if !n.mustRejoin || chk.now()-n.startedAt >= allVotersWaitTimeout {
		return
	}
	isUpToDate := slices.ContainsFunc(n.peerConfigs, func(l *raftConfig) bool {
		covered, total := l.countVoters(func(node string) bool { return !last.isOlderThan(n.peerLastEntries[node]) })
		return covered == total
	})
	chk.require(ruleNoVoteForStaleLogAfterRestart, isUpToDate, "%s voted for %s, whose log ends at %v, but peers reported logs %v at startup",
		n.name, candidate, last, n.peerLastEntries)
}

// lowerTermPredicate returns a predicate that is true for this node and for any peer that reported a
// lower term before this node joined.
func (n *raftNode) lowerTermPredicate(term uint64) func(node string) bool {
	return func(node string) bool {
		peerTerm, ok := n.peerTerms[node]
		return node == n.name || ok && peerTerm < term
	}
}
