package plan

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

// Plan is a complete test scenario. Plans are treated as immutable, so call Clone before modifying one.
type Plan struct {
	// Seed drives the random choices made at run time, such as Raft timeouts, client jitter, packet loss
	// and fault victims.
	Seed uint64
	// Settings configures the cluster and the clients.
	Settings Settings
	// ClockSkews lists the processes that start with clock drift or an offset.
	ClockSkews []ClockSkew
	// Namespaces lists the namespaces with non-default rules. The rules are set in this order.
	Namespaces []NamespaceRules
	// Workers lists the workers of all client processes.
	Workers []Worker
	// Faults is the fault schedule. It does not need to be sorted.
	Faults []Fault
}

// ClockSkew is the initial state of one process's clocks.
type ClockSkew struct {
	// Process is the name of a node or client process.
	Process string
	// Rate is the drift of the monotonic, boot and wall clocks.
	Rate fault.ClockRate
	// WallOffset is how far the wall clock is ahead of true time.
	WallOffset time.Duration
}

// Worker is a goroutine in a client process. It has a dedicated session unless SessionOwner is set.
type Worker struct {
	// Client is the process and Name the worker within it, such as "c1" and "w2".
	Client, Name string
	// Iterations is the number of times to run the steps. Zero loops until the safety phase ends.
	Iterations int
	// SessionOwner optionally names another worker in the same process, such as "w1", whose session is used.
	SessionOwner string
	// Steps run one after the other.
	Steps []Step
}

// Fault is an entry in the fault schedule.
type Fault struct {
	// ID identifies the fault in the plan and the history. It does not change when other faults are removed.
	ID int
	// StartAt is the fault's start time, measured from the beginning of the safety phase.
	StartAt time.Duration
	// If Trigger is set, the fault is armed at StartAt and injected TriggerDelay after the event fires.
	// If PriorEvent is also set, it must fire first, after StartAt and under the same leader.
	Trigger, PriorEvent fault.Event
	TriggerDelay        time.Duration
	// Duration is how long the fault lasts. It must be at least the kind's MinDuration.
	Duration time.Duration
	// ClusterIndex is the index of the fault's cluster, modulo the number of clusters.
	ClusterIndex uint8
	// Effect is the fault's kind and parameters.
	Effect *fault.Effect
}

// Node is a node of the plan's cluster.
type Node struct {
	Name string
	Role NodeRole
}

// NodeRole is the initial role of a node.
type NodeRole uint8

const (
	// RoleVoter nodes are part of the initial Raft configuration.
	RoleVoter NodeRole = 1
	// RoleNonvoter nodes are added once there is a leader.
	RoleNonvoter NodeRole = 2
	// RoleSpare nodes do not run until they are added.
	RoleSpare NodeRole = 3
)

// Nodes returns all nodes of the plan, in order.
func (s Settings) Nodes() (all []Node) {
	for i := range s.Clusters {
		all = append(all, s.ClusterNodes(i)...)
	}
	return all
}

var clusterNames = []string{"a", "b", "c"}

// ClusterName returns the name of the federated cluster at the given index.
func ClusterName(index int) string { return clusterNames[index] }

// ClusterNodes returns the nodes in the given cluster, in order.
func (s Settings) ClusterNodes(index int) []Node {
	var nodes []Node
	first := 1 + index*(s.Voters+s.Nonvoters+s.Spares)
	add := func(n int, role NodeRole) {
		for range n {
			nodes = append(nodes, Node{Name: "n" + strconv.Itoa(first+len(nodes)), Role: role})
		}
	}
	add(s.Voters, RoleVoter)
	add(s.Nonvoters, RoleNonvoter)
	add(s.Spares, RoleSpare)
	return nodes
}

// FirstClusterSpec describes the plan's first cluster.
func (p Plan) FirstClusterSpec() fault.ClusterSpec { return p.ClusterSpecAt(0) }

// ClusterSpecAt describes the cluster at the given index.
func (p Plan) ClusterSpecAt(index int) fault.ClusterSpec {
	c := fault.ClusterSpec{Clients: p.Clients(), PrincipalCount: p.Settings.PrincipalCount, ClockRates: map[string]fault.ClockRate{}}
	c.Federated, c.SoleVoterWaits = p.Settings.Federated(), p.SoleVoterWaits()
	for _, n := range p.Settings.ClusterNodes(index) {
		switch n.Role {
		case RoleVoter:
			c.Voters = append(c.Voters, n.Name)
		case RoleNonvoter:
			c.Nonvoters = append(c.Nonvoters, n.Name)
		case RoleSpare:
			c.Spares = append(c.Spares, n.Name)
		}
	}
	for _, clock := range p.ClockSkews {
		c.ClockRates[clock.Process] = clock.Rate
	}
	return c
}

// Clients returns the client processes that have workers, ordered by number.
func (p Plan) Clients() []string {
	var names []string
	for _, w := range p.Workers {
		names = append(names, w.Client)
	}
	slices.SortFunc(names, fault.CompareNames)
	return slices.Compact(names)
}

// IntruderMachines returns the machines on which the plan's faults may start intruders.
func (p Plan) IntruderMachines() []string {
	for _, f := range p.Faults {
		if names := fault.IntruderMachines(f.Effect); len(names) > 0 {
			return names
		}
	}
	return nil
}

// SoleVoterWaits reports whether Settings.SoleVoterWaits applies. It does not in plans with a stolen key, because
// the attacker can make a waiting node stay down until an operator restarts it.
func (p Plan) SoleVoterWaits() bool {
	return p.Settings.SoleVoterWaits && !p.hasFaultKind("stolen-key")
}

func (p Plan) hasFaultKind(name string) bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Effect.KindName() == name })
}

// WipesCluster reports whether a fault recreates one of a federation's clusters with empty disks.
func (p Plan) WipesCluster() bool {
	return p.hasFaultKind("wiped-cluster")
}

// CouldIncludeFaultKind reports whether the generator could have included a fault kind in this plan. Only some plans
// use event-triggered faults.
func (p Plan) CouldIncludeFaultKind(k fault.Kind) bool {
	if p.Settings.Federated() { // federations use few other kinds
		return k.RequiredCaps.Has(fault.CanFederate)
	}
	if p.Settings.MaxGrantGap > 0 { // the limit only holds for the plan's own faults
		return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.KindName() == k.Name })
	}
	hasTriggered := slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return f.Trigger != 0 && f.Trigger != fault.EventGatewayBurst && f.Trigger.IsShortOperation() == k.Trigger.IsShortOperation()
	})
	return k.AppliesTo(p.FirstClusterSpec()) && (k.Trigger == 0 || hasTriggered)
}

// ActionsOfType returns all actions of type A, in plan order.
func ActionsOfType[A Action](p Plan) (all []A) {
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			if a, ok := s.Action.(A); ok {
				all = append(all, a)
			}
		}
	}
	return all
}

// UsesDefaultSessions reports whether any step uses the client's default session.
func (p Plan) UsesDefaultSessions() bool {
	if p.usesRecipes() || len(ActionsOfType[*RunJobOnce](p)) > 0 {
		return true
	}
	usesDefaultSession := func(a *Acquire) bool { return a.API == APIClientAcquire || a.API == APIClientDo }
	return slices.ContainsFunc(ActionsOfType[*Acquire](p), usesDefaultSession) ||
		slices.ContainsFunc(ActionsOfType[*WriteValue](p), func(a *WriteValue) bool { return a.ViaClient })
}

// WorkersOf returns the workers of one client process, in the plan's order.
func (p Plan) WorkersOf(client string) []Worker {
	return slices.DeleteFunc(slices.Clone(p.Workers), func(w Worker) bool { return w.Client != client })
}

// ClockSkewOf returns a process's initial clock settings. Unlisted processes have no drift or offset.
func (p Plan) ClockSkewOf(name string) ClockSkew {
	for _, c := range p.ClockSkews {
		if c.Process == name {
			return c
		}
	}
	return ClockSkew{Process: name}
}

// MaxDrift returns the largest absolute clock drift in the plan, including drift injected by faults.
func (p Plan) MaxDrift() fault.ClockRate {
	var worst fault.ClockRate
	observe := func(r fault.ClockRate) { worst = max(worst, r, -r) }
	for _, c := range p.ClockSkews {
		observe(c.Rate)
	}
	for _, f := range p.Faults {
		observe(fault.ClockRateOf(f.Effect))
	}
	return worst
}

// FullName returns the worker's name across processes, such as "c1/w2".
func (w Worker) FullName() string { return w.Client + "/" + w.Name }

// KindName returns the fault's kind, prefixed with its trigger event if it has one.
func (f Fault) KindName() string { return f.Trigger.TriggeredKindName(f.Effect.KindName()) }

func (c *ClockSkew) fields() []planfield.Field {
	const maxOffset = 10 * 365 * 24 * time.Hour
	return []planfield.Field{
		fault.ClockRateField(&c.Rate, 0),
		planfield.Duration("wall", &c.WallOffset, -maxOffset, maxOffset, 0),
	}
}

func (w *Worker) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Int("rounds", &w.Iterations, 0, 1<<20, 1),
		planfield.WordSpec{Ptr: &w.SessionOwner, Validate: checkWorkerName, SampleWords: []string{"w1", "w2"}}.ToField("shares"),
	}
}

func (f *Fault) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Duration("at", &f.StartAt, 0, 24*time.Hour, 0),
		planfield.Duration("for", &f.Duration, f.minDuration(), 24*time.Hour, f.minDuration()),
		fault.EventField("since", &f.PriorEvent),
		fault.EventField("on", &f.Trigger),
		planfield.Duration("delay", &f.TriggerDelay, 0, time.Hour, 0),
		planfield.Enum("in", &f.ClusterIndex, clusterNames, 0),
	}
}

func (f *Fault) minDuration() time.Duration {
	if f.Effect == nil {
		return 0
	}
	return fault.KindOf(f.Effect).MinDuration
}

func checkWorkerName(s string) error {
	if !fault.IsNumberedName(s, 'w') {
		return fmt.Errorf("invalid worker name %q: expected a name such as w1", s)
	}
	return nil
}

// Validate returns all problems with the plan, each wrapping ErrInvalid. A fault that targets a
// nonexistent process is valid and has no effect.
func (p Plan) Validate() error {
	var errs []error
	for _, line := range p.lines() {
		if err := line.check(); err != nil {
			errs = append(errs, fmt.Errorf("%w: %s: %w", ErrInvalid, line.format(), err))
		}
	}
	seen := map[string]bool{}
	checkUnique := func(name string) {
		if seen[name] {
			errs = append(errs, fmt.Errorf("%w: %s appears twice", ErrInvalid, name))
		}
		seen[name] = true
	}
	for _, w := range p.Workers {
		checkUnique("worker " + w.FullName())
	}
	for _, line := range p.lines() {
		if line.section == sectionClocks || line.section == sectionNamespaces || line.section == sectionFaults {
			checkUnique(line.prefix)
		}
	}
	return errors.Join(errs...)
}
