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

// awaitAllVotersTimeout is how long a restarted node waits for all voters to respond before it proceeds with only
// a majority. If it proceeds, it can miss a disk rollback that only an unreachable voter knows about.
const awaitAllVotersTimeout = 2 * time.Second

// logRepeatInterval is the interval between repeats of the same log message.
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
}

// Raft is the part of Raft that a Manager uses. *raftwire.Raft implements it.
type Raft interface {
	Term() uint64
	LastIndex() uint64
	LastTerm() uint64
	Members() []raftwire.Server
	// IsMembershipCommitted reports whether the configuration returned by Members is committed. CommittedMembers returns the
	// last committed configuration.
	IsMembershipCommitted() bool
	CommittedMembers() []raftwire.Server
	// Leader returns the node that this node considers the leader, or "".
	Leader() (node, address string)
	AbstainFromVoting(past raftwire.VoteRestrictions, within time.Duration)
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
	// saveMu serializes writes of peerDisks to disk. It must be acquired while holding mu.
	saveMu sync.Mutex
	// addressRequestCh is signaled when a peer requests an address change.
	addressRequestCh chan struct{}

	mu             sync.Mutex
	diskIdentity   diskIdentity
	peerDisks      map[string]peerDiskState
	peerDisksDirty bool
	// lastHandshakes holds the latest handshake from each node, and acceptedPeers records whether it
	// was accepted.
	lastHandshakes   map[string]*lockstepv1.PeerHandshake
	acceptedPeers    map[string]bool
	peerRestartTimes map[string]time.Time
	// peerReportedConfig is a newer configuration learned from peers. It is nil unless this node's log is missing a
	// membership change.
	peerReportedConfig *peerReportedConfig
	// reportedRemovalReason holds the reason given by peers if they no longer consider this node a member.
	reportedRemovalReason error
	// addressCheckState keeps a node from joining while its disk may be a copy. See address.go.
	addressCheckState addressCheckState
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
		peerDisks: make(map[string]peerDiskState), lastHandshakes: make(map[string]*lockstepv1.PeerHandshake), acceptedPeers: make(map[string]bool),
		peerRestartTimes: make(map[string]time.Time), startedAt: deps.Clock.Now(), addressRequestCh: make(chan struct{}, 1),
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
	if _, err := loadJSON(deps.Raft, peerDisksKey, &k.peerDisks); err != nil {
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
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.belongsToCluster() {
		k.setJoinWaitReason(k.tryRejoin())
	} else {
		k.setJoinWaitReason(k.continueBootstrap())
	}
	return k, nil
}

// belongsToCluster reports whether the disk belongs to a cluster that has been formed. k.mu must be held.
func (k *Manager) belongsToCluster() bool {
	return k.diskIdentity.ClusterID != "" && !k.isBootstrapping()
}

// isBootstrapping reports whether bootstrap is in progress, meaning that the initial member list has been
// stored but the Raft log is still empty. k.mu must be held.
func (k *Manager) isBootstrapping() bool {
	return len(k.diskIdentity.InitialMembers) > 0 && k.deps.Raft.LastIndex() == 0
}

// ClusterID returns the disk's cluster ID, or "" if it has not joined a cluster yet.
func (k *Manager) ClusterID() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongsToCluster() {
		return ""
	}
	return k.diskIdentity.ClusterID
}

// Members returns the cluster members, or the configured initial members before bootstrap.
func (k *Manager) Members() []*lockstepv1.HandshakeMember {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.membersLocked()
}

// DiskID returns the disk ID from a node's last accepted handshake, or "". Later rejections do not
// clear it, because the accepted connection may still be in use. The result may be stale.
func (k *Manager) DiskID(node string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if node == k.cfg.Node {
		return k.diskIdentity.DiskID
	}
	return k.peerDisks[node].DiskID
}

// NewHandshake returns this node's handshake to another node.
func (k *Manager) NewHandshake(node string) *lockstepv1.PeerHandshake {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.diskIdentity.NoPeerContact && node != k.cfg.Node { // probing its own address is not contact with a peer
		k.diskIdentity.NoPeerContact = false
		saveJSON(k.deps.Raft, diskIdentityKey, k.diskIdentity)
	}
	hs := &lockstepv1.PeerHandshake{
		DiskId: k.diskIdentity.DiskID, ClusterId: k.diskIdentity.ClusterID, Bootstrapping: k.isBootstrapping(),
		StartCount: k.diskIdentity.StartCount, ProcessId: k.processID,
		Term:    k.deps.Raft.Term(),
		Members: k.membersLocked(), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
		ReceiverDiskState: k.peerDisks[node].toProto(), RecoveryStage: k.recoveryStage(), Epoch: k.restoredEpoch(), QuorumUncertain: !k.hasLeaderAndStableConfig(),
	}
	if k.diskIdentity.OldAddress != "" {
		hs.OldAddress, hs.NewAddress = k.diskIdentity.OldAddress, k.cfg.Address
	}
	return hs
}

// RecordMisdirectedHandshake records a handshake that was intended for a different node.
func (k *Manager) RecordMisdirectedHandshake(node string, hs *lockstepv1.PeerHandshake) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongsToCluster() {
		k.lastHandshakes[node] = hs
		k.setJoinWaitReason(k.continueBootstrap())
	}
}

// RecordRejectionByPeer records that another node rejected this one without a handshake.
func (k *Manager) RecordRejectionByPeer(reason *lockstepv1.Problem) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.hasJoined {
		k.reportedRemovalReason = errorFromProblem(reason)
		return
	}
	k.setJoinWaitReason(reason)
}

// localLogInfo returns the part of this node's handshake that describes its log and its members.
func (k *Manager) localLogInfo() *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{
		Members: toHandshakeMembers(k.deps.Raft.Members()), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
	}
}

// compareLogs returns 1 if a has the newer log, and thus the newer configuration, -1 if b does, and 0 otherwise.
func compareLogs(a, b *lockstepv1.PeerHandshake) int {
	return cmp.Or(cmp.Compare(a.GetLastTerm(), b.GetLastTerm()), cmp.Compare(a.GetLastIndex(), b.GetLastIndex()))
}

// tryRejoin marks a restarted node as ready once enough members have responded. Until then, it returns
// a problem that lists the missing members. k.mu must be held.
func (k *Manager) tryRejoin() *lockstepv1.Problem {
	if k.diskIdentity.DisabledReason != "" {
		return k.diskIdentity.diskDisabledProblem()
	}
	accepted := k.acceptedHandshakes()
	if !k.confirmAddress(accepted) {
		return k.unconfirmedAddressProblem()
	}
	unresponsive, enough := k.unresponsiveVoters(k.knownMembers(), accepted)
	// A peer may have a newer configuration. Require a majority in both its configuration and ours, so
	// that a peer cannot shorten the wait by reporting fewer voters.
	others, enoughInNewest := k.unresponsiveVoters(k.newestLogHandshake(accepted).GetMembers(), accepted)
	unresponsive = append(unresponsive, others...)
	if !enough || !enoughInNewest || len(unresponsive) > 0 && k.deps.Clock.Since(k.startedAt) < awaitAllVotersTimeout {
		slices.Sort(unresponsive)
		return transientProblem("%s has restarted and is waiting for other members to respond: %s",
			k.cfg.Node, strings.Join(slices.Compact(unresponsive), ", "))
	}
	for _, node := range slices.Sorted(maps.Keys(accepted)) {
		k.haltIfRolledBack(node, accepted[node].GetReceiverDiskState())
		if k.diskIdentity.DisabledReason != "" {
			return k.diskIdentity.diskDisabledProblem()
		}
	}
	k.abstainFromSeenTerms(accepted)
	k.hasJoined, k.joinWaitReason = true, nil
	k.deps.Logger.Info("joined cluster", "cluster", k.cfg.Cluster, "cluster_id", k.diskIdentity.ClusterID, "start", k.diskIdentity.StartCount)
	k.deps.OnIdentityChange()
	return nil
}

// acceptedHandshakes returns the handshakes of the members that this process has accepted.
func (k *Manager) acceptedHandshakes() map[string]*lockstepv1.PeerHandshake {
	members, accepted := k.knownMembers(), make(map[string]*lockstepv1.PeerHandshake)
	for node, isAccepted := range k.acceptedPeers {
		if isAccepted && findMember(members, node) != nil {
			accepted[node] = k.lastHandshakes[node]
		}
	}
	return accepted
}

// Tick runs any bootstrap, rejoin or halt steps that were waiting for a timeout. It should be
// called several times a second.
func (k *Manager) Tick() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.recordIfMultipleVoters()
	k.finishAddressChange()
	switch { // the reason for waiting is already recorded, so the results are ignored
	case k.hasJoined:
	case !k.staleDiskHaltAt.IsZero() && !k.deps.Clock.Now().Before(k.staleDiskHaltAt):
		k.deps.Halt(k.diskIdentity.diskDisabledError())
	case k.belongsToCluster():
		k.tryRejoin()
	default:
		k.continueBootstrap()
	}
}

// HasJoined reports whether the node has finished bootstrapping or rejoining its cluster.
func (k *Manager) HasJoined() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.hasJoined
}

// newestLogHandshake compares this node's handshake with the accepted handshakes from its peers, and returns
// the one with the most up-to-date log.
func (k *Manager) newestLogHandshake(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.PeerHandshake {
	newest := k.localLogInfo()
	for _, hs := range accepted {
		if compareLogs(hs, newest) > 0 {
			newest = hs
		}
	}
	return newest
}

// unresponsiveVoters returns the voters that have not sent a handshake yet. It also reports whether the
// remaining voters form a majority.
func (k *Manager) unresponsiveVoters(
	members []*lockstepv1.HandshakeMember, accepted map[string]*lockstepv1.PeerHandshake,
) (unresponsive []string, hasQuorum bool) {
	voters := 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if m.GetNode() != k.cfg.Node && accepted[m.GetNode()] == nil {
			unresponsive = append(unresponsive, m.GetNode())
		}
	}
	return unresponsive, len(unresponsive) < (voters+1)/2
}

// abstainFromSeenTerms prevents this node from voting in any term that its peers have seen, in case its disk has
// lost an earlier vote.
func (k *Manager) abstainFromSeenTerms(accepted map[string]*lockstepv1.PeerHandshake) {
	var past raftwire.VoteRestrictions
	for _, hs := range accepted {
		if hs.GetTerm() <= k.deps.Raft.Term()+raftwire.MaxTermsAhead {
			past = past.WithPeerState(hs.GetTerm(), hs.GetLastTerm(), hs.GetLastIndex())
		}
	}
	k.deps.Raft.AbstainFromVoting(past, awaitAllVotersTimeout)
}

// setJoinWaitReason records why the node has not joined, and logs the reason if it is new.
func (k *Manager) setJoinWaitReason(reason *lockstepv1.Problem) {
	if reason == nil {
		return
	}
	k.joinWaitReason = errorFromProblem(reason)
	if !k.shouldLog(reason.GetDetail()) {
		return
	}
	if reason.GetCode() == codeTransient {
		k.deps.Logger.Info("waiting to join the cluster", "reason", reason.GetDetail())
		return
	}
	k.deps.Logger.Warn("cannot join the cluster", "reason", reason.GetDetail())
}

func (k *Manager) logPeerRejection(node string, reason *lockstepv1.Problem) {
	switch {
	case !k.shouldLog(reason.GetDetail()):
	case reason.GetCode() == codeTransient:
		k.deps.Logger.Info("peer cannot join yet", "peer", node, "reason", reason.GetDetail())
	default:
		k.deps.Logger.Warn("rejected peer", "peer", node, "reason", reason.GetDetail())
	}
}

// shouldLog reports whether line should be logged now. It suppresses recent duplicates, because other
// nodes retry every second.
func (k *Manager) shouldLog(line string) bool {
	now := k.deps.Clock.Now()
	if now.Sub(k.logLinesClearedAt) >= logRepeatInterval {
		k.logLinesClearedAt, k.recentLogLines = now, make(map[string]bool)
	}
	if k.recentLogLines[line] {
		return false
	}
	k.recentLogLines[line] = true
	return true
}

func (k *Manager) membersLocked() []*lockstepv1.HandshakeMember {
	if servers := k.deps.Raft.Members(); len(servers) > 0 {
		return toHandshakeMembers(servers)
	}
	var all []*lockstepv1.HandshakeMember
	for _, m := range sortedMembers(k.cfg.Members) {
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
func (k *Manager) bootstrapRaft() *lockstepv1.Problem {
	if k.diskIdentity.DisabledReason != "" {
		return k.diskIdentity.diskDisabledProblem()
	}
	k.deps.OnCreateCluster()
	if err := k.deps.Raft.Bootstrap(k.diskIdentity.initialServers()); err != nil && !errors.Is(err, raftwire.ErrAlreadyBootstrapped) {
		return notJoinedProblem("%s failed to write the initial Raft configuration: %v", k.cfg.Node, err)
	}
	k.deps.Logger.Info("bootstrapped new cluster", "cluster", k.cfg.Cluster, "cluster_id", k.diskIdentity.ClusterID,
		"members", len(k.diskIdentity.InitialMembers))
	k.hasJoined, k.joinWaitReason = true, nil
	k.deps.OnIdentityChange()
	return nil
}
