package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestSteadyCatches(t *testing.T) {
	begins := func(on ...string) history.Event { return history.Fault{ID: 1, Edge: history.FaultBegins, Injected: on} }
	heals := history.Fault{ID: 1, Edge: history.FaultHeals}
	crash := func(name string) history.Event { return history.Process{Name: name, Fate: history.ProcessCrashed} }
	entry, healed := history.Entry{}, history.Phase{Name: history.PhaseHealed}
	// The events are three seconds apart, and a new leadership follows them.
	for name, c := range map[string]struct {
		events []history.Event
		broken uint64
	}{
		"no cause":                   {[]history.Event{entry}, 1},
		"a fault of a client":        {[]history.Event{begins("c1"), entry, crash("c1")}, 1},
		"a fault long ago":           {[]history.Event{begins("n1"), heals, entry, entry}, 1},
		"a fault of a node":          {[]history.Event{entry, begins("c1", "n1")}, 0},
		"a long fault of everything": {[]history.Event{begins(), entry, entry, entry}, 0},
		"a fault a moment ago":       {[]history.Event{begins("n1"), heals, entry}, 0},
		"a healing without faults":   {[]history.Event{begins("c1"), heals, entry, healed}, 1},
		"a healing that cuts off":    {[]history.Event{begins("c1"), entry, healed}, 0},
		"a crash":                    {[]history.Event{entry, crash("n1")}, 0},
		"a long election":            {[]history.Event{entry, crash("n1"), history.Call{}, history.Call{}, history.Call{}}, 0},
		"an old entry after it":      {[]history.Event{crash("n1"), history.Call{}, history.Call{}, entry}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var log history.Log
			events := append([]history.Event{history.Header{Clients: []string{"c1"}}, entry}, c.events...)
			for i, e := range append(events, history.Entry{Changes: []history.Change{{Kind: history.ChangeLeadershipBegan}}}) {
				log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), At: time.Duration(i) * 3 * time.Second, Event: e})
			}
			assert.Equal(t, c.broken, oracle.Steady.Check(&log).Broken)
		})
	}
}
