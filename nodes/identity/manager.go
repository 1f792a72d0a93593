package identity

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// awaitAllVotersTimeout is how long a starting node waits for all voters to respond before it proceeds with only
// a majority. If it proceeds, it can miss a disk rollback that only an unreachable voter knows about.
const awaitAllVotersTimeout = 2 * time.Second

const logRepeatInterval = time.Minute

// Config configures a Manager.
type Config struct {
	// Node is this node's ID, and Address its advertised address.
	Node, Address string
	// Cluster is the cluster's name. Epoch is the epoch of the node's data.
	Cluster string
	Epoch   uint64
	// Members maps the initial voters, including this node, to their addresses. If it is empty, the node
	// waits to be added to a cluster. It is ignored once the disk belongs to a cluster.
	Members map[string]string
	// SoleVoterDelay is how long the only voter of a cluster waits after a start before it joins.
	SoleVoterDelay time.Duration
}

// Raft is the part of Raft that a Manager uses. *raftwire.Raft implements it.
type Raft interface {
	Term() uint64
	LastIndex() uint64
	LastTerm() uint64
	Members() []raftwire.Server
	// IsMembershipCommitted reports whether the configuration returned by Members is committed.
	// CommittedMembers returns the last committed configuration.
	IsMembershipCommitted() bool
	CommittedMembers() []raftwire.Server
	// Leader returns the node that this node considers the leader, or "".
	Leader() (node, address string)
	AbstainFromVoting(past raftwire.VoteRestrictions, within time.Duration)
	// AllowElections is called once a sole voter has waited for Config.SoleVoterDelay.
	AllowElections()
	Bootstrap(servers []raftwire.Server) error
	LoadLocalValue(key string) ([]byte, error)
	SaveLocalValue(key string, data []byte)
}

// Deps are the dependencies of a Manager. All fields are required.
type Deps struct {
	Raft Raft
	// Epoch returns the epoch of the node's state, or 0 while it has none.
	Epoch func() uint64
	// Rand is used only while Open runs.
	Rand   *rand.Rand
	Clock  clockwork.Clock
	Logger *slog.Logger
	// OnIdentityChange is called when nodes that rejected this one may now accept it. It must not block.
	OnIdentityChange func()
	// OnCreateCluster is called before the node writes the first log entry of a new cluster.
	OnCreateCluster func()
	// Halt stops the process immediately. It must not return.
	Halt func(reason error)
	// SplitBrainMonitor is notified of stale disk copies and rival clusters.
	SplitBrainMonitor *splitbrain.Monitor
}

// Manager stores this node's disk identity and checks handshakes from peers. It is safe for concurrent use.
type Manager struct {
	cfg  Config
	deps Deps
	// processID is a random number that identifies this process.
	processID uint64
	// formerAddress does not change after Open. See FormerAddress.
	formerAddress string
	// saveMu serializes writes of peerDiskStates to disk. It must be acquired while holding mu.
	saveMu          sync.Mutex
	addressChangeCh chan struct{}

	mu                  sync.Mutex
	diskIdentity        diskIdentity
	peerDiskStates      map[string]peerDiskState
	peerDiskStatesDirty bool
	// lastHandshakes holds the latest handshake from each node, and acceptedPeers records whether it
	// was accepted.
	lastHandshakes   map[string]*lockstepv1.PeerHandshake
	acceptedPeers    map[string]bool
	peerRestartTimes map[string]time.Time
	// peerReportedConfig is a newer configuration learned from peers. It is nil unless this node's
	// log is missing a membership change.
	peerReportedConfig *peerReportedConfig
	// reportedRemovalReason holds the reason given by peers if they no longer consider this node a member.
	reportedRemovalReason error
	// addressCheckState keeps a node from joining while its disk may be a copy. See address.go.
	addressCheckState addressCheckState
	// soleVoterJoinAt and soleVoterConflict keep a sole voter from joining, until hasSoleVoterWaitEnded is set.
	// See sole_voter.go.
	hasSoleVoterWaitEnded bool
	// isElectionDue makes the next Tick allow the election. During Open, the node is not ready to apply entries.
	isElectionDue     bool
	soleVoterJoinAt   time.Time
	soleVoterConflict *lockstepv1.Problem
	hasJoined         bool
	joinWaitReason    error
	recentLogLines    map[string]bool
	logLinesClearedAt time.Time
	// staleDiskHaltAt is the time at which to halt because the disk is a stale copy. It is normally zero.
	staleDiskHaltAt time.Time
	startedAt       time.Time
}

// Open reads the disk's identity, or creates one. Raft must be running, but must not be connected
// to other nodes yet. It fails with ErrDiskDisabled or an *AddressMismatchError,
// or if the stored identity is damaged or missing.
func Open(cfg Config, deps Deps) (*Manager, error) {
	k := &Manager{
		cfg: cfg, deps: deps, processID: deps.Rand.Uint64() | 1, // avoid 0, which means "no process"
		peerDiskStates: make(map[string]peerDiskState), lastHandshakes: make(map[string]*lockstepv1.PeerHandshake),
		acceptedPeers:    make(map[string]bool),
		peerRestartTimes: make(map[string]time.Time), startedAt: deps.Clock.Now(), addressChangeCh: make(chan struct{}, 1),
	}
	id := randomID(deps.Rand)
	found, err := loadJSON(deps.Raft, diskIdentityKey, &k.diskIdentity)
	if err != nil {
		return nil, err
	}
	if !found {
		if deps.Raft.LastIndex() > 0 {
			return nil, errNoIdentity
		}
		k.diskIdentity.DiskID = id
	}
	if _, err := loadJSON(deps.Raft, peerDiskStatesKey, &k.peerDiskStates); err != nil {
		return nil, err
	}
	if k.diskIdentity.DisabledReason != "" {
		return nil, fmt.Errorf("%w: %w", ErrDiskDisabled, k.diskIdentity.diskDisabledError())
	}
	if !k.diskIdentity.NoPeerContact {
		k.diskIdentity.StartCount++
	}
	k.diskIdentity.NoPeerContact = true
	if err := k.beginAddressChange(); err != nil {
		return nil, err
	}
	saveJSON(deps.Raft, diskIdentityKey, k.diskIdentity)
	k.soleVoterJoinAt = deps.Clock.Now().Add(cfg.SoleVoterDelay) // the write may have been slow
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.belongsToCluster() {
		k.setJoinWaitReason(k.tryRejoin())
	} else {
		k.setJoinWaitReason(k.continueBootstrap())
	}
	return k, nil
}

// belongsToCluster reports whether the disk belongs to a cluster that has been formed. ma.mu must be held.
func (ma *Manager) belongsToCluster() bool {
	return ma.diskIdentity.ClusterID != "" && !ma.isBootstrapping()
}

// isBootstrapping reports whether bootstrap is in progress, meaning that the initial member list has been
// stored but the Raft log is still empty. ma.mu must be held.
func (ma *Manager) isBootstrapping() bool {
	return len(ma.diskIdentity.InitialMembers) > 0 && ma.deps.Raft.LastIndex() == 0
}

// ClusterID returns the disk's cluster ID, or "" if it has not joined a cluster yet.
func (ma *Manager) ClusterID() string {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if !ma.belongsToCluster() {
		return ""
	}
	return ma.diskIdentity.ClusterID
}

// Members returns the cluster members, or the configured initial members before bootstrap.
func (ma *Manager) Members() []*lockstepv1.HandshakeMember {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	return ma.membersLocked()
}

// DiskID returns the disk ID from a node's last accepted handshake, or "". Later rejections do not
// clear it, because the accepted connection may still be in use. The result may be stale.
func (ma *Manager) DiskID(node string) string {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if node == ma.cfg.Node {
		return ma.diskIdentity.DiskID
	}
	return ma.peerDiskStates[node].DiskID
}

// NewHandshake returns this node's handshake to another node.
func (ma *Manager) NewHandshake(node string) *lockstepv1.PeerHandshake {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if ma.diskIdentity.NoPeerContact && node != ma.cfg.Node { // probing its own address is not contact with a peer
		ma.diskIdentity.NoPeerContact = false
		saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	}
	hs := &lockstepv1.PeerHandshake{
		DiskId: ma.diskIdentity.DiskID, ClusterId: ma.diskIdentity.ClusterID, Bootstrapping: ma.isBootstrapping(),
		StartCount: ma.diskIdentity.StartCount, ProcessId: ma.processID,
		Term:    ma.deps.Raft.Term(),
		Members: ma.membersLocked(), LastTerm: ma.deps.Raft.LastTerm(), LastIndex: ma.deps.Raft.LastIndex(),
		ReceiverDiskState: ma.peerDiskStates[node].toProto(), RecoveryStage: ma.recoveryStage(),
		Epoch: ma.restoredEpoch(), QuorumUncertain: !ma.hasLeaderAndStableConfig(),
	}
	if ma.diskIdentity.OldAddress != "" {
		hs.OldAddress, hs.NewAddress = ma.diskIdentity.OldAddress, ma.cfg.Address
	}
	return hs
}

// RecordMisdirectedHandshake records a handshake that was intended for a different node.
func (ma *Manager) RecordMisdirectedHandshake(node string, hs *lockstepv1.PeerHandshake) {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if !ma.belongsToCluster() {
		ma.lastHandshakes[node] = hs
		ma.setJoinWaitReason(ma.continueBootstrap())
	}
}

// RecordRejectionByPeer records that another node rejected this one without a handshake.
func (ma *Manager) RecordRejectionByPeer(reason *lockstepv1.Problem) {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	switch code := reason.GetCode(); {
	case !ma.hasJoined:
		ma.setJoinWaitReason(reason)
	case code != transientProblemCode && code != lockstepv1.Code_CODE_STOPPING:
		ma.reportedRemovalReason = errorFromProblem(reason)
	}
}

// localLogHandshake returns the part of this node's handshake that describes its log and its members.
func (ma *Manager) localLogHandshake() *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{
		Members: toHandshakeMembers(ma.deps.Raft.Members()), LastTerm: ma.deps.Raft.LastTerm(), LastIndex: ma.deps.Raft.LastIndex(),
	}
}

// compareLogs returns 1 if a has the newer log, and thus the newer configuration, -1 if b does, and 0 otherwise.
func compareLogs(a, b *lockstepv1.PeerHandshake) int {
	return cmp.Or(cmp.Compare(a.GetLastTerm(), b.GetLastTerm()), cmp.Compare(a.GetLastIndex(), b.GetLastIndex()))
}

// tryRejoin marks a restarted or newly bootstrapped node as ready once enough members have responded. Until then, it returns
// a problem that lists the missing members. ma.mu must be held.
func (ma *Manager) tryRejoin() *lockstepv1.Problem {
	if ma.diskIdentity.DisabledReason != "" {
		return ma.diskIdentity.diskDisabledProblem()
	}
	accepted := ma.acceptedHandshakes()
	if !ma.confirmAddress(accepted) {
		return ma.unconfirmedAddressProblem()
	}
	if problem := ma.checkSoleVoterMayJoin(accepted); problem != nil {
		return problem
	}
	// Do not wait for the peers first: a sole voter may have to commit the change that removed them.
	if !ma.hasSoleVoterWaitEnded {
		ma.hasSoleVoterWaitEnded = true
		ma.isElectionDue = isSoleVoter(ma.localLogHandshake().GetMembers(), ma.cfg.Node, ma.diskIdentity.DiskID)
	}
	unresponsive, enough := ma.unresponsiveVoters(ma.knownMembers(), accepted)
	// A peer may have a newer configuration. Require a majority in both its configuration and ours, so
	// that a peer cannot shorten the wait by reporting fewer voters.
	others, enoughInNewest := ma.unresponsiveVoters(ma.newestLogHandshake(accepted).GetMembers(), accepted)
	unresponsive = append(unresponsive, others...)
	if !enough || !enoughInNewest || len(unresponsive) > 0 && ma.deps.Clock.Since(ma.startedAt) < awaitAllVotersTimeout {
		slices.Sort(unresponsive)
		return transientProblem("%s has started and is waiting for other members to respond: %s",
			ma.cfg.Node, strings.Join(slices.Compact(unresponsive), ", "))
	}
	for _, node := range slices.Sorted(maps.Keys(accepted)) {
		ma.haltIfRolledBack(node, accepted[node].GetReceiverDiskState())
		if ma.diskIdentity.DisabledReason != "" {
			return ma.diskIdentity.diskDisabledProblem()
		}
	}
	ma.abstainFromSeenTerms(accepted)
	ma.hasJoined, ma.joinWaitReason = true, nil
	ma.deps.Logger.Info("joined cluster", "cluster", ma.cfg.Cluster, "cluster_id", ma.diskIdentity.ClusterID,
		"start", ma.diskIdentity.StartCount)
	ma.deps.OnIdentityChange()
	return nil
}

func (ma *Manager) acceptedHandshakes() map[string]*lockstepv1.PeerHandshake {
	members, accepted := ma.knownMembers(), make(map[string]*lockstepv1.PeerHandshake)
	for node, isAccepted := range ma.acceptedPeers {
		if isAccepted && findMember(members, node) != nil {
			accepted[node] = ma.lastHandshakes[node]
		}
	}
	return accepted
}

// Tick runs any bootstrap, rejoin or halt steps that were waiting for a timeout. It should be
// called several times a second.
func (ma *Manager) Tick() {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	ma.recordIfMultipleVoters()
	ma.finishAddressChange()
	switch { // the reason for waiting is already recorded, so the results are ignored
	case ma.hasJoined:
	case !ma.staleDiskHaltAt.IsZero() && !ma.deps.Clock.Now().Before(ma.staleDiskHaltAt):
		ma.deps.Halt(ma.diskIdentity.diskDisabledError())
	case ma.belongsToCluster():
		ma.tryRejoin()
	default:
		ma.continueBootstrap()
	}
	if ma.isElectionDue {
		ma.isElectionDue = false
		ma.deps.Raft.AllowElections()
	}
}

// HasJoined reports whether the node has finished bootstrapping or rejoining its cluster.
func (ma *Manager) HasJoined() bool {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	return ma.hasJoined
}

// newestLogHandshake compares this node's handshake with the accepted handshakes from its peers, and returns
// the one with the most up-to-date log.
func (ma *Manager) newestLogHandshake(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.PeerHandshake {
	newest := ma.localLogHandshake()
	for _, hs := range accepted {
		if compareLogs(hs, newest) > 0 {
			newest = hs
		}
	}
	return newest
}

// unresponsiveVoters returns the voters that have not sent a handshake yet. It also reports whether the
// remaining voters form a majority.
func (ma *Manager) unresponsiveVoters(
	members []*lockstepv1.HandshakeMember, accepted map[string]*lockstepv1.PeerHandshake,
) (unresponsive []string, hasQuorum bool) {
	voters := 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if m.GetNode() != ma.cfg.Node && accepted[m.GetNode()] == nil {
			unresponsive = append(unresponsive, m.GetNode())
		}
	}
	return unresponsive, len(unresponsive) < (voters+1)/2
}

// abstainFromSeenTerms prevents this node from voting in any term that its peers have seen, in case its disk has
// lost an earlier vote.
func (ma *Manager) abstainFromSeenTerms(accepted map[string]*lockstepv1.PeerHandshake) {
	var past raftwire.VoteRestrictions
	for _, hs := range accepted {
		if hs.GetTerm() <= ma.deps.Raft.Term()+raftwire.MaxTermsAhead {
			past = past.WithPeerState(hs.GetTerm(), hs.GetLastTerm(), hs.GetLastIndex())
		}
	}
	ma.deps.Raft.AbstainFromVoting(past, awaitAllVotersTimeout)
}

// setJoinWaitReason records why the node has not joined, and logs the reason if it is new.
func (ma *Manager) setJoinWaitReason(reason *lockstepv1.Problem) {
	if reason == nil {
		return
	}
	ma.joinWaitReason = errorFromProblem(reason)
	if !ma.shouldLog(reason.GetDetail()) {
		return
	}
	if reason.GetCode() == transientProblemCode {
		ma.deps.Logger.Info("waiting to join the cluster", "reason", reason.GetDetail())
		return
	}
	ma.deps.Logger.Warn("cannot join the cluster", "reason", reason.GetDetail())
}

func (ma *Manager) logPeerRejection(node string, reason *lockstepv1.Problem) {
	switch {
	case !ma.shouldLog(reason.GetDetail()):
	case reason.GetCode() == transientProblemCode:
		ma.deps.Logger.Info("peer cannot join yet", "peer", node, "reason", reason.GetDetail())
	default:
		ma.deps.Logger.Warn("rejected peer", "peer", node, "reason", reason.GetDetail())
	}
}

// shouldLog reports whether line should be logged now. It suppresses recent duplicates, because other
// nodes retry every second.
func (ma *Manager) shouldLog(line string) bool {
	now := ma.deps.Clock.Now()
	if now.Sub(ma.logLinesClearedAt) >= logRepeatInterval {
		ma.logLinesClearedAt, ma.recentLogLines = now, make(map[string]bool)
	}
	if ma.recentLogLines[line] {
		return false
	}
	ma.recentLogLines[line] = true
	return true
}

func (ma *Manager) membersLocked() []*lockstepv1.HandshakeMember {
	if servers := ma.deps.Raft.Members(); len(servers) > 0 {
		return toHandshakeMembers(servers)
	}
	var all []*lockstepv1.HandshakeMember
	for _, m := range sortedMembers(ma.cfg.Members) {
		all = append(all, &lockstepv1.HandshakeMember{Node: m.Node, Address: m.Address, Voter: true})
	}
	return all
}

func toHandshakeMembers(servers []raftwire.Server) []*lockstepv1.HandshakeMember {
	all := make([]*lockstepv1.HandshakeMember, 0, len(servers))
	for _, s := range servers {
		all = append(all, &lockstepv1.HandshakeMember{Node: s.Node, Address: s.Address, DiskId: s.DiskID, Voter: s.IsVoter})
	}
	return all
}

// bootstrapRaft writes the initial Raft configuration, using the members in diskIdentity.InitialMembers.
// The node then joins as it would after a restart, because its disk may be an old copy that has lost votes.
func (ma *Manager) bootstrapRaft() *lockstepv1.Problem {
	term := ma.deps.Raft.Term()
	if term > 1 && ma.diskIdentity.DisabledReason == "" { // only a node with a log can leave the first term
		ma.disableStaleDisk(fmt.Sprintf("it reached term %d, but its log is empty", term))
	}
	if ma.diskIdentity.DisabledReason != "" {
		return ma.diskIdentity.diskDisabledProblem()
	}
	ma.deps.OnCreateCluster()
	if err := ma.deps.Raft.Bootstrap(ma.diskIdentity.initialServers()); err != nil && !errors.Is(err, raftwire.ErrAlreadyBootstrapped) {
		return notJoinedProblem("%s failed to write the initial Raft configuration: %v", ma.cfg.Node, err)
	}
	ma.deps.Logger.Info("bootstrapped new cluster", "cluster", ma.cfg.Cluster, "cluster_id", ma.diskIdentity.ClusterID,
		"members", len(ma.diskIdentity.InitialMembers))
	ma.deps.OnIdentityChange()
	ma.setJoinWaitReason(ma.tryRejoin()) // a single node joins at once, and others try again after each handshake
	return nil
}
