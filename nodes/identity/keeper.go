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

// quorumWait is how long a restarted node waits for all voters to respond before it proceeds with only
// a majority. If it proceeds, it can miss a disk rollback that only an unreachable voter knows about.
const quorumWait = 2 * time.Second

// remindAfter is the interval between repeats of the same log message.
const remindAfter = time.Minute

// Config configures a Keeper.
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

// Raft is the part of Raft that a Keeper uses. *raftwire.Raft implements it.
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
	AbstainFromVoting(past raftwire.AbstainBounds, within time.Duration)
	Bootstrap(servers []raftwire.Server) error
	LoadLocal(key string) ([]byte, error)
	SaveLocal(key string, data []byte)
}

// Deps are the dependencies of a Keeper. All fields are required.
type Deps struct {
	Raft Raft
	// Epoch returns the epoch of the node's state, or 0 while it has none.
	Epoch func() uint64
	// Rand is used only while Open runs.
	Rand   *rand.Rand
	Clock  clockwork.Clock
	Logger *slog.Logger
	// Changed is called when nodes that rejected this one may now accept it. It must not block.
	Changed func()
	// CreatingCluster is called before the node writes the first log entry of a new cluster.
	CreatingCluster func()
	// Halt stops the process immediately. It must not return.
	Halt func(reason error)
	// SplitBrain is notified of stale disk copies and rival clusters.
	SplitBrain *splitbrain.Monitor
}

// Keeper stores this node's disk identity and checks introductions from peers. It is safe for concurrent use.
type Keeper struct {
	cfg  Config
	deps Deps
	// process is a random number that identifies this process.
	process uint64
	// formerAddress does not change after Open. See FormerAddress.
	formerAddress string
	// saving serializes writes of the memories map to disk. It must be acquired while holding mu.
	saving sync.Mutex
	// addressRequests is signaled when a peer requests an address change.
	addressRequests chan struct{}

	mu       sync.Mutex
	record   record
	memories map[string]memory
	// unsaved is set if memories has changed since the last save.
	unsaved bool
	// heard holds the latest introduction received from each node, and agreed records whether it was accepted.
	heard  map[string]*lockstepv1.PeerHandshake
	agreed map[string]bool
	// restarted records when each peer was last seen to restart.
	restarted map[string]time.Time
	// ahead is a newer configuration learned from peers. It is nil unless this node's log is missing a
	// membership change.
	ahead *newerConfig
	// expelled holds the reason given by peers if they no longer consider this node a member.
	expelled error
	// addressCheck keeps a node from joining while its disk may be a copy. See address.go.
	addressCheck addressCheck
	// ready is set once the node has joined its cluster.
	ready bool
	// waits is the reason the node has not joined yet.
	waits error
	// logged holds the messages that have been logged recently. since is the time when it was last cleared.
	logged map[string]bool
	since  time.Time
	// haltAt is the time at which to halt because the disk is a stale copy. It is normally zero.
	haltAt time.Time
	// opened is the start time of this process.
	opened time.Time
}

// Open reads the disk's identity, or creates one. Raft must be running, but must not be connected
// to other nodes yet. It fails with ErrOutdated or an *AddressError,
// or if the stored identity is damaged or missing.
func Open(cfg Config, deps Deps) (*Keeper, error) {
	k := &Keeper{
		cfg: cfg, deps: deps, process: deps.Rand.Uint64() | 1, // avoid 0, which means "no process"
		memories: make(map[string]memory), heard: make(map[string]*lockstepv1.PeerHandshake), agreed: make(map[string]bool),
		restarted: make(map[string]time.Time), opened: deps.Clock.Now(), addressRequests: make(chan struct{}, 1),
	}
	id := randomID(deps.Rand)
	found, err := load(deps.Raft, recordKey, &k.record)
	if err != nil {
		return nil, err
	}
	if !found {
		if deps.Raft.LastIndex() > 0 {
			return nil, errNoIdentity
		}
		k.record.Disk = id
	}
	if _, err := load(deps.Raft, memoriesKey, &k.memories); err != nil {
		return nil, err
	}
	if k.record.DisabledReason != "" {
		return nil, fmt.Errorf("%w: %w", ErrOutdated, k.record.outdatedError())
	}
	if !k.record.NoPeerContact {
		k.record.StartCount++
	}
	k.record.NoPeerContact = true
	if err := k.beginMove(); err != nil {
		return nil, err
	}
	save(deps.Raft, recordKey, k.record)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.belongs() {
		k.wait(k.returned())
	} else {
		k.wait(k.form())
	}
	return k, nil
}

// belongs reports whether the disk belongs to a cluster that has been formed. k.mu must be held.
func (k *Keeper) belongs() bool { return k.record.Cluster != "" && !k.forming() }

// forming reports whether bootstrap is in progress, meaning that the initial member list has been
// stored but the Raft log is still empty. k.mu must be held.
func (k *Keeper) forming() bool {
	return len(k.record.InitialMembers) > 0 && k.deps.Raft.LastIndex() == 0
}

// ClusterID returns the disk's cluster ID, or "" if it has not joined a cluster yet.
func (k *Keeper) ClusterID() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongs() {
		return ""
	}
	return k.record.Cluster
}

// Members returns the cluster members, or the configured initial members before bootstrap.
func (k *Keeper) Members() []*lockstepv1.HandshakeMember {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.members()
}

// Disk returns the disk ID from a node's last accepted introduction, or "". Later rejections do not
// clear it, because the accepted connection may still be in use. The result may be stale.
func (k *Keeper) Disk(node string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if node == k.cfg.Node {
		return k.record.Disk
	}
	return k.memories[node].Disk
}

// Introduce returns this node's introduction to another node.
func (k *Keeper) Introduce(node string) *lockstepv1.PeerHandshake {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.record.NoPeerContact && node != k.cfg.Node { // probing its own address is not contact with a peer
		k.record.NoPeerContact = false
		save(k.deps.Raft, recordKey, k.record)
	}
	intro := &lockstepv1.PeerHandshake{
		DiskId: k.record.Disk, ClusterId: k.record.Cluster, Bootstrapping: k.forming(),
		StartCount: k.record.StartCount, ProcessId: k.process,
		Term:    k.deps.Raft.Term(),
		Members: k.members(), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
		ReceiverDiskState: k.memories[node].message(), RecoveryStage: k.alone(), Epoch: k.epoch(), QuorumUncertain: !k.settled(),
	}
	if k.record.OldAddress != "" {
		intro.OldAddress, intro.NewAddress = k.record.OldAddress, k.cfg.Address
	}
	return intro
}

// Overhear records an introduction that was intended for a different node.
func (k *Keeper) Overhear(node string, intro *lockstepv1.PeerHandshake) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongs() {
		k.heard[node] = intro
		k.wait(k.form())
	}
}

// Rejected records that another node rejected this one without introducing itself.
func (k *Keeper) Rejected(why *lockstepv1.Problem) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ready {
		k.expelled = errorOf(why)
		return
	}
	k.wait(why)
}

// own returns the part of this node's introduction that describes its log and its members.
func (k *Keeper) own() *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{
		Members: listed(k.deps.Raft.Members()), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
	}
}

// compare returns 1 if a has the newer log, and thus the newer configuration, -1 if b does, and 0 otherwise.
func compare(a, b *lockstepv1.PeerHandshake) int {
	return cmp.Or(cmp.Compare(a.GetLastTerm(), b.GetLastTerm()), cmp.Compare(a.GetLastIndex(), b.GetLastIndex()))
}

// returned marks a restarted node as ready once enough members have responded. Until then, it returns
// a problem that lists the missing members. k.mu must be held.
func (k *Keeper) returned() *lockstepv1.Problem {
	if k.record.DisabledReason != "" {
		return k.record.outdatedProblem()
	}
	accepted := k.accepted()
	if !k.confirmAddress(accepted) {
		return k.unconfirmedAddress()
	}
	silent, enough := k.silent(k.roster(), accepted)
	// A peer may have a newer configuration. Require a majority in both its configuration and ours, so
	// that a peer cannot shorten the wait by reporting fewer voters.
	others, more := k.silent(k.newest(accepted).GetMembers(), accepted)
	silent = append(silent, others...)
	if !enough || !more || len(silent) > 0 && k.deps.Clock.Since(k.opened) < quorumWait {
		slices.Sort(silent)
		return notYet("%s has restarted and is waiting for other members to respond: %s",
			k.cfg.Node, strings.Join(slices.Compact(silent), ", "))
	}
	for _, node := range slices.Sorted(maps.Keys(accepted)) {
		k.checkRollback(node, accepted[node].GetReceiverDiskState())
		if k.record.DisabledReason != "" {
			return k.record.outdatedProblem()
		}
	}
	k.abstain(accepted)
	k.ready, k.waits = true, nil
	k.deps.Logger.Info("joined cluster", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "start", k.record.StartCount)
	k.deps.Changed()
	return nil
}

// accepted returns the introductions of the members that this process has accepted.
func (k *Keeper) accepted() map[string]*lockstepv1.PeerHandshake {
	members, accepted := k.roster(), make(map[string]*lockstepv1.PeerHandshake)
	for node, agreed := range k.agreed {
		if agreed && find(members, node) != nil {
			accepted[node] = k.heard[node]
		}
	}
	return accepted
}

// Proceed runs any bootstrap, rejoin or halt steps that were waiting for a timeout. It should be
// called several times a second.
func (k *Keeper) Proceed() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rebuilt()
	k.finishMove()
	switch { // the reason for waiting is already recorded, so the results are ignored
	case k.ready:
	case !k.haltAt.IsZero() && !k.deps.Clock.Now().Before(k.haltAt):
		k.deps.Halt(k.record.outdatedError())
	case k.belongs():
		k.returned()
	default:
		k.form()
	}
}

// Ready reports whether the node has finished bootstrapping or rejoining its cluster.
func (k *Keeper) Ready() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ready
}

// newest compares this node's introduction with the accepted introductions from its peers, and returns
// the one with the most up-to-date log.
func (k *Keeper) newest(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.PeerHandshake {
	newest := k.own()
	for _, intro := range accepted {
		if compare(intro, newest) > 0 {
			newest = intro
		}
	}
	return newest
}

// silent returns the voters that have not introduced themselves yet. It also reports whether the
// remaining voters form a majority.
func (k *Keeper) silent(
	members []*lockstepv1.HandshakeMember, accepted map[string]*lockstepv1.PeerHandshake,
) (silent []string, enough bool) {
	voters := 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if m.GetNode() != k.cfg.Node && accepted[m.GetNode()] == nil {
			silent = append(silent, m.GetNode())
		}
	}
	return silent, len(silent) < (voters+1)/2
}

// abstain prevents this node from voting in any term that its peers have seen, in case its disk has
// lost an earlier vote.
func (k *Keeper) abstain(accepted map[string]*lockstepv1.PeerHandshake) {
	var past raftwire.AbstainBounds
	for _, intro := range accepted {
		if intro.GetTerm() <= k.deps.Raft.Term()+raftwire.MaxTermsAhead {
			past = past.WithPeerState(intro.GetTerm(), intro.GetLastTerm(), intro.GetLastIndex())
		}
	}
	k.deps.Raft.AbstainFromVoting(past, quorumWait)
}

// wait records why the node has not joined, and logs the reason if it is new.
func (k *Keeper) wait(why *lockstepv1.Problem) {
	if why == nil {
		return
	}
	k.waits = errorOf(why)
	if !k.shouldLog(why.GetDetail()) {
		return
	}
	if why.GetCode() == pending {
		k.deps.Logger.Info("waiting to join the cluster", "reason", why.GetDetail())
		return
	}
	k.deps.Logger.Warn("cannot join the cluster", "reason", why.GetDetail())
}

// rejected logs that this node has rejected another one.
func (k *Keeper) rejected(node string, why *lockstepv1.Problem) {
	switch {
	case !k.shouldLog(why.GetDetail()):
	case why.GetCode() == pending:
		k.deps.Logger.Info("peer cannot join yet", "peer", node, "reason", why.GetDetail())
	default:
		k.deps.Logger.Warn("rejected peer", "peer", node, "reason", why.GetDetail())
	}
}

// shouldLog reports whether line should be logged now. It suppresses recent duplicates, because other
// nodes retry every second.
func (k *Keeper) shouldLog(line string) bool {
	now := k.deps.Clock.Now()
	if now.Sub(k.since) >= remindAfter {
		k.since, k.logged = now, make(map[string]bool)
	}
	if k.logged[line] {
		return false
	}
	k.logged[line] = true
	return true
}

func (k *Keeper) members() []*lockstepv1.HandshakeMember {
	if servers := k.deps.Raft.Members(); len(servers) > 0 {
		return listed(servers)
	}
	var all []*lockstepv1.HandshakeMember
	for _, m := range sortedMembers(k.cfg.Members) {
		all = append(all, &lockstepv1.HandshakeMember{Node: m.Node, Address: m.Address, Voter: true})
	}
	return all
}

func listed(servers []raftwire.Server) []*lockstepv1.HandshakeMember {
	all := make([]*lockstepv1.HandshakeMember, 0, len(servers))
	for _, s := range servers {
		all = append(all, &lockstepv1.HandshakeMember{Node: s.Node, Address: s.Address, DiskId: s.DiskID, Voter: s.Voter})
	}
	return all
}

// bootstrap writes the initial Raft configuration, using the members in record.InitialMembers.
func (k *Keeper) bootstrap() *lockstepv1.Problem {
	if k.record.DisabledReason != "" {
		return k.record.outdatedProblem()
	}
	k.deps.CreatingCluster()
	if err := k.deps.Raft.Bootstrap(k.record.servers()); err != nil && !errors.Is(err, raftwire.ErrHasState) {
		return problem("%s failed to write the initial Raft configuration: %v", k.cfg.Node, err)
	}
	k.deps.Logger.Info("bootstrapped new cluster", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster,
		"members", len(k.record.InitialMembers))
	k.ready, k.waits = true, nil
	k.deps.Changed()
	return nil
}
