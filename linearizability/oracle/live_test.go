package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// ended returns a run in which all healed processes have finished.
func ended(t *testing.T) (r *run, c *testClient) {
	t.Helper()
	r = newRun(t)
	c = r.join("c1")
	other := r.join("c2")
	held := other.acquire(1, "/x", history.Exclusive)
	c.queue(1, "/x", history.Exclusive) // never returns because c1 is killed and restarted
	r.record(history.Process{Name: "c1", Transition: history.ProcessCrashed})
	r.record(history.Process{Name: "c1", Transition: history.ProcessStarted})
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.pass(time.Second)
	c.validate(held)
	other.queue(2, "/x", history.Exclusive) // this client is never healed, so it need not finish
	r.record(history.Phase{Name: history.PhaseSettled})
	return r, c
}

func TestLiveAcceptsValidHistory(t *testing.T) {
	r, _ := ended(t)
	r.keeps(oracle.Live)
}

func TestLiveCatches(t *testing.T) {
	settled := func(change func(e *history.Phase)) func(r *run) {
		return func(r *run) {
			mutateEvent(r, 0, func(e *history.Phase) bool { change(e); return e.Name == history.PhaseSettled })
		}
	}
	for name, c := range map[string]struct {
		spoil func(r *run)
		says  string
	}{
		"a client that is not done": {
			settled(func(e *history.Phase) { e.Clients = []string{"c1"} }), "c1 has not finished within 1.0",
		},
		"a node that does not catch up": {settled(func(e *history.Phase) { e.Nodes = []string{"n1"} }), "n1 has not caught up"},
		"a leaked session": {
			settled(func(e *history.Phase) { e.Remaining.Sessions = 1 }), "1 sessions, 0 locks and 0 waiters remain",
		},
		"an operation that never returned": {
			func(r *run) { drop(r, func(history.Return) bool { return true }); forget(r) }, "has never returned",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := ended(t)
			c.spoil(r)
			r.breaks(oracle.Live, c.says)
		})
	}
}

// forget removes the kill and restart events, so that the process's operations appear to be stuck.
func forget(r *run) {
	drop(r, func(e history.Process) bool { return e.Transition == history.ProcessCrashed })
	started := 0
	drop(r, func(e history.Process) bool {
		if e.Name == "c1" {
			started++
		}
		return started == 2
	})
}

func TestLiveLimitsStallsDuringRecovery(t *testing.T) {
	r := newRun(t)
	c := r.join("c1")
	r.join("c2").acquire(1, "/x", history.Exclusive)
	c.queue(1, "/x", history.Exclusive)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.pass(21 * time.Second)
	r.record(history.Applied{Node: "n1"})
	r.breaks(oracle.Live, "the recovery made no progress")
}

func TestLiveNeedsARunThatHealed(t *testing.T) {
	r, _ := ended(t)
	drop(r, func(e history.Phase) bool { return e.Name == history.PhaseHealed })
	assert.True(t, oracle.Live.Check(&r.log).Vacuous())
}

// A client that continuously requests free locks must keep making progress.
func TestLiveChecksTimeToNextGrant(t *testing.T) {
	for name, c := range map[string]struct {
		within time.Duration
		says   string
	}{
		"soon enough":     {3 * time.Second, ""},
		"too late":        {time.Second, "c1 acquired no lock for 2"},
		"no bound is set": {0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRun(t)
			r.record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: c.within})
			asks := r.join("c1")
			asks.acquire(1, "/a", history.Exclusive)
			r.pass(2 * time.Second)
			asks.acquire(2, "/b", history.Exclusive)
			r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
			r.record(history.Phase{Name: history.PhaseSettled})
			if c.says == "" {
				r.keeps(oracle.Live)
				return
			}
			r.breaks(oracle.Live, c.says)
		})
	}
}

// A stall at the end of the run must be detected even though no grant follows it.
func TestLiveChecksTimeAfterLastGrant(t *testing.T) {
	r := newRun(t)
	r.record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: time.Second})
	r.join("c1").acquire(1, "/a", history.Exclusive)
	r.pass(2 * time.Second)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.record(history.Phase{Name: history.PhaseSettled})
	r.breaks(oracle.Live, "c1 acquired no lock for 2")
}

func TestLiveChecksThatSessionsSurvive(t *testing.T) {
	opened := history.HeartbeatAck{Client: "c1", Session: 7, TTL: 10 * time.Second}
	expired := history.Entry{Changes: []history.Change{{Kind: history.ChangeSessionExpired, Session: 7}}}
	for name, c := range map[string]struct {
		within   time.Duration
		crashed  string
		findings int
	}{
		"the TTL covers the outage": {10 * time.Second, "n1", 1},
		"the TTL is too short":      {11 * time.Second, "n1", 0},
		"the client has crashed":    {10 * time.Second, "c1", 0},
		"no bound is set":           {0, "n1", 0},
	} {
		t.Run(name, func(t *testing.T) {
			safety := history.Phase{Name: history.PhaseSafety, MaxGrantInterval: c.within}
			var log history.Log
			for i, e := range []history.Event{history.Header{}, safety, opened, crash(c.crashed), expired} {
				log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), Event: e})
			}
			assert.Len(t, oracle.Live.Check(&log).Findings, c.findings)
		})
	}
}
