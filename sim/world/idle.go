package world

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/nemesis"
	"lockstep/client"
	"lockstep/sim/leakcheck"
	"lockstep/sim/monitors"
	"lockstep/sim/sandbox"
)

// censusInterval is the initial delay between leak check samples. The delay increases over time,
// because a real leak keeps the check running until LiveWithin elapses.
const censusInterval = 103 * time.Millisecond

// kernelKeepAlive is the TCP keepalive timeout for gateway sockets, which have no application-level pings.
const kernelKeepAlive = 6 * time.Second

// label returns the goroutine label for a process.
func (m *machine) label(incarnation uint64) string {
	return m.name + "." + strconv.FormatUint(incarnation, 10)
}

// owns registers an object from which the leak check starts scanning the process in sandbox g.
func (m *machine) owns(g *sandbox.Sandbox, root any) {
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	if m.gate == g {
		m.roots = append(m.roots, root)
	}
}

// linger keeps a finished process alive for the leak check. It does nothing before the healing phase.
func (c *process) linger(ctx context.Context, g *sandbox.Sandbox, until <-chan struct{}) {
	select {
	case <-c.world.healed:
	default:
		return
	}
	select {
	case <-until:
	case <-ctx.Done():
	}
	g.Pass()
}

// idle keeps a client open for the leak check after the process's workers have finished.
func (c *process) idle(ctx context.Context, g *sandbox.Sandbox, open *client.Client) {
	c.owns(g, open)
	c.setDone(g, true)
	c.linger(ctx, g, c.world.closeClients)
	c.setDone(g, false) // the process is not done until Close returns
}

func (c *process) setDone(g *sandbox.Sandbox, done bool) {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	if c.gate == g {
		c.done = done
	}
}

// idleSession checks a healed client's session for leaks after its workers finish. It skips sessions
// that still hold a grant.
func (c *process) idleSession(ctx context.Context, g *sandbox.Sandbox, s *client.Session) {
	w := c.world
	if !slices.Contains(w.core.Clients, c.name) {
		return
	}
	defer g.Pass()
	idleness := w.deps.Monitors.Idleness(len(w.nodes), 0 /* unhealed */, 1 /* connections */)
	skip := func(name string) bool { // other sessions may be busy
		return name == "client.Cluster" || name == "client.link" || name == "client.conn" || idleness.Skips(name)
	}
	measure := func(*machine) leakcheck.Counts { return leakcheck.Fields(skip, []any{s}, nil /* orphans */) }
	for began := w.Now(); w.Now() < began+w.plan.Settings.LiveWithin/3; {
		if s.Context().Err() != nil || len(s.Grants()) > 0 || w.standstill(ctx, time.Millisecond+(w.Now()-began)/2) != nil {
			return
		}
		if w.sample(idleness, []*machine{&c.machine}, "session", measure) {
			break
		}
	}
	if s.Context().Err() == nil {
		idleness.Check("while a session is idle")
	}
}

// orphans holds objects that are unreachable from the leak check roots. The check reads them without
// mu while all other goroutines are blocked.
type orphans struct {
	mu  sync.Mutex
	all []any
}

func (o *orphans) add(object any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all = append(o.all, object)
}

// checkIdle checks the healed machines for leaks, first with idle clients and again after closing
// them. It starts by killing all other clients, to verify that the nodes clean up after them.
func (w *World) checkIdle(ctx context.Context, core nemesis.Core) error {
	w.restoreSpeed()
	w.stopImpostors()
	var machines []*machine
	connections := 0
	for i, c := range w.Clients() {
		switch {
		case !slices.Contains(core.Clients, c.Name):
			_ = w.Crash(c.Name, fault.UnsyncedKept) // only fails for unknown names
		case c.Running:
			machines = append(machines, &w.clients[i].machine)
			connections += w.plan.Settings.Connections
			if w.plan.Settings.NearestReads {
				connections++
			}
		}
	}
	for i, n := range w.allStates() {
		if n.Member && slices.Contains(core.Nodes, n.Name) {
			machines = append(machines, &w.allNodes()[i].machine)
		}
	}
	if err := w.awaitIdle(ctx, machines, connections*len(w.clusters), "while all clients are idle"); err != nil {
		return err
	}
	close(w.closeClients)
	defer close(w.endClients)
	return w.awaitIdle(ctx, machines, 0 /* connections */, "after all clients were closed")
}

// stopImpostors kills the remaining stolen-key attackers. They send requests without backing off, so a
// node under attack is not idle. Anything that the attack left behind is still reported as a leak.
func (w *World) stopImpostors() {
	for _, n := range w.intruders {
		w.mu.Lock()
		attacks := n.stolenKey
		w.mu.Unlock()
		if attacks {
			_ = w.Expel(n.name) // only fails for unknown names
		}
	}
}

// restoreSpeed removes all remaining disk, CPU and link slowdowns. Otherwise, queues behind a slow
// link or node would never drain and would be reported as leaks.
func (w *World) restoreSpeed() {
	for _, n := range w.allNodes() { // the calls only fail for unknown names
		_ = n.world.SetDisk(n.name, fault.DiskQuality{})
		_ = n.world.Preempt(n.name, fault.Preemption{})
		for _, other := range w.hosts() {
			for _, one := range []direction{{n.name, other}, {other, n.name}} {
				if w.net.degraded(one) {
					_ = n.world.SetLink(one.from, one.to, fault.LinkQuality{})
				}
			}
		}
	}
}

// awaitIdle samples the processes until every value has returned to its baseline or LiveWithin elapses.
func (w *World) awaitIdle(ctx context.Context, machines []*machine, connections int, when string) error {
	unhealed := 0
	for _, n := range w.allStates() {
		if n.Running && !slices.Contains(w.core.Nodes, n.Name) {
			unhealed++
		}
	}
	idleness := w.deps.Monitors.Idleness(len(w.allNodes())+len(w.intruders), unhealed, connections)
	if w.plan.UsesDefaultSessions() {
		idleness.AllowSessions(len(w.clusters))
	}
	began := w.Now()
	for idle := false; !idle && w.Now() < began+w.plan.Settings.LiveWithin; {
		if err := w.standstill(ctx, censusInterval+(w.Now()-began)/3); err != nil {
			return err
		}
		waited := w.Now() - began
		idle = w.sample(idleness, machines, "fields", func(m *machine) leakcheck.Counts { return m.census(idleness.Skips) })
		if idle || waited > w.plan.Settings.LiveWithin/4 { // goroutine profiles are expensive
			goroutines := leakcheck.Goroutines(idleness.Skips)
			idle = w.sample(idleness, machines, "goroutines", func(m *machine) leakcheck.Counts {
				return goroutines[m.label(m.incarnation)]
			}) && idle
		}
		if waited > kernelKeepAlive {
			w.net.tcp.EndHalfOpen()
		}
	}
	idleness.Check(when)
	return nil
}

// sample measures each running process and reports whether every value has reached its baseline.
func (w *World) sample(idleness *monitors.Idleness, machines []*machine, kind string, measure func(*machine) leakcheck.Counts) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	idle := true
	for _, m := range machines {
		if m.gate != nil && !idleness.Sample(w.net.hosts[m.name].monitor, kind, func() leakcheck.Counts { return measure(m) }) {
			idle = false
		}
	}
	return idle
}

// census measures the fields and timers of the current process. The caller holds world.mu.
func (m *machine) census(skip func(string) bool) leakcheck.Counts {
	counts := leakcheck.Fields(skip, append([]any{m.world.net.hosts[m.name].present}, m.roots...), m.world.orphans.all)
	maps.Copy(counts, m.world.net.hosts[m.name].monitor.Open())
	if fault.IsClient(m.name) {
		counts.Max("timers.client", m.clocks.PendingTimerCount(m.gate))
	} else {
		counts.Max("timers.node", m.clocks.PendingTimerCount(m.gate))
	}
	return counts
}
