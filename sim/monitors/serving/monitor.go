package serving

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/transport/clocks"
)

// Rule is the name of a rule.
type Rule string

// declaredRules holds all rules. It does not change after the package is initialized.
var declaredRules []string

func newRule(name string) Rule {
	declaredRules = append(declaredRules, name)
	return Rule(name)
}

// RuleNames returns the names of the rules that a Monitor checks.
func RuleNames() []string { return slices.Clone(declaredRules) }

// RequireFunc records the result of a rule check. It reports a violation if ok is false, and returns
// ok.
type RequireFunc func(r Rule, ok bool, format string, args ...any) bool

// Monitor observes the nodes and clients of one run. Neither it nor its streams are safe for concurrent use.
type Monitor struct {
	require RequireFunc
	log     committedLog
	// nodes and clients hold the most recent process on each machine, excluding intruders.
	nodes   map[string]*nodeMonitor
	clients map[string]*clientMonitor
	// termsWithLeader only covers the current epoch.
	termsWithLeader map[uint64]bool
	clientSessions  map[uint64]*clientSession
	// faultsByMachine lists the active local faults on each machine.
	faultsByMachine map[string][]string
	// yieldingLocks holds the locks that were ever requested with a yield callback.
	yieldingLocks map[sessionLock]bool
}

// sessionLock identifies a lock in a session. The session is 0 if the client library chose it.
type sessionLock struct {
	session uint64
	path    string
}

// New returns an empty Monitor.
func New(require RequireFunc) *Monitor {
	return &Monitor{
		require: require, log: newCommittedLog(), nodes: map[string]*nodeMonitor{}, clients: map[string]*clientMonitor{},
		termsWithLeader: map[uint64]bool{}, clientSessions: map[uint64]*clientSession{}, faultsByMachine: map[string][]string{},
		yieldingLocks: map[sessionLock]bool{},
	}
}

// InheritFaults copies the active machine faults from another Monitor.
func (m *Monitor) InheritFaults(from *Monitor) {
	for name, faults := range from.faultsByMachine {
		m.faultsByMachine[name] = slices.Clone(faults)
	}
}

// ObserveEvent processes a history event.
func (m *Monitor) ObserveEvent(event history.Event) {
	switch e := event.(type) {
	case history.Epoch:
		clear(m.termsWithLeader)
	case history.Impairment:
		if e.Receiver == "" && e.Ended {
			m.faultsByMachine[e.Name] = slices.DeleteFunc(m.faultsByMachine[e.Name], func(what string) bool { return what == e.Type })
		} else if e.Receiver == "" && !e.CausesElection {
			m.faultsByMachine[e.Name] = append(m.faultsByMachine[e.Name], e.Type)
		}
	case history.ValidityCheck:
		if t := m.clientSessions[e.Session]; t != nil && e.Held && t.name == e.Client {
			t.checkValidityClaim(e)
		}
	case history.Call:
		if e.YieldDelay > 0 {
			for _, lock := range e.SplitByLock() {
				m.yieldingLocks[sessionLock{e.Session, lock.Path}] = true
			}
		}
		if c := m.clients[e.Client]; c != nil && e.Cached {
			c.caches.pendingReads[e.Op] = cachedRead{path: e.Path, maxStaleness: e.MaxStaleness, startedAt: c.now()}
		}
	case history.Return:
		for _, c := range m.clients {
			c.checkCachedRead(e)
		}
	}
}

// bootTime is a reading of a machine's boot clock, which includes time spent suspended.
type bootTime = time.Duration

// monitoredProcess holds the state common to nodes and clients.
type monitoredProcess struct {
	*Monitor
	name   string
	clocks clocks.Clocks
}

func (p *monitoredProcess) now() bootTime { return p.clocks.Boot() }

func getOrCreate[K comparable, V any](m map[K]*V, key K) *V {
	if m[key] == nil {
		m[key] = new(V)
	}
	return m[key]
}
