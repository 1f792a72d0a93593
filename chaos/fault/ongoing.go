package fault

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Ongoing tracks the active faults and applies their combined effect to the target, which allows
// faults to overlap. It is safe for concurrent use.
type Ongoing struct {
	target  Target
	can     Capabilities
	cluster Cluster
	// later schedules a delayed fault action.
	later      func(d time.Duration, do func())
	background *background

	mu     sync.Mutex
	cuts   holds[directedLink, struct{}]
	links  *property[directedLink, LinkQuality]
	pauses holds[string, Pausing]
	disks  *property[string, DiskQuality]
	rates  *property[string, Rate]
	// preempted holds the nodes whose threads get descheduled.
	preempted *property[string, Preemption]
	// downs holds the processes that must not run.
	downs holds[string, struct{}]
	// Nodes that have lost their data (lost) or been replaced (retired) are never restarted. unborn
	// holds the spares that have not been added, and promised the spares reserved by a fault. removed
	// holds nodes that were removed at some point, even if they have since rejoined.
	lost, retired, unborn, promised, removed map[string]bool
	// contents holds the nodes whose disks are swapped out. wiped holds the nodes whose original disks
	// are permanently lost and can be replaced.
	contents holds[string, Contents]
	wiped    map[string]bool
	// copies holds the nodes whose disks have been copied since the last restore.
	copies map[string]bool
	// intruders holds the machines in use by intruders. fragiles maps machine names to the cleanup
	// functions registered with endBeforeNextFault.
	intruders holds[string, struct{}]
	fragiles  map[string]func()
	// reshaped is true if the membership may have changed in this run.
	reshaped bool
	// governed is true if a fault has set an access control list in this run.
	governed bool
	// broken is the first unexpected target error.
	broken error
}

// directedLink is one direction of a link.
type directedLink struct{ from, to string }

func compareWays(a, b directedLink) int {
	return cmp.Or(CompareNames(a.from, b.from), CompareNames(a.to, b.to))
}

// NewOngoing returns an Ongoing with no active faults. The later function schedules delayed actions.
// It must run do after d, on the goroutine that calls Begin.
func NewOngoing(cluster Cluster, target Target, later func(d time.Duration, do func())) *Ongoing {
	o := &Ongoing{
		target: target, can: target.Capabilities(), cluster: cluster, later: later, background: newBackground(),
		cuts: holds[directedLink, struct{}]{}, pauses: holds[string, Pausing]{}, downs: holds[string, struct{}]{},
		contents: holds[string, Contents]{}, intruders: holds[string, struct{}]{},
		links:     newProperty(func(w directedLink, all []LinkQuality) error { return target.SetLink(w.from, w.to, worstLink(all)) }),
		disks:     newProperty(func(node string, all []DiskQuality) error { return target.SetDisk(node, worstDisk(all)) }),
		rates:     newProperty(func(name string, all []Rate) error { return target.SetRate(name, latest(all, cluster.Rates[name])) }),
		preempted: newProperty(func(node string, all []Preemption) error { return target.Preempt(node, latest(all, Preemption{})) }),
		lost:      map[string]bool{}, retired: map[string]bool{}, unborn: map[string]bool{}, promised: map[string]bool{},
		removed: map[string]bool{}, wiped: map[string]bool{}, copies: map[string]bool{}, fragiles: map[string]func(){},
	}
	for _, spare := range cluster.Spares {
		o.unborn[spare] = true
	}
	return o
}

// Begin injects a fault with the given duration. It returns false if no process is eligible. If
// subject is set, the "leader" and "any" selectors resolve to that node.
func (o *Ongoing) Begin(id int, lasts time.Duration, effect *Effect, subject string, chance *rand.Rand) (*Injection, bool) {
	in := &Injection{
		id: id, lasts: lasts, effect: effect, ongoing: o, target: o.target, subject: subject, chance: chance, known: map[any]bool{},
	}
	if err := effect.kind.begin(in, effect.values); errors.Is(err, errNoVictim) {
		in.Heal() // revert any partial changes
		return nil, false
	}
	in.subject = ""
	return in, true
}

// StopBackground cancels all background actions and waits for them to return.
func (o *Ongoing) StopBackground() { o.background.stop() }

// Err returns the first unexpected target error, which indicates a broken run.
func (o *Ongoing) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.broken
}

// note records the first unexpected error.
func (o *Ongoing) note(err error) {
	if err != nil && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrUnknownName) && o.broken == nil {
		o.broken = err
	}
}

// worstLink merges link impairments by taking the most severe value of each field.
func worstLink(all []LinkQuality) LinkQuality {
	var worst LinkQuality
	for _, q := range all {
		worst.Latency = max(worst.Latency, q.Latency)
		worst.Jitter = max(worst.Jitter, q.Jitter)
		worst.BulkLag = max(worst.BulkLag, q.BulkLag)
		worst.Loss = max(worst.Loss, q.Loss)
		worst.LossStall = max(worst.LossStall, q.LossStall)
		worst.Reset = max(worst.Reset, q.Reset)
		worst.Stall = max(worst.Stall, q.Stall)
		worst.StallFor = max(worst.StallFor, q.StallFor)
		worst.Duplicate = max(worst.Duplicate, q.Duplicate)
		worst.Reorder = max(worst.Reorder, q.Reorder)
		worst.NoUDP, worst.NoTCP = worst.NoUDP || q.NoUDP, worst.NoTCP || q.NoTCP
		worst.ForgetAfter = lowerLimit(worst.ForgetAfter, q.ForgetAfter)
		worst.Bandwidth = lowerLimit(worst.Bandwidth, q.Bandwidth)
		worst.MaxPacket = lowerLimit(worst.MaxPacket, q.MaxPacket)
	}
	return worst
}

// lowerLimit returns the lower of two limits, where 0 means unlimited.
func lowerLimit[T int | time.Duration](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// startLocked starts a stopped process if it is eligible to run.
func (o *Ongoing) startLocked(name string) {
	switch {
	case o.runs(name) || o.through(name):
	case o.lost[name] || o.retired[name] || o.unborn[name]:
	case IsClient(name):
		o.note(o.target.StartClient(name))
	default:
		o.note(o.target.Start(name))
	}
}

// Restart restarts a process that exited on its own.
func (o *Ongoing) Restart(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.startLocked(name)
}

func (o *Ongoing) resumeLocked(name string) {
	if IsClient(name) && o.can.Has(CanTell) {
		o.note(o.target.Tell(name, Order{Kind: OrderLook}))
	}
	o.note(o.target.Resume(name))
}

// worstDisk merges disk impairments by taking the most severe value of each field.
func worstDisk(all []DiskQuality) DiskQuality {
	var worst DiskQuality
	for _, q := range all {
		worst.SyncDelay = max(worst.SyncDelay, q.SyncDelay)
		worst.Stall = worst.Stall || q.Stall
		worst.FailSyncs = worst.FailSyncs || q.FailSyncs
		worst.Full = worst.Full || q.Full
	}
	return worst
}

// canSpare reports whether a majority of voters would still have intact data without node. If losing is true,
// the node is assumed to lose its disk but remain a voter. Otherwise, it is assumed to be removed or demoted.
func (o *Ongoing) canSpare(node string, losing bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	voters, sound := 0, 0
	for _, n := range o.target.Nodes() {
		if !n.Voter || !losing && n.Name == node {
			continue
		}
		voters++
		if o.soundLocked(n.Name) && n.Name != node {
			sound++
		}
	}
	if losing && o.reshaped {
		sound-- // a pending membership change may remove another voter
	}
	return sound > voters/2 && sound > 0
}

// markDataLost records that a node's data is lost.
func (o *Ongoing) markDataLost(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.disturb(node)
	o.lost[node] = true
	o.note(o.target.Rot(node))
}

// Busy reports whether any fault keeps a process down or paused.
func (o *Ongoing) Busy(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.downs.held(name) || o.pauses.held(name)
}

// Gone reports whether a node's data is lost, or another node has replaced it.
func (o *Ongoing) Gone(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lost[name] || o.retired[name] || o.wiped[name]
}

// spare reserves and returns an unused spare node, or "" if none is left.
func (o *Ongoing) spare() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, spare := range o.cluster.Spares {
		if o.unborn[spare] && !o.promised[spare] {
			o.promised[spare] = true
			return spare
		}
	}
	return ""
}

// leave records that a node is about to be removed or demoted. After that, the cluster may be unable
// to distinguish the node from a clone.
func (o *Ongoing) leave(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.disturb(node)
	o.removed[node] = true
}

// hasJoined reports whether the cluster has recorded the node's current process. Until it has, a copy
// of the node's disk is a valid substitute for the original.
func (o *Ongoing) hasJoined(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.removed[node] && slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool { return n.Name == node && n.HasJoined })
}

// markStarted records that a spare has been started and may now be a member.
func (o *Ongoing) markStarted(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unborn[node] = false
}

// Unused reports whether a node is a spare that has not been added.
func (o *Ongoing) Unused(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unborn[node]
}

// MembershipChanged reports whether the membership may have changed in this run.
func (o *Ongoing) MembershipChanged() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reshaped
}

// reshape records that the membership may change from now on.
func (o *Ongoing) reshape() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reshaped = true
}

// retire kills a replaced node and prevents it from restarting.
func (o *Ongoing) retire(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.disturb(node)
	o.retired[node] = true
	delete(o.pauses, node)
	o.note(o.target.Crash(node, UnsyncedKept))
}

// runs reports whether a process is alive.
func (o *Ongoing) runs(name string) bool {
	if IsClient(name) {
		return slices.ContainsFunc(o.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Running })
	}
	return slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool { return n.Name == name && n.Running })
}

// through reports whether a client process has finished its steps.
func (o *Ongoing) through(name string) bool {
	return IsClient(name) && slices.ContainsFunc(o.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Done })
}
