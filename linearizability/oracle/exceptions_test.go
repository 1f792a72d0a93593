package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestRetentionExemptsOnlyHeartbeatDelays(t *testing.T) {
	for name, c := range map[string]struct {
		events   []history.Event
		isExempt bool
	}{
		"a link of another client": {[]history.Event{cutLinkEvent("c2", "n1")}, false},
		"a dead follower":          {[]history.Event{crashEvent("n3")}, false},
		"a link of the client":     {[]history.Event{cutLinkEvent("n2", "c1")}, true},
		"a dead leader":            {[]history.Event{crashEvent("n1")}, true},
		"a dead majority":          {[]history.Event{crashEvent("n2"), crashEvent("n3")}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, _ := buildHolderHistory(t, nil)
			for _, e := range append([]history.Event{threeVoters, history.Role{Node: "n1"}}, c.events...) {
				r.record(e)
			}
			p.advanceTime(time.Minute)
			r.record(history.Session{Client: "c1", Session: p.session, State: history.SessionJeopardy, TTL: ttl})
			assert.Equal(t, c.isExempt, oracle.Retention.Check(&r.log).Violations == 0)
		})
	}
}

func TestDeadlinesExemptsOnlyLateHeartbeatFaults(t *testing.T) {
	for name, c := range map[string]struct {
		event    history.Event
		isExempt bool
	}{
		"a link of the dead client":      {healLinkEvent("c3", "n1"), true},
		"a link between nodes":           {healLinkEvent("n2", "n1"), true},
		"a node that resumes":            {history.Process{Name: "n2", Transition: history.ProcessResumed}, true},
		"an attempt to bind":             {history.Request{Command: history.Command{Kind: history.CommandBindSession, Session: 3}}, false},
		"a link of another client":       {healLinkEvent("c1", "n1"), false},
		"a fault that impaired nothing":  {history.Fault{Edge: history.FaultHeals}, false},
		"a new process of the same name": {startEvent("c3"), false},
	} {
		t.Run(name, func(t *testing.T) {
			r := buildThreeNodeHistory(t)
			r.startClient("c1")
			r.startClient("c2")
			r.startClient("c3")
			r.record(crashEvent("c3"))
			for range 8 {
				r.churnLeaders(1, 5*time.Second)
				r.record(c.event)
			}
			assert.Equal(t, c.isExempt, oracle.Deadlines.Check(&r.log).Violations == 0)
		})
	}
}

func TestExcessDriftExemptsExpiryButNotRelease(t *testing.T) {
	r := newHistoryBuilder(t, func(h *history.Header) { h.DriftPercent = 2 })
	a, b := r.startClient("c1"), r.startClient("c2")
	expired, released := a.acquire(1, "/p", history.Exclusive), b.acquire(1, "/q", history.Exclusive)
	r.expireSession(a)
	a.recordValidity(expired, true)
	r.requirePasses(oracle.Exclusion)
	b.release(released)
	b.recordValidity(released, true)
	r.requireViolation(oracle.Exclusion, "the grant has ended: released")
}

func TestForceReleaseExemptsHolderForOneTTL(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	g := a.acquire(1, "/p", history.Exclusive)
	r.record(history.Entry{Changes: []history.Change{
		{Kind: history.ChangeGrantEnded, Reason: history.EndBroken, Session: a.session, Owner: g.Owner, Token: g.Token, Path: g.Path},
	}})
	a.advanceTime(ttl / 2)
	a.recordValidity(g, true)
	r.requirePasses(oracle.Exclusion)
	a.advanceTime(ttl)
	a.recordValidity(g, true)
	r.requireViolation(oracle.Exclusion, "after a forced release")
}

// A partitioned holder may not have heard of its conversion, and then still uses the earlier token.
func TestForceReleaseCoversTokensFromBeforeAConversion(t *testing.T) {
	for name, isForceReleased := range map[string]bool{"forced release": true, "expiry": false} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a, b := r.startClient("c1"), r.startClient("c2")
			g := a.acquire(1, "/p", history.Shared)
			a.recordValidity(g, true)
			converted := history.Change{
				Kind: history.ChangeConverted, Session: a.session, Owner: g.Owner, Path: g.Path, Token: g.Token + 1, PreviousToken: g.Token,
			}
			ended := converted
			ended.Kind, ended.Reason, ended.PreviousToken = history.ChangeGrantEnded, history.EndHoldExpired, 0
			if isForceReleased {
				ended.Reason = history.EndBroken
			}
			r.record(history.Entry{Changes: []history.Change{converted, ended}})
			b.recordValidity(history.Grant{Owner: 1, Path: g.Path, Mode: history.Exclusive, Token: g.Token + 2}, true)
			a.recordValidity(g, true)
			if !isForceReleased {
				r.requireViolation(oracle.Exclusion, "both consider it valid")
				return
			}
			r.requirePasses(oracle.Exclusion)
			a.advanceTime(2 * ttl)
			a.recordValidity(g, true)
			r.requireViolation(oracle.Exclusion, "after a forced release")
		})
	}
}

func TestSingleHistoryCountsOnlyVotersDisks(t *testing.T) {
	r := newHistoryBuilder(t, func(h *history.Header) { h.Nodes = []string{"n1", "n2", "n3", "n4", "n5"} })
	r.record(threeVoters)
	c := r.startClient("c1")
	r.record(history.DiskSwap{Name: "n1", Contents: history.DiskEmpty})
	r.record(history.DiskSwap{Name: "n2", Contents: history.DiskEmpty})
	c.acquire(1, "/x", history.Exclusive)
	r.requireViolation(oracle.SingleHistory, "lost their disks")
}
