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

// quorumWait is how long a new process waits for all voters to answer. After that, a majority is
// enough to take part. The node then misses what only a silent voter remembers about its disk.
const quorumWait = 2 * time.Second

// remindAfter is how often the log repeats why a node does not take part.
const remindAfter = time.Minute

// Config configures a Keeper.
type Config struct {
	// Node is this node's ID, and Address its advertised address.
	Node, Address string
	// Cluster is the cluster's name. Epoch is the epoch of the node's data.
	Cluster string
	Epoch   uint64
	// Members maps nodes to addresses. It lists the voters, including this node, with which this
	// node is to form a cluster. A node without members waits until a cluster adds it. Members is
	// ignored once the disk belongs to a cluster.
	Members map[string]string
	// FormAfter is how long this node waits before it forms a new cluster. During this time it
	// listens for nodes that have data of a cluster with this name, and that may know this node or
	// its address.
	FormAfter time.Duration
	// Traces, if not empty, says what shows that the cluster has existed before. No member then forms a new one.
	Traces string
}

// Raft is the part of Raft that a Keeper uses. *raftwire.Raft implements it.
type Raft interface {
	Term() uint64
	LastIndex() uint64
	LastTerm() uint64
	Members() []raftwire.Server
	// Agreed reports whether the configuration behind Members is committed. Committed returns the last one that is.
	Agreed() bool
	Committed() []raftwire.Server
	// Leader returns the node that this node considers the leader, or "".
	Leader() (node, address string)
	Abstain(past raftwire.Past, within time.Duration)
	Bootstrap(servers []raftwire.Server) error
	Load(key string) ([]byte, error)
	Save(key string, data []byte)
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
	// Halt stops the process at once. It must not return.
	Halt func(reason error)
	// SplitBrain is told of old copies of disks, and of rival clusters.
	SplitBrain *splitbrain.Monitor
}

// Keeper keeps the identity of this node's disk and decides on introductions. All methods may be
// called from any goroutine.
type Keeper struct {
	cfg  Config
	deps Deps
	// process is a random number that identifies this process.
	process uint64
	// saving orders the writes of memories. It is taken while mu is held.
	saving sync.Mutex
	// addressRequests has room for one value.
	addressRequests chan struct{}

	mu       sync.Mutex
	record   record
	memories map[string]memory
	// unsaved reports whether memories have changed since they were saved.
	unsaved bool
	// heard maps each node to its latest introduction to this process, and agreed to whether this node accepted it.
	heard  map[string]*lockstepv1.Introduction
	agreed map[string]bool
	// restarted says when this process last learned of a new process of each node.
	restarted map[string]time.Time
	// ahead is nil unless this node knows that its own log is older than a change of the members.
	ahead *ahead
	// expelled is why other members say that this node is no longer a member, or "".
	expelled string
	// ready is set once this node takes part in its cluster.
	ready bool
	// waits is the reason why the node does not take part yet.
	waits string
	// logged holds the rejections logged since the time in since.
	logged map[string]bool
	since  time.Time
	// haltAt is zero unless this process has found that its disk is an old copy.
	haltAt time.Time
	// opened is the start time of this process.
	opened time.Time
}

// Open reads the disk's identity, or creates one. Raft must be running, but must not be connected
// to other nodes yet. It fails with ErrOutdated, or if the stored identity is damaged or missing.
func Open(cfg Config, deps Deps) (*Keeper, error) {
	k := &Keeper{
		cfg: cfg, deps: deps, process: deps.Rand.Uint64() | 1, // never 0, which means no process
		memories: make(map[string]memory), heard: make(map[string]*lockstepv1.Introduction), agreed: make(map[string]bool),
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
	if k.record.Outdated != "" {
		return nil, fmt.Errorf("%w: %s", ErrOutdated, k.record.Outdated)
	}
	if !k.record.Silent {
		k.record.Start++
	}
	k.record.Silent = true
	k.beginMove()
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

// belongs reports whether the disk belongs to a cluster that has been formed. k.mu is held.
func (k *Keeper) belongs() bool { return k.record.Cluster != "" && !k.forming() }

// forming reports whether the disk has a charter but no log entry yet. k.mu is held.
func (k *Keeper) forming() bool {
	return len(k.record.Charter) > 0 && k.deps.Raft.LastIndex() == 0
}

// ClusterID returns the ID of the cluster that the disk belongs to, or "" if it belongs to none
// yet.
func (k *Keeper) ClusterID() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongs() {
		return ""
	}
	return k.record.Cluster
}

// Members returns the members of the cluster, or those with which this node is to form one.
func (k *Keeper) Members() []*lockstepv1.DiskMember {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.members()
}

// Disk returns the disk ID that a node named when it was last accepted, or "" if it never was. A rejection does not change that, because
// the accepted connection may still be in use. The node may have lost the disk since.
func (k *Keeper) Disk(node string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if node == k.cfg.Node {
		return k.record.Disk
	}
	return k.memories[node].Disk
}

// Introduce returns this node's introduction to another node.
func (k *Keeper) Introduce(node string) *lockstepv1.Introduction {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.record.Silent {
		k.record.Silent = false
		save(k.deps.Raft, recordKey, k.record)
	}
	intro := &lockstepv1.Introduction{
		Disk: k.record.Disk, ClusterId: k.record.Cluster, Forming: k.forming(),
		Start: k.record.Start, Process: k.process,
		Term:    k.deps.Raft.Term(),
		Members: k.members(), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
		Memory: k.memories[node].message(), Alone: k.alone(), Epoch: k.epoch(), Unsettled: !k.settled(), Traces: k.cfg.Traces,
	}
	if k.record.Move.Pending {
		intro.MovedFrom, intro.MovedTo = k.record.Move.From, k.cfg.Address
	}
	return intro
}

// Overhear records the introduction of a node that looked for another node and reached this one.
func (k *Keeper) Overhear(node string, intro *lockstepv1.Introduction) {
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
		k.expelled = why.GetDetail()
		return
	}
	k.wait(why)
}

// own returns the part of this node's introduction that describes its log and its members.
func (k *Keeper) own() *lockstepv1.Introduction {
	return &lockstepv1.Introduction{
		Members: listed(k.deps.Raft.Members()), LastTerm: k.deps.Raft.LastTerm(), LastIndex: k.deps.Raft.LastIndex(),
	}
}

// compare returns 1 if a has the newer log, and thus the newer configuration, and -1 if b has.
func compare(a, b *lockstepv1.Introduction) int {
	return cmp.Or(cmp.Compare(a.GetLastTerm(), b.GetLastTerm()), cmp.Compare(a.GetLastIndex(), b.GetLastIndex()))
}

// returned lets a restarted node take part as soon as enough members have answered. Until then it
// returns which members the node waits for. k.mu is held.
func (k *Keeper) returned() *lockstepv1.Problem {
	if k.record.Outdated != "" {
		return problem("%s", k.record.Outdated)
	}
	accepted := k.accepted()
	silent, enough := k.silent(k.roster(), accepted)
	// A member may know of a later change. That must not shorten the wait.
	others, more := k.silent(k.newest(accepted).GetMembers(), accepted)
	silent = append(silent, others...)
	if !enough || !more || len(silent) > 0 && k.deps.Clock.Since(k.opened) < quorumWait {
		slices.Sort(silent)
		return notYet("%s has restarted and waits for the other members to answer: %s",
			k.cfg.Node, strings.Join(slices.Compact(silent), ", "))
	}
	for _, node := range slices.Sorted(maps.Keys(accepted)) {
		k.checkRollback(node, accepted[node].GetMemory())
		if k.record.Outdated != "" {
			return problem("%s", k.record.Outdated)
		}
	}
	k.abstain(accepted)
	k.ready, k.waits = true, ""
	k.deps.Logger.Info("this node takes part", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "start", k.record.Start)
	k.deps.Changed()
	return nil
}

// accepted returns the introductions of the members that this process has accepted.
func (k *Keeper) accepted() map[string]*lockstepv1.Introduction {
	members, accepted := k.roster(), make(map[string]*lockstepv1.Introduction)
	for node, agreed := range k.agreed {
		if agreed && find(members, node) != nil {
			accepted[node] = k.heard[node]
		}
	}
	return accepted
}

// Proceed lets the node continue once it has waited long enough for other nodes. The caller calls
// it several times a second.
func (k *Keeper) Proceed() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rebuilt()
	k.advanceMove()
	switch { // the reason for waiting is already recorded, so the results are ignored
	case k.ready:
	case !k.haltAt.IsZero() && !k.deps.Clock.Now().Before(k.haltAt):
		k.deps.Halt(outdatedError(k.record.Outdated))
	case k.belongs():
		k.returned()
	default:
		k.form()
	}
}

// Ready reports whether this node no longer waits to form its cluster, or to return to it.
func (k *Keeper) Ready() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ready
}

// newest returns the introduction with the newest log among this node and the nodes that it
// accepted.
func (k *Keeper) newest(accepted map[string]*lockstepv1.Introduction) *lockstepv1.Introduction {
	newest := k.own()
	for _, intro := range accepted {
		if compare(intro, newest) > 0 {
			newest = intro
		}
	}
	return newest
}

// silent returns the voters that have not yet told this process what they remember. enough reports
// whether a majority has.
func (k *Keeper) silent(members []*lockstepv1.DiskMember, accepted map[string]*lockstepv1.Introduction) (silent []string, enough bool) {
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

// abstain keeps this node out of elections that its disk may have forgotten, as far as other nodes
// know of them.
func (k *Keeper) abstain(accepted map[string]*lockstepv1.Introduction) {
	var past raftwire.Past
	for _, intro := range accepted {
		if intro.GetTerm() <= k.deps.Raft.Term()+raftwire.MaxTermsAhead {
			past = past.With(intro.GetTerm(), intro.GetLastTerm(), intro.GetLastIndex())
		}
	}
	k.deps.Raft.Abstain(past, quorumWait)
}

// wait records why the node does not take part, and logs the reason if it is new.
func (k *Keeper) wait(why *lockstepv1.Problem) {
	if why == nil {
		return
	}
	k.waits = why.GetDetail()
	if !k.shouldLog(k.waits) {
		return
	}
	if why.GetCode() == pending {
		k.deps.Logger.Info("this node does not take part in a cluster yet", "reason", k.waits)
		return
	}
	k.deps.Logger.Warn("this node cannot take part in a cluster", "reason", k.waits)
}

// rejected logs that this node has rejected another one.
func (k *Keeper) rejected(node string, why *lockstepv1.Problem) {
	switch {
	case !k.shouldLog(why.GetDetail()):
	case why.GetCode() == pending:
		k.deps.Logger.Info("a node has to wait", "peer", node, "reason", why.GetDetail())
	default:
		k.deps.Logger.Warn("rejected a node", "peer", node, "reason", why.GetDetail())
	}
}

// shouldLog reports whether line should be logged now. Other nodes retry every second, so equal lines
// are suppressed for a while.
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

// members returns the members of the configuration, or those with which this node is to form a
// cluster.
func (k *Keeper) members() []*lockstepv1.DiskMember {
	if servers := k.deps.Raft.Members(); len(servers) > 0 {
		return listed(servers)
	}
	var all []*lockstepv1.DiskMember
	for _, m := range sortedMembers(k.cfg.Members) {
		all = append(all, &lockstepv1.DiskMember{Node: m.Node, Address: m.Address, Voter: true})
	}
	return all
}

func listed(servers []raftwire.Server) []*lockstepv1.DiskMember {
	all := make([]*lockstepv1.DiskMember, 0, len(servers))
	for _, s := range servers {
		all = append(all, &lockstepv1.DiskMember{Node: s.Node, Address: s.Address, Disk: s.Disk, Voter: s.Voter})
	}
	return all
}

// bootstrap writes the first configuration of the cluster, from this disk's charter.
func (k *Keeper) bootstrap() *lockstepv1.Problem {
	if err := k.deps.Raft.Bootstrap(k.record.servers()); err != nil && !errors.Is(err, raftwire.ErrHasState) {
		return problem("%s cannot write the first configuration: %v", k.cfg.Node, err)
	}
	k.deps.Logger.Info("a cluster has been formed", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "members", len(k.record.Charter))
	k.ready, k.waits = true, ""
	k.deps.Changed()
	return nil
}
