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

// Nemesis injects the faults of one plan into a target. Run calls InjectFaults, Heal and
// SuperviseHealedSet, in this order.
type Nemesis struct {
	plan plan.Plan
	// targetCluster is clusters[0]. All clusters share its clock and client processes.
	targetCluster
	clusters []targetCluster
	recorder history.Recorder

	scheduledActions actionQueue
	triggers         triggerTracker
	// startTime is the time on the target's reference clock when fault injection started.
	startTime         time.Duration
	activeFaults      []activeFault
	talliesByKind     map[string]*FaultTally
	victimCounts      VictimCounts
	wasDownAtLastPoll map[string]bool
}

// targetCluster is a target with its active faults.
type targetCluster struct {
	target   fault.Target
	injector *fault.Injector
}

type activeFault struct {
	plan.Fault
	injection *fault.Injection
}

// FaultTally counts the faults of one kind.
type FaultTally struct {
	Kind string
	// PlannedCount counts the scheduled faults, and InjectedCount the injected ones. SkippedCount
	// counts those that had no eligible process or were never triggered, and UnsupportedCount those
	// that the target does not support.
	PlannedCount, InjectedCount, SkippedCount, UnsupportedCount int
}

// New returns a Nemesis that injects the plan's faults into target and records them in the history.
// For a federation, pass the remaining clusters as others.
func New(p plan.Plan, target fault.Target, rec history.Recorder, others ...fault.Target) *Nemesis {
	n := &Nemesis{
		plan: p, recorder: rec, triggers: triggerTracker{lastEventByProcess: map[string]recentEvent{}}, victimCounts: VictimCounts{},
		talliesByKind: map[string]*FaultTally{}, wasDownAtLastPoll: map[string]bool{},
	}
	schedule := func(d time.Duration, do func()) { n.scheduledActions.push(n.elapsed()+d, do) }
	for i, t := range append([]fault.Target{target}, others...) {
		n.clusters = append(n.clusters, targetCluster{t, fault.NewInjector(p.ClusterSpecAt(i), t, schedule)})
	}
	n.targetCluster = n.clusters[0]
	return n
}

// InjectFaults runs the safety phase, during which faults are injected. It returns nil after the plan's
// Duration, or an error if ctx is canceled or the target fails unexpectedly.
func (n *Nemesis) InjectFaults(ctx context.Context) error {
	n.startTime = n.target.Now()
	end := n.plan.Settings.Duration
	for _, f := range n.plan.Faults {
		if f.StartAt < end {
			n.scheduledActions.push(f.StartAt, func() { n.armFault(f) })
		}
	}
	n.scheduledActions.push(n.plan.Settings.RestartDelay, n.superviseProcesses)
	for {
		nextAt := n.scheduledActions.nextDueAt() // never empty, because supervise reschedules itself
		triggered, err := n.triggers.waitForTriggers(ctx, n.target, n.startTime+min(nextAt, end))
		switch {
		case err != nil:
			return err
		case len(triggered) > 0:
			for _, f := range triggered {
				n.scheduledActions.push(n.elapsed()+f.TriggerDelay, func() { n.injectFault(f.Fault, f.eventSource) })
			}
		case nextAt >= end:
			return nil
		default:
			n.scheduledActions.pop()()
		}
		if err := n.targetErr(); err != nil {
			return err
		}
	}
}

func (n *Nemesis) targetErr() error {
	for _, c := range n.clusters {
		if err := c.injector.Err(); err != nil {
			return fmt.Errorf("nemesis: the target failed: %w", err)
		}
	}
	return nil
}

// armFault injects a fault that is due, or registers it to wait for its event.
func (n *Nemesis) armFault(f plan.Fault) {
	tally, capabilities := n.tallyOf(f.KindName()), n.target.Capabilities()
	tally.PlannedCount++
	if !capabilities.Has(fault.KindOf(f.Effect).RequiredCaps) || f.Trigger != 0 && !capabilities.Has(fault.CanReportEvents) {
		tally.UnsupportedCount++
		return
	}
	tally.SkippedCount++ // injectFault decrements this if the fault is injected
	if f.Trigger != 0 {
		n.triggers.addArmedFault(f)
		return
	}
	n.injectFault(f, "")
}

// victimPollInterval is the time between attempts to inject a fault with fault.Kind.WaitsForVictim.
const victimPollInterval = 250 * time.Millisecond

// injectFault injects a fault if any process is eligible. source is the process that triggered it, if
// any.
func (n *Nemesis) injectFault(f plan.Fault, source string) {
	c := n.clusters[int(f.ClusterIndex)%len(n.clusters)]
	statesBefore := n.describeProcesses(c.target, f.Trigger, source)
	in, injected := c.injector.Inject(f.ID, f.Duration, f.Effect, source, random.New(n.plan.Seed, random.StreamVictims, uint64(f.ID)))
	tally := n.tallyOf(f.KindName())
	if !injected {
		if fault.KindOf(f.Effect).WaitsForVictim && f.Trigger == 0 {
			n.scheduledActions.push(n.elapsed()+victimPollInterval, func() {
				if tally.InjectedCount == 0 {
					n.injectFault(f, source)
				}
			})
		}
		return
	}
	tally.SkippedCount--
	tally.InjectedCount++
	for _, name := range in.AffectedProcesses() {
		if state, ok := statesBefore[name]; ok {
			n.victimCounts.Add(f.Effect.KindName(), state, 1)
		}
	}
	a := activeFault{f, in}
	n.activeFaults = append(n.activeFaults, a)
	n.recordFaultTransition(a, history.FaultBegins)
	n.scheduledActions.push(n.elapsed()+f.Duration, func() {
		n.activeFaults = slices.DeleteFunc(n.activeFaults, func(other activeFault) bool { return other.injection == in })
		in.Heal()
		n.recordFaultTransition(a, history.FaultHeals)
	})
}

func (n *Nemesis) tallyOf(kind string) *FaultTally {
	if n.talliesByKind[kind] == nil {
		n.talliesByKind[kind] = &FaultTally{Kind: kind}
	}
	return n.talliesByKind[kind]
}

func (n *Nemesis) recordFaultTransition(a activeFault, edge history.FaultEdge) {
	parameters := a.injection.FormatParams()
	if len(n.clusters) > 1 {
		parameters = "in=" + plan.ClusterName(int(a.ClusterIndex)%len(n.clusters)) + " " + parameters
	}
	n.recorder.Record(history.Fault{
		ID: uint64(a.ID), Name: a.KindName(), Edge: edge, Parameters: parameters, Targets: a.injection.AffectedProcesses(),
	})
}

// elapsed returns the time since the safety phase began.
func (n *Nemesis) elapsed() time.Duration { return n.target.Now() - n.startTime }

// superviseProcesses restarts processes that have been dead for RestartDelay, unless a fault is keeping them
// down.
func (n *Nemesis) superviseProcesses() {
	n.restartDeadProcesses(func(string) bool { return true })
	n.scheduledActions.push(n.elapsed()+n.plan.Settings.RestartDelay, n.superviseProcesses)
}

func (n *Nemesis) restartDeadProcesses(include func(name string) bool) {
	dead := map[string]bool{}
	check := func(owner targetCluster, name string, alive bool) {
		switch {
		case alive || !include(name) || slices.ContainsFunc(n.clusters, func(c targetCluster) bool { return c.injector.IsDownOrPaused(name) }):
		case n.wasDownAtLastPoll[name]:
			owner.injector.RestartProcess(name)
		default:
			dead[name] = true
		}
	}
	for _, c := range n.clusters {
		for _, s := range c.target.Nodes() {
			check(c, s.Name, s.Running)
		}
	}
	for _, s := range n.target.Clients() {
		check(n.targetCluster, s.Name, s.Running || s.Done)
	}
	n.wasDownAtLastPoll = dead
}

// Heal stops injecting faults and heals the core: a quorum of voters and some clients, chosen from the plan's
// seed. Core processes are restarted if necessary, and their disks, clock rates and mutual links are restored.
// Other processes stay faulty, except that slow client links are also restored (see fault.Injector.HealProcesses).
func (n *Nemesis) Heal(ctx context.Context) (HealedSet, error) {
	n.cancelActions()
	healed, err := n.pickHealedSet()
	if err != nil {
		return HealedSet{}, err
	}
	for _, c := range n.clusters {
		c.injector.HealProcesses(c.filterNodesInCluster(healed.Nodes), healed.Clients)
	}
	for _, a := range n.activeFaults {
		if !a.injection.IsActive() {
			n.recordFaultTransition(a, history.FaultHeals)
		}
	}
	n.wasDownAtLastPoll = map[string]bool{}
	if err := ctx.Err(); err != nil {
		return healed, context.Cause(ctx)
	}
	return healed, n.targetErr()
}

func (n *Nemesis) cancelActions() {
	for _, c := range n.clusters {
		c.injector.StopBackground()
	}
	n.scheduledActions = actionQueue{}
}

// SuperviseHealedSet restarts any healed process that exits, until ctx is done.
func (n *Nemesis) SuperviseHealedSet(ctx context.Context, healed HealedSet) error {
	for {
		if err := n.target.WaitUntil(ctx, n.target.Now()+n.plan.Settings.RestartDelay); err != nil {
			return n.targetErr()
		}
		n.restartDeadProcesses(healed.contains)
		if err := n.targetErr(); err != nil {
			return err
		}
	}
}

// FaultTallies returns the counters for each fault kind in the plan, sorted by name.
func (n *Nemesis) FaultTallies() []FaultTally {
	var all []FaultTally
	for _, kind := range slices.Sorted(maps.Keys(n.talliesByKind)) {
		all = append(all, *n.talliesByKind[kind])
	}
	return all
}
