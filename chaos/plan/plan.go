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
	// Clocks lists the processes that start with clock drift or an offset.
	Clocks []Clock
	// Namespaces lists the namespaces with non-default rules. The rules are set in this order.
	Namespaces []Namespace
	// Workers lists the workers of all client processes.
	Workers []Worker
	// Faults is the fault schedule. It does not need to be sorted.
	Faults []Fault
}

// Clock is the initial state of one process's clocks.
type Clock struct {
	// Name is the node or client process name.
	Name string
	// Rate is the drift of the monotonic, boot and wall clocks.
	Rate fault.Rate
	// Wall is how far the wall clock is ahead of true time.
	Wall time.Duration
}

// Worker is a goroutine in a client process. It has a dedicated session unless Shares is set.
type Worker struct {
	// Client is the process and Name the worker within it, such as "c1" and "w2".
	Client, Name string
	// Rounds is the number of times to run the steps. Zero loops until the safety phase ends.
	Rounds int
	// Shares optionally names another worker in the same process, such as "w1", whose session is used.
	Shares string
	// Steps run one after the other.
	Steps []Step
}

// Fault is an entry in the fault schedule.
type Fault struct {
	// ID identifies the fault in the plan and the history. It does not change when other faults are removed.
	ID int
	// At is the fault's start time, measured from the beginning of the safety phase.
	At time.Duration
	// If On is set, the fault is armed at time At and injected Delay after the event fires. If Since is
	// also set, that event must fire first, after At and under the same leader.
	On, Since fault.Event
	Delay     time.Duration
	// For is how long the fault lasts. It must be at least the kind's MinDuration.
	For time.Duration
	// In is the index of the fault's cluster, modulo the number of clusters.
	In uint8
	// What is the fault's effect.
	What *fault.Effect
}

// Node is a node of the plan's cluster.
type Node struct {
	Name string
	Role NodeRole
}

// NodeRole is the initial role of a node.
type NodeRole uint8

const (
	// Voter nodes are part of the initial Raft configuration.
	Voter NodeRole = 1
	// Nonvoter nodes are added once there is a leader.
	Nonvoter NodeRole = 2
	// Spare nodes do not run until they are added.
	Spare NodeRole = 3
)

// Nodes returns all nodes of the plan, in order.
func (s Settings) Nodes() (all []Node) {
	for i := range s.Clusters {
		all = append(all, s.NodesOf(i)...)
	}
	return all
}

var clusterNames = []string{"a", "b", "c"}

// ClusterName returns the name of the federated cluster at the given index.
func ClusterName(index int) string { return clusterNames[index] }

// NodesOf returns the nodes in the given cluster, in order.
func (s Settings) NodesOf(index int) []Node {
	var nodes []Node
	first := 1 + index*(s.Voters+s.Nonvoters+s.Spares)
	add := func(n int, role NodeRole) {
		for range n {
			nodes = append(nodes, Node{Name: "n" + strconv.Itoa(first+len(nodes)), Role: role})
		}
	}
	add(s.Voters, Voter)
	add(s.Nonvoters, Nonvoter)
	add(s.Spares, Spare)
	return nodes
}

// Cluster describes the plan's first cluster.
func (p Plan) Cluster() fault.Cluster { return p.ClusterAt(0) }

// ClusterAt describes the cluster at the given index.
func (p Plan) ClusterAt(index int) fault.Cluster {
	c := fault.Cluster{Clients: p.Clients(), Principals: p.Settings.Principals, Rates: map[string]fault.Rate{}}
	c.Federated = p.Settings.Federated()
	for _, n := range p.Settings.NodesOf(index) {
		switch n.Role {
		case Voter:
			c.Voters = append(c.Voters, n.Name)
		case Nonvoter:
			c.Nonvoters = append(c.Nonvoters, n.Name)
		case Spare:
			c.Spares = append(c.Spares, n.Name)
		}
	}
	for _, of := range p.Clocks {
		c.Rates[of.Name] = of.Rate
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

// Intruders returns the machines on which the plan's faults may start intruders.
func (p Plan) Intruders() []string {
	for _, f := range p.Faults {
		if names := fault.Intruders(f.What); len(names) > 0 {
			return names
		}
	}
	return nil
}

// Admits reports whether the generator could have included a fault kind in this plan. Only some plans
// use event-triggered faults.
func (p Plan) Admits(k fault.Kind) bool {
	if p.Settings.Federated() { // federations use few other kinds
		return k.Needs.Has(fault.CanFederate)
	}
	if p.Settings.GrantWithin > 0 { // the limit only holds for the plan's own faults
		return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind() == k.Name })
	}
	hasPairs := slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return f.On != 0 && f.On != fault.EventRush && f.On.IsStep() == k.On.IsStep()
	})
	return k.Possible(p.Cluster()) && (k.On == 0 || hasPairs)
}

// Actions returns all actions of type A, in plan order.
func Actions[A Action](p Plan) (all []A) {
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			if a, is := s.Do.(A); is {
				all = append(all, a)
			}
		}
	}
	return all
}

// UsesDefaultSessions reports whether any step uses the client's default session.
func (p Plan) UsesDefaultSessions() bool {
	if p.usesRecipes() || len(Actions[*Once](p)) > 0 {
		return true
	}
	return slices.ContainsFunc(Actions[*Acquire](p), func(a *Acquire) bool { return a.Through == Client }) ||
		slices.ContainsFunc(Actions[*Write](p), func(a *Write) bool { return a.Routed })
}

// WorkersOf returns the workers of one client process, in the plan's order.
func (p Plan) WorkersOf(client string) []Worker {
	return slices.DeleteFunc(slices.Clone(p.Workers), func(w Worker) bool { return w.Client != client })
}

// Clock returns a process's initial clock settings. Unlisted processes have no drift or offset.
func (p Plan) Clock(name string) Clock {
	for _, c := range p.Clocks {
		if c.Name == name {
			return c
		}
	}
	return Clock{Name: name}
}

// Drift returns the largest absolute clock drift in the plan, including drift injected by faults.
func (p Plan) Drift() fault.Rate {
	var worst fault.Rate
	note := func(r fault.Rate) { worst = max(worst, r, -r) }
	for _, c := range p.Clocks {
		note(c.Rate)
	}
	for _, f := range p.Faults {
		note(fault.RateOf(f.What))
	}
	return worst
}

// FullName returns the worker's name across processes, such as "c1/w2".
func (w Worker) FullName() string { return w.Client + "/" + w.Name }

// Kind returns the fault's kind, prefixed with its trigger event if it has one.
func (f Fault) Kind() string { return f.On.Begins(f.What.Kind()) }

func (c *Clock) fields() []planfield.Field {
	const most = 10 * 365 * 24 * time.Hour
	return []planfield.Field{
		fault.RateField(&c.Rate, 0),
		planfield.Duration("wall", &c.Wall, -most, most, 0),
	}
}

func (w *Worker) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Count("rounds", &w.Rounds, 0, 1<<20, 1),
		planfield.Word{At: &w.Shares, Valid: checkWorkerName, Samples: []string{"w1", "w2"}}.Named("shares"),
	}
}

func (f *Fault) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Duration("at", &f.At, 0, 24*time.Hour, 0),
		planfield.Duration("for", &f.For, f.least(), 24*time.Hour, f.least()),
		fault.EventField("since", &f.Since),
		fault.EventField("on", &f.On),
		planfield.Duration("delay", &f.Delay, 0, time.Hour, 0),
		planfield.OneOf("in", &f.In, clusterNames, 0),
	}
}

// least returns the minimum duration of the fault's kind.
func (f *Fault) least() time.Duration {
	if f.What == nil {
		return 0
	}
	return fault.KindOf(f.What).MinDuration
}

func checkWorkerName(s string) error {
	if !fault.Numbered(s, 'w') {
		return fmt.Errorf("invalid worker name %q: expected a name such as w1", s)
	}
	return nil
}

// Validate returns all problems with the plan, each wrapping ErrInvalid. A fault that targets a
// nonexistent process is valid and has no effect.
func (p Plan) Validate() error {
	var problems []error
	for _, d := range p.decisions() {
		if err := d.check(); err != nil {
			problems = append(problems, fmt.Errorf("%w: %s: %w", ErrInvalid, d.line(), err))
		}
	}
	seen := map[string]bool{}
	rejectTwice := func(name string) {
		if seen[name] {
			problems = append(problems, fmt.Errorf("%w: %s appears twice", ErrInvalid, name))
		}
		seen[name] = true
	}
	for _, w := range p.Workers {
		rejectTwice("worker " + w.FullName())
	}
	for _, d := range p.decisions() {
		if d.of == inClocks || d.of == inNamespaces || d.of == inFaults {
			rejectTwice(d.head)
		}
	}
	return errors.Join(problems...)
}
