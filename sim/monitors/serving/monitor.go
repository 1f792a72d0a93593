package serving

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/transport/clocks"
)

// Rule is the name of a rule.
type Rule string

// declared holds all rules. It does not change after the package is initialized.
var declared []string

func newRule(name string) Rule {
	declared = append(declared, name)
	return Rule(name)
}

// Rules returns the names of the rules that a Monitor checks.
func Rules() []string { return slices.Clone(declared) }

// Require records the result of a rule check. It reports a violation if kept is false, and returns kept.
type Require func(r Rule, kept bool, format string, args ...any) bool

// Monitor observes the nodes and clients of one run. Neither it nor its streams are safe for concurrent use.
type Monitor struct {
	require Require
	log     log
	// nodes and clients hold the most recent process on each machine, excluding intruders.
	nodes   map[string]*node
	clients map[string]*client
	// elected holds the terms of this epoch that have a leader.
	elected map[uint64]bool
	// tenants holds the sessions opened over the native protocol, keyed by session ID.
	tenants map[uint64]*clientSession
	// impaired lists the active local faults on each machine.
	impaired map[string][]string
}

// New returns an empty Monitor.
func New(require Require) *Monitor {
	return &Monitor{
		require: require, log: newLog(), nodes: map[string]*node{}, clients: map[string]*client{},
		elected: map[uint64]bool{}, tenants: map[uint64]*clientSession{}, impaired: map[string][]string{},
	}
}

// InheritFaults copies the active machine faults from another Monitor.
func (m *Monitor) InheritFaults(from *Monitor) {
	for name, all := range from.impaired {
		m.impaired[name] = slices.Clone(all)
	}
}

// Recorded processes a history event.
func (m *Monitor) Recorded(event history.Event) {
	switch e := event.(type) {
	case history.Epoch:
		clear(m.elected)
	case history.Impairment:
		if e.Receiver == "" && e.Ended {
			m.impaired[e.Name] = slices.DeleteFunc(m.impaired[e.Name], func(what string) bool { return what == e.Type })
		} else if e.Receiver == "" && !e.CausesElection {
			m.impaired[e.Name] = append(m.impaired[e.Name], e.Type)
		}
	case history.ValidityCheck:
		if t := m.tenants[e.Session]; t != nil && e.Held && t.name == e.Client {
			t.reliesOn(e)
		}
	case history.Call:
		if c := m.clients[e.Client]; c != nil && e.Cached {
			c.caches.reads[e.Op] = cachedRead{path: e.Path, bound: e.MaxStaleness, began: c.now()}
		}
	case history.Return:
		for _, c := range m.clients {
			c.returned(e)
		}
	}
}

// instant is a reading of a machine's boot clock, which includes time spent suspended.
type instant = time.Duration

// process holds the state common to nodes and clients.
type process struct {
	*Monitor
	name   string
	clocks clocks.Clocks
}

func (p *process) now() instant { return p.clocks.Boot() }

// valueOf returns the value of a key. It adds a zero value if the key is missing.
func valueOf[K comparable, V any](all map[K]*V, key K) *V {
	if all[key] == nil {
		all[key] = new(V)
	}
	return all[key]
}
