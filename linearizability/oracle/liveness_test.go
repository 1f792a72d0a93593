package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// buildHealedHistory returns a run in which all healed processes have finished.
func buildHealedHistory(t *testing.T) (r *historyBuilder, c *testClient) {
	t.Helper()
	r = newHistoryBuilder(t)
	c = r.startClient("c1")
	other := r.startClient("c2")
	held := other.acquire(1, "/x", history.Exclusive)
	c.queueAcquire(1, "/x", history.Exclusive) // never returns because c1 is killed and restarted
	r.record(history.Process{Name: "c1", Transition: history.ProcessCrashed})
	r.record(history.Process{Name: "c1", Transition: history.ProcessStarted})
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.advanceTime(time.Second)
	c.validateGrant(held)
	other.queueAcquire(2, "/x", history.Exclusive) // this client is never healed, so it need not finish
	r.record(history.Phase{Name: history.PhaseSettled})
	return r, c
}

func TestLivenessAcceptsValidHistory(t *testing.T) {
	r, _ := buildHealedHistory(t)
	r.requirePasses(oracle.Liveness)
}

func TestLivenessDetectsViolations(t *testing.T) {
	settled := func(change func(e *history.Phase)) func(r *historyBuilder) {
		return func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Phase) bool { change(e); return e.Name == history.PhaseSettled })
		}
	}
	for name, c := range map[string]struct {
		corrupt func(r *historyBuilder)
		want    string
	}{
		"a client that is not done": {
			settled(func(e *history.Phase) { e.Clients = []string{"c1"} }), "c1 has not finished within 1.0",
		},
		"a node that does not catch up": {settled(func(e *history.Phase) { e.Nodes = []string{"n1"} }), "n1 has not caught up"},
		"a leaked session": {
			settled(func(e *history.Phase) { e.Remaining.Sessions = 1 }), "1 sessions, 0 locks and 0 waiters remain",
		},
		"an operation that never returned": {
			func(r *historyBuilder) { dropEvent(r, func(history.Return) bool { return true }); dropRestartEvents(r) }, "has never returned",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := buildHealedHistory(t)
			c.corrupt(r)
			r.requireViolation(oracle.Liveness, c.want)
		})
	}
}

// dropRestartEvents removes the kill and restart events, so that the process's operations appear to be stuck.
func dropRestartEvents(r *historyBuilder) {
	dropEvent(r, func(e history.Process) bool { return e.Transition == history.ProcessCrashed })
	started := 0
	dropEvent(r, func(e history.Process) bool {
		if e.Name == "c1" {
			started++
		}
		return started == 2
	})
}

func TestLivenessLimitsStallsDuringRecovery(t *testing.T) {
	r := newHistoryBuilder(t)
	c := r.startClient("c1")
	r.startClient("c2").acquire(1, "/x", history.Exclusive)
	c.queueAcquire(1, "/x", history.Exclusive)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.advanceTime(21 * time.Second)
	r.record(history.Applied{Node: "n1"})
	r.requireViolation(oracle.Liveness, "the recovery made no progress")
}

func TestLivenessIsVacuousWithoutHealedPhase(t *testing.T) {
	r, _ := buildHealedHistory(t)
	dropEvent(r, func(e history.Phase) bool { return e.Name == history.PhaseHealed })
	assert.True(t, oracle.Liveness.Check(&r.log).Vacuous())
}

// A client that continuously requests free locks must keep making progress.
func TestLivenessChecksTimeToNextGrant(t *testing.T) {
	for name, c := range map[string]struct {
		within time.Duration
		want   string
	}{
		"soon enough":     {3 * time.Second, ""},
		"too late":        {time.Second, "c1 acquired no lock for 2"},
		"no bound is set": {0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			r.record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: c.within})
			client := r.startClient("c1")
			client.acquire(1, "/a", history.Exclusive)
			r.advanceTime(2 * time.Second)
			client.acquire(2, "/b", history.Exclusive)
			r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
			r.record(history.Phase{Name: history.PhaseSettled})
			if c.want == "" {
				r.requirePasses(oracle.Liveness)
				return
			}
			r.requireViolation(oracle.Liveness, c.want)
		})
	}
}

// A stall at the end of the run must be detected even though no grant follows it.
func TestLivenessChecksTimeAfterLastGrant(t *testing.T) {
	r := newHistoryBuilder(t)
	r.record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: time.Second})
	r.startClient("c1").acquire(1, "/a", history.Exclusive)
	r.advanceTime(2 * time.Second)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}})
	r.record(history.Phase{Name: history.PhaseSettled})
	r.requireViolation(oracle.Liveness, "c1 acquired no lock for 2")
}

func TestLivenessChecksThatSessionsSurvive(t *testing.T) {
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
			for i, e := range []history.Event{history.Header{}, safety, opened, crashEvent(c.crashed), expired} {
				log.Lines = append(log.Lines, history.Line{Seq: uint64(i + 1), Event: e})
			}
			assert.Len(t, oracle.Liveness.Check(&log).Findings, c.findings)
		})
	}
}

func TestLivenessChecksThatRevokedGrantsAreReleased(t *testing.T) {
	for name, c := range map[string]struct {
		isBlock, hasExited bool
		keptFor            time.Duration
		isDataLost         bool
		isOverdue          bool
	}{
		"unreleased bare grant":             {keptFor: time.Minute},
		"bare grant that was just released": {hasExited: true, keptFor: 4 * time.Second},
		"bare grant released earlier":       {hasExited: true, keptFor: 8 * time.Second, isOverdue: true},
		"session ID that is reused":         {hasExited: true, keptFor: time.Minute, isDataLost: true},
		"open block":                        {isBlock: true, keptFor: time.Minute},
		"block that has just exited":        {isBlock: true, hasExited: true, keptFor: 4 * time.Second},
		"block that exited earlier":         {isBlock: true, hasExited: true, keptFor: 8 * time.Second, isOverdue: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := buildHolderHistory(t, nil)
			mutateEvent(r, 0, func(call *history.Call) bool { call.IsBlock = c.isBlock; return call.Operation == history.OpAcquire })
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			if c.hasExited {
				op := p.recordCall(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
				p.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown})
			}
			if c.isDataLost {
				r.record(history.DataLoss{})
			}
			for range c.keptFor / time.Second {
				p.advanceTime(time.Second)
				p.recordHeartbeatAck()
			}
			if c.isOverdue {
				r.requireViolation(oracle.Liveness, "still holds the revoked token")
			} else {
				r.requirePasses(oracle.Liveness)
			}
		})
	}
}
