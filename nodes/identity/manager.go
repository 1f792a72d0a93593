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

// belongsToCluster reports whether the disk belongs to a cluster that has been formed. mgr.mu must be held.
func (mgr *Manager) belongsToCluster() bool {
	return mgr.diskIdentity.ClusterID != "" && !mgr.isBootstrapping()
}

// isBootstrapping reports whether bootstrap is in progress, meaning that the initial member list has been
// stored but the Raft log is still empty. mgr.mu must be held.
func (mgr *Manager) isBootstrapping() bool {
	return len(mgr.diskIdentity.InitialMembers) > 0 && mgr.deps.Raft.LastIndex() == 0
}

// ClusterID returns the disk's cluster ID, or "" if it has not joined a cluster yet.
func (mgr *Manager) ClusterID() string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if !mgr.belongsToCluster() {
		return ""
	}
	return mgr.diskIdentity.ClusterID
}

// Members returns the cluster members, or the configured initial members before bootstrap.
func (mgr *Manager) Members() []*lockstepv1.HandshakeMember {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.membersLocked()
}

// DiskID returns the disk ID from a node's last accepted handshake, or "". Later rejections do not
// clear it, because the accepted connection may still be in use. The result may be stale.
func (mgr *Manager) DiskID(node string) string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if node == mgr.cfg.Node {
		return mgr.diskIdentity.DiskID
	}
	return mgr.peerDiskStates[node].DiskID
}

// NewHandshake returns this node's handshake to another node.
func (mgr *Manager) NewHandshake(node string) *lockstepv1.PeerHandshake {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.diskIdentity.NoPeerContact && node != mgr.cfg.Node { // probing its own address is not contact with a peer
		mgr.diskIdentity.NoPeerContact = false
		saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	}
	hs := &lockstepv1.PeerHandshake{
		DiskId: mgr.diskIdentity.DiskID, ClusterId: mgr.diskIdentity.ClusterID, Bootstrapping: mgr.isBootstrapping(),
		StartCount: mgr.diskIdentity.StartCount, ProcessId: mgr.processID,
		Term:    mgr.deps.Raft.Term(),
		Members: mgr.membersLocked(), LastTerm: mgr.deps.Raft.LastTerm(), LastIndex: mgr.deps.Raft.LastIndex(),
		ReceiverDiskState: mgr.peerDiskStates[node].toProto(), RecoveryStage: mgr.recoveryStage(),
		Epoch: mgr.restoredEpoch(), QuorumUncertain: !mgr.hasLeaderAndStableConfig(),
	}
	if mgr.diskIdentity.OldAddress != "" {
		hs.OldAddress, hs.NewAddress = mgr.diskIdentity.OldAddress, mgr.cfg.Address
	}
	return hs
}

// RecordMisdirectedHandshake records a handshake that was intended for a different node.
func (mgr *Manager) RecordMisdirectedHandshake(node string, hs *lockstepv1.PeerHandshake) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if !mgr.belongsToCluster() {
		mgr.lastHandshakes[node] = hs
		mgr.setJoinWaitReason(mgr.continueBootstrap())
	}
}

// RecordRejectionByPeer records that another node rejected this one without a handshake.
func (mgr *Manager) RecordRejectionByPeer(reason *lockstepv1.Problem) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	switch code := reason.GetCode(); {
	case !mgr.hasJoined:
		mgr.setJoinWaitReason(reason)
	case code != transientProblemCode && code != lockstepv1.Code_CODE_STOPPING:
		mgr.reportedRemovalReason = errorFromProblem(reason)
	}
}

// localLogHandshake returns the part of this node's handshake that describes its log and its members.
func (mgr *Manager) localLogHandshake() *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{
		Members: toHandshakeMembers(mgr.deps.Raft.Members()), LastTerm: mgr.deps.Raft.LastTerm(), LastIndex: mgr.deps.Raft.LastIndex(),
	}
}

// compareLogs returns 1 if a has the newer log, and thus the newer configuration, -1 if b does, and 0 otherwise.
func compareLogs(a, b *lockstepv1.PeerHandshake) int {
	return cmp.Or(cmp.Compare(a.GetLastTerm(), b.GetLastTerm()), cmp.Compare(a.GetLastIndex(), b.GetLastIndex()))
}

// tryRejoin marks a restarted or newly bootstrapped node as ready once enough members have responded. Until then, it returns
// a problem that lists the missing members. mgr.mu must be held.
func (mgr *Manager) tryRejoin() *lockstepv1.Problem {
	if mgr.diskIdentity.DisabledReason != "" {
		return mgr.diskIdentity.diskDisabledProblem()
	}
	accepted := mgr.acceptedHandshakes()
	if !mgr.confirmAddress(accepted) {
		return mgr.unconfirmedAddressProblem()
	}
	if problem := mgr.checkSoleVoterMayJoin(accepted); problem != nil {
		return problem
	}
	// Do not wait for the peers first: a sole voter may have to commit the change that removed them.
	if !mgr.hasSoleVoterWaitEnded {
		mgr.hasSoleVoterWaitEnded = true
		mgr.isElectionDue = isSoleVoter(mgr.localLogHandshake().GetMembers(), mgr.cfg.Node, mgr.diskIdentity.DiskID)
	}
	unresponsive, enough := mgr.unresponsiveVoters(mgr.knownMembers(), accepted)
	// A peer may have a newer configuration. Require a majority in both its configuration and ours, so
	// that a peer cannot shorten the wait by reporting fewer voters.
	others, enoughInNewest := mgr.unresponsiveVoters(mgr.newestLogHandshake(accepted).GetMembers(), accepted)
	unresponsive = append(unresponsive, others...)
	if !enough || !enoughInNewest || len(unresponsive) > 0 && mgr.deps.Clock.Since(mgr.startedAt) < awaitAllVotersTimeout {
		slices.Sort(unresponsive)
		return transientProblem("%s has started and is waiting for other members to respond: %s",
			mgr.cfg.Node, strings.Join(slices.Compact(unresponsive), ", "))
	}
	for _, node := range slices.Sorted(maps.Keys(accepted)) {
		mgr.haltIfRolledBack(node, accepted[node].GetReceiverDiskState())
		if mgr.diskIdentity.DisabledReason != "" {
			return mgr.diskIdentity.diskDisabledProblem()
		}
	}
	mgr.abstainFromSeenTerms(accepted)
	mgr.hasJoined, mgr.joinWaitReason = true, nil
	mgr.deps.Logger.Info("joined cluster", "cluster", mgr.cfg.Cluster, "cluster_id", mgr.diskIdentity.ClusterID,
		"start", mgr.diskIdentity.StartCount)
	mgr.deps.OnIdentityChange()
	return nil
}

func (mgr *Manager) acceptedHandshakes() map[string]*lockstepv1.PeerHandshake {
	members, accepted := mgr.knownMembers(), make(map[string]*lockstepv1.PeerHandshake)
	for node, isAccepted := range mgr.acceptedPeers {
		if isAccepted && findMember(members, node) != nil {
			accepted[node] = mgr.lastHandshakes[node]
		}
	}
	return accepted
}

// Tick runs any bootstrap, rejoin or halt steps that were waiting for a timeout. It should be
// called several times a second.
func (mgr *Manager) Tick() {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.recordIfMultipleVoters()
	mgr.finishAddressChange()
	switch { // the reason for waiting is already recorded, so the results are ignored
	case mgr.hasJoined:
	case !mgr.staleDiskHaltAt.IsZero() && !mgr.deps.Clock.Now().Before(mgr.staleDiskHaltAt):
		mgr.deps.Halt(mgr.diskIdentity.diskDisabledError())
	case mgr.belongsToCluster():
		mgr.tryRejoin()
	default:
		mgr.continueBootstrap()
	}
	if mgr.isElectionDue {
		mgr.isElectionDue = false
		mgr.deps.Raft.AllowElections()
	}
}

// HasJoined reports whether the node has finished bootstrapping or rejoining its cluster.
func (mgr *Manager) HasJoined() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.hasJoined
}

// newestLogHandshake compares this node's handshake with the accepted handshakes from its peers, and returns
// the one with the most up-to-date log.
func (mgr *Manager) newestLogHandshake(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.PeerHandshake {
	newest := mgr.localLogHandshake()
	for _, hs := range accepted {
		if compareLogs(hs, newest) > 0 {
			newest = hs
		}
	}
	return newest
}

// unresponsiveVoters returns the voters that have not sent a handshake yet. It also reports whether the
// remaining voters form a majority.
func (mgr *Manager) unresponsiveVoters(
	members []*lockstepv1.HandshakeMember, accepted map[string]*lockstepv1.PeerHandshake,
) (unresponsive []string, hasQuorum bool) {
	voters := 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if m.GetNode() != mgr.cfg.Node && accepted[m.GetNode()] == nil {
			unresponsive = append(unresponsive, m.GetNode())
		}
	}
	return unresponsive, len(unresponsive) < (voters+1)/2
}

// abstainFromSeenTerms prevents this node from voting in any term that its peers have seen, in case its disk has
// lost an earlier vote.
func (mgr *Manager) abstainFromSeenTerms(accepted map[string]*lockstepv1.PeerHandshake) {
	var past raftwire.VoteRestrictions
	for _, hs := range accepted {
		if hs.GetTerm() <= mgr.deps.Raft.Term()+raftwire.MaxTermsAhead {
			past = past.WithPeerState(hs.GetTerm(), hs.GetLastTerm(), hs.GetLastIndex())
		}
	}
	mgr.deps.Raft.AbstainFromVoting(past, awaitAllVotersTimeout)
}

// setJoinWaitReason records why the node has not joined, and logs the reason if it is new.
func (mgr *Manager) setJoinWaitReason(reason *lockstepv1.Problem) {
	if reason == nil {
		return
	}
	mgr.joinWaitReason = errorFromProblem(reason)
	if !mgr.shouldLog(reason.GetDetail()) {
		return
	}
	if reason.GetCode() == transientProblemCode {
		mgr.deps.Logger.Info("waiting to join the cluster", "reason", reason.GetDetail())
		return
	}
	mgr.deps.Logger.Warn("cannot join the cluster", "reason", reason.GetDetail())
}

func (mgr *Manager) logPeerRejection(node string, reason *lockstepv1.Problem) {
	switch {
	case !mgr.shouldLog(reason.GetDetail()):
	case reason.GetCode() == transientProblemCode:
		mgr.deps.Logger.Info("peer cannot join yet", "peer", node, "reason", reason.GetDetail())
	default:
		mgr.deps.Logger.Warn("rejected peer", "peer", node, "reason", reason.GetDetail())
	}
}

// shouldLog reports whether line should be logged now. It suppresses recent duplicates, because other
// nodes retry every second.
func (mgr *Manager) shouldLog(line string) bool {
	now := mgr.deps.Clock.Now()
	if now.Sub(mgr.logLinesClearedAt) >= logRepeatInterval {
		mgr.logLinesClearedAt, mgr.recentLogLines = now, make(map[string]bool)
	}
	if mgr.recentLogLines[line] {
		return false
	}
	mgr.recentLogLines[line] = true
	return true
}

func (mgr *Manager) membersLocked() []*lockstepv1.HandshakeMember {
	if servers := mgr.deps.Raft.Members(); len(servers) > 0 {
		return toHandshakeMembers(servers)
	}
	var all []*lockstepv1.HandshakeMember
	for _, m := range sortedMembers(mgr.cfg.Members) {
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
func (mgr *Manager) bootstrapRaft() *lockstepv1.Problem {
	term := mgr.deps.Raft.Term()
	if term > 1 && mgr.diskIdentity.DisabledReason == "" { // only a node with a log can leave the first term
		mgr.disableStaleDisk(fmt.Sprintf("it reached term %d, but its log is empty", term))
	}
	if mgr.diskIdentity.DisabledReason != "" {
		return mgr.diskIdentity.diskDisabledProblem()
	}
	mgr.deps.OnCreateCluster()
	if err := mgr.deps.Raft.Bootstrap(mgr.diskIdentity.initialServers()); err != nil && !errors.Is(err, raftwire.ErrAlreadyBootstrapped) {
		return notJoinedProblem("%s failed to write the initial Raft configuration: %v", mgr.cfg.Node, err)
	}
	mgr.deps.Logger.Info("bootstrapped new cluster", "cluster", mgr.cfg.Cluster, "cluster_id", mgr.diskIdentity.ClusterID,
		"members", len(mgr.diskIdentity.InitialMembers))
	mgr.deps.OnIdentityChange()
	mgr.setJoinWaitReason(mgr.tryRejoin()) // a single node joins at once, and others try again after each handshake
	return nil
}
