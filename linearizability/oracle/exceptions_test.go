package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestHeldExemptsOnlyHeartbeatDelays(t *testing.T) {
	for name, c := range map[string]struct {
		events  []history.Event
		excused bool
	}{
		"a link of another client": {[]history.Event{cut("c2", "n1")}, false},
		"a dead follower":          {[]history.Event{crash("n3")}, false},
		"a link of the client":     {[]history.Event{cut("n2", "c1")}, true},
		"a dead leader":            {[]history.Event{crash("n1")}, true},
		"a dead majority":          {[]history.Event{crash("n2"), crash("n3")}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, _ := holder(t, nil)
			for _, e := range append([]history.Event{threeVoters, history.Role{Node: "n1"}}, c.events...) {
				r.record(e)
			}
			p.pass(time.Minute)
			r.record(history.Session{Client: "c1", Session: p.session, State: history.SessionJeopardy, TTL: ttl})
			assert.Equal(t, c.excused, oracle.Held.Check(&r.log).Broken == 0)
		})
	}
}

func TestTimeExemptsOnlyLateHeartbeatFaults(t *testing.T) {
	for name, c := range map[string]struct {
		event   history.Event
		excused bool
	}{
		"a link of the dead client":      {joined("c3", "n1"), true},
		"a link between nodes":           {joined("n2", "n1"), true},
		"a node that resumes":            {history.Process{Name: "n2", Transition: history.ProcessResumed}, true},
		"an attempt to bind":             {history.Request{Command: history.Command{Kind: history.CommandBindSession, Session: 3}}, false},
		"a link of another client":       {joined("c1", "n1"), false},
		"a fault that impaired nothing":  {history.Fault{Edge: history.FaultHeals}, false},
		"a new process of the same name": {start("c3"), false},
	} {
		t.Run(name, func(t *testing.T) {
			r := three(t)
			r.join("c1")
			r.join("c2")
			r.join("c3")
			r.record(crash("c3"))
			for range 8 {
				r.churn(1, 5*time.Second)
				r.record(c.event)
			}
			assert.Equal(t, c.excused, oracle.Time.Check(&r.log).Broken == 0)
		})
	}
}

func TestClockFaultsExemptOnlyExpiry(t *testing.T) {
	r := newRun(t, func(h *history.Header) { h.DriftPercent = 2 })
	a, b := r.join("c1"), r.join("c2")
	expired, released := a.acquire(1, "/p", history.Exclusive), b.acquire(1, "/q", history.Exclusive)
	r.expire(a)
	a.valid(expired, true)
	r.keeps(oracle.Validity)
	b.release(released)
	b.valid(released, true)
	r.breaks(oracle.Validity, "the grant has ended: released")
}

func TestBreakExemptsHolderForOneTTL(t *testing.T) {
	r := newRun(t)
	a := r.join("c1")
	g := a.acquire(1, "/p", history.Exclusive)
	r.record(history.Entry{Changes: []history.Change{
		{Kind: history.ChangeGrantEnded, Reason: history.EndBroken, Session: a.session, Owner: g.Owner, Token: g.Token, Path: g.Path},
	}})
	a.pass(ttl / 2)
	a.valid(g, true)
	r.keeps(oracle.Validity)
	a.pass(ttl)
	a.valid(g, true)
	r.breaks(oracle.Validity, "after a forced release")
}

func TestSpareExemptionRequiresDiskMajority(t *testing.T) {
	r := newRun(t, func(h *history.Header) { h.Nodes = []string{"n1", "n2", "n3", "n4", "n5"} })
	r.record(threeVoters)
	c := r.join("c1")
	r.record(history.DiskSwap{Name: "n1", Contents: history.DiskEmpty})
	r.record(history.DiskSwap{Name: "n2", Contents: history.DiskEmpty})
	c.acquire(1, "/x", history.Exclusive)
	r.breaks(oracle.One, "lost their disks")
}
