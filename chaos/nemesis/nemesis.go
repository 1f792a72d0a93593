package nemesis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/linearizability/history"
)

// Nemesis injects the faults of one plan into a target. Run calls Orchestrate, Heal and Keep, in this order.
type Nemesis struct {
	plan plan.Plan
	// cluster is clusters[0]. All clusters share its clock and client processes.
	cluster
	clusters []cluster
	record   history.Recorder

	timeline timeline
	events   events
	// begun is the time on the target's reference clock when fault injection started.
	begun   time.Duration
	active  []active
	tally   map[string]*Tally
	victims Victims
	// dead holds the processes that were dead at the last check.
	dead map[string]bool
}

// cluster is a target with its active faults.
type cluster struct {
	target  fault.Target
	ongoing *fault.Ongoing
}

// active is an injected fault that has not healed yet.
type active struct {
	plan.Fault
	injection *fault.Injection
}

// Tally counts the faults of one kind.
type Tally struct {
	Kind string
	// Planned counts the scheduled faults, and Fired counts the injected ones. Missed counts the faults that had
	// no eligible process or were never triggered, and Unable counts those that the target does not support.
	Planned, Fired, Missed, Unable int
}

// New returns a Nemesis that injects the plan's faults into target and records them in the history.
// For a federation, pass the remaining clusters as others.
func New(p plan.Plan, target fault.Target, record history.Recorder, others ...fault.Target) *Nemesis {
	n := &Nemesis{
		plan: p, record: record, events: events{latest: map[string]activity{}}, victims: Victims{},
		tally: map[string]*Tally{}, dead: map[string]bool{},
	}
	later := func(d time.Duration, do func()) { n.timeline.put(n.now()+d, do) }
	for i, t := range append([]fault.Target{target}, others...) {
		n.clusters = append(n.clusters, cluster{t, fault.NewOngoing(p.ClusterAt(i), t, later)})
	}
	n.cluster = n.clusters[0]
	return n
}

// Orchestrate runs the safety phase, during which faults are injected. It returns nil after the plan's
// Duration, or an error if ctx is canceled or the target fails unexpectedly.
func (n *Nemesis) Orchestrate(ctx context.Context) error {
	n.begun = n.target.Now()
	end := n.plan.Settings.Duration
	for _, f := range n.plan.Faults {
		if f.At < end {
			n.timeline.put(f.At, func() { n.arm(f) })
		}
	}
	n.timeline.put(n.plan.Settings.RestartAfter, n.look)
	for {
		at := n.timeline.next() // never empty, because look reschedules itself
		due, err := n.events.wait(ctx, n.target, n.begun+min(at, end))
		switch {
		case err != nil:
			return err
		case len(due) > 0:
			for _, f := range due {
				n.timeline.put(n.now()+f.Delay, func() { n.begin(f.Fault, f.subject) })
			}
		case at >= end:
			return nil
		default:
			n.timeline.take()()
		}
		if err := n.broken(); err != nil {
			return err
		}
	}
}

func (n *Nemesis) broken() error {
	for _, c := range n.clusters {
		if err := c.ongoing.Err(); err != nil {
			return fmt.Errorf("nemesis: the target failed: %w", err)
		}
	}
	return nil
}

// arm injects a fault that is due, or registers it to wait for its event.
func (n *Nemesis) arm(f plan.Fault) {
	t, can := n.tallyOf(f.Kind()), n.target.Capabilities()
	t.Planned++
	if !can.Has(fault.KindOf(f.What).Needs) || f.On != 0 && !can.Has(fault.CanReport) {
		t.Unable++
		return
	}
	t.Missed++ // begin decrements this if the fault is injected
	if f.On != 0 {
		n.events.await(f)
		return
	}
	n.begin(f, "")
}

// begin injects a fault if any process is eligible. subject is the process that triggered it, if any.
func (n *Nemesis) begin(f plan.Fault, subject string) {
	c := n.clusters[int(f.In)%len(n.clusters)]
	before := n.describe(c.target, f.On, subject)
	in, begun := c.ongoing.Begin(f.ID, f.For, f.What, subject, random.New(n.plan.Seed, random.ForAims, uint64(f.ID)))
	if !begun {
		return
	}
	t := n.tallyOf(f.Kind())
	t.Missed--
	t.Fired++
	for _, name := range in.Affected() {
		if victim, known := before[name]; known {
			n.victims.Add(f.What.Kind(), victim, 1)
		}
	}
	a := active{f, in}
	n.active = append(n.active, a)
	n.recordEdge(a, history.FaultBegins)
	n.timeline.put(n.now()+f.For, func() {
		n.active = slices.DeleteFunc(n.active, func(one active) bool { return one.injection == in })
		in.Heal()
		n.recordEdge(a, history.FaultHeals)
	})
}

func (n *Nemesis) tallyOf(kind string) *Tally {
	if n.tally[kind] == nil {
		n.tally[kind] = &Tally{Kind: kind}
	}
	return n.tally[kind]
}

func (n *Nemesis) recordEdge(a active, edge history.FaultEdge) {
	parameters := a.injection.Parameters()
	if len(n.clusters) > 1 {
		parameters = "in=" + plan.ClusterName(int(a.In)%len(n.clusters)) + " " + parameters
	}
	n.record.Record(history.Fault{
		ID: uint64(a.ID), Name: a.Kind(), Edge: edge, Parameters: parameters, Targets: a.injection.Affected(),
	})
}

// now returns the time since the safety phase began.
func (n *Nemesis) now() time.Duration { return n.target.Now() - n.begun }

// look acts as a process supervisor. It restarts processes that have been dead for RestartAfter,
// unless a fault is keeping them down.
func (n *Nemesis) look() {
	n.revive(func(string) bool { return true })
	n.timeline.put(n.now()+n.plan.Settings.RestartAfter, n.look)
}

func (n *Nemesis) revive(which func(name string) bool) {
	dead := map[string]bool{}
	see := func(of cluster, name string, lives bool) {
		switch {
		case lives || !which(name) || slices.ContainsFunc(n.clusters, func(c cluster) bool { return c.ongoing.Busy(name) }):
		case n.dead[name]:
			of.ongoing.Restart(name)
		default:
			dead[name] = true
		}
	}
	for _, c := range n.clusters {
		for _, s := range c.target.Nodes() {
			see(c, s.Name, s.Running)
		}
	}
	for _, s := range n.target.Clients() {
		see(n.cluster, s.Name, s.Running || s.Done)
	}
	n.dead = dead
}

// Heal stops injecting faults and heals the core: a quorum of voters and some clients, chosen from the plan's
// seed. Core processes are restarted if necessary, and their disks, clock rates and mutual links are restored.
// Other processes stay faulty, except that slow client links are also restored (see fault.Ongoing.Heal).
func (n *Nemesis) Heal(ctx context.Context) (Core, error) {
	n.stop()
	core, err := n.core()
	if err != nil {
		return Core{}, err
	}
	for _, c := range n.clusters {
		c.ongoing.Heal(c.nodesAmong(core.Nodes), core.Clients)
	}
	for _, a := range n.active {
		if !a.injection.Holds() {
			n.recordEdge(a, history.FaultHeals)
		}
	}
	n.dead = map[string]bool{}
	if err := ctx.Err(); err != nil {
		return core, context.Cause(ctx)
	}
	return core, n.broken()
}

// stop cancels all pending and running fault actions.
func (n *Nemesis) stop() {
	for _, c := range n.clusters {
		c.ongoing.StopBackground()
	}
	n.timeline = timeline{}
}

// Keep restarts any core process that exits, until ctx is done.
func (n *Nemesis) Keep(ctx context.Context, core Core) error {
	for {
		if err := n.target.Wait(ctx, n.target.Now()+n.plan.Settings.RestartAfter); err != nil {
			return n.broken()
		}
		n.revive(core.has)
		if err := n.broken(); err != nil {
			return err
		}
	}
}

// Tallies returns the counters for each fault kind in the plan, sorted by name.
func (n *Nemesis) Tallies() []Tally {
	var all []Tally
	for _, kind := range slices.Sorted(maps.Keys(n.tally)) {
		all = append(all, *n.tally[kind])
	}
	return all
}
