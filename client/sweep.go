package client

import (
	"fmt"
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// sweepMode says how soon the next sweep follows.
type sweepMode uint8

const (
	// sweepIdle: the node owes no answer.
	sweepIdle sweepMode = iota + 1
	// sweepBusy: the node owes an answer.
	sweepBusy
)

func (m sweepMode) interval() time.Duration {
	if m == sweepBusy {
		return busySweepInterval
	}
	return sweepInterval
}

// sweepLoop checks all deadlines periodically, so that requests need no timers of their own. It checks more often
// while the node owes an answer, because the node may be dead.
func (l *link) sweepLoop() {
	mode := sweepIdle
	timer := l.cluster.mono().NewTimer(mode.interval())
	defer timer.Stop()
	for {
		select {
		case <-timer.Chan():
			mode = l.sweep(mode)
			if mode == sweepIdle {
				timer.Reset(untilSweep(l.cluster.deps.Clocks.Wall()))
			} else {
				timer.Reset(mode.interval())
			}
		case <-l.ctx.Done():
			return
		}
	}
}

// sweep checks all deadlines. last is the mode that the previous sweep returned.
func (l *link) sweep(last sweepMode) sweepMode {
	now := l.cluster.mono().Now()
	l.mu.Lock()
	var late []*call
	rejected := l.rejected
	unserved := false
	check := func(c *call) {
		unserved = unserved || !c.settled && c.needsLeader()
		if !c.settled && c.isLate(now, rejected) {
			if c.problem == nil {
				c.problem = l.why
			}
			late = append(late, c)
		}
	}
	for _, c := range l.waiting {
		check(c)
	}
	n := l.conn
	if n != nil {
		for _, c := range n.pending {
			check(c)
		}
	}
	ask := n != nil && !n.direct && now.After(l.checkAt)
	if ask {
		l.checkAt = now.Add(leaderCheckInterval)
	}
	sessions := slices.Collect(maps.Values(l.sessions))
	stuck := n == nil || n.detector.dead() || unserved && l.breaker.unserved > 0
	l.mu.Unlock()

	if unserved && rejected == nil {
		l.noteUnserved(last.interval())
	}
	if rejected != nil {
		l.noteServed() // callers must learn that the cause is their certificate
		l.watches.failAll(rejected)
	}
	for _, c := range late {
		if c.handler.overdue(c) {
			l.discard(c)
		}
	}
	maxSilence := time.Duration(0)
	for _, s := range sessions {
		if q := s.sweep(now, rejected); maxSilence == 0 || q > 0 && q < maxSilence {
			maxSilence = q
		}
	}
	silent := n != nil && l.silent(n)
	if !l.cluster.standalone && l.index == 0 {
		l.cluster.reportHealth(stuck || silent)
	}
	if n == nil {
		return sweepIdle
	}
	if silent {
		probe.Reached(probe.ClientNodeFellSilent)
		l.seek(n, searchGoal{silent: true, why: fmt.Errorf("node %s is not answering requests", n.node())})
	}
	dead, next := l.checkNode(n, last, maxSilence)
	if dead {
		probe.Reached(probe.ClientNodeDied)
		l.seek(n, searchGoal{silent: true, pinged: true, why: fmt.Errorf("node %s: %w", n.node(), errNoPong)})
	}
	if ask {
		l.queryLeader(n)
	}
	if l.nearest {
		l.measureIfDue(n, now)
	}
	return next
}

// silent reports whether the node has sent nothing for the SilenceTimeout although it owes an
// answer.
func (l *link) silent(n *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := l.cluster.mono().Now().Add(-l.cluster.cfg.SilenceTimeout)
	if n.heard.After(since) || n.beats == nil {
		return false
	}
	if n.owesLocked() {
		// The time counts from now, because the request may have just been sent.
		if n.owedSince.IsZero() {
			n.owedSince = l.cluster.mono().Now()
		}
		return n.owedSince.Before(since)
	}
	n.owedSince = time.Time{}
	oldest, owed := n.beats.oldest()
	return owed && oldest.Before(since)
}

// leaderQuery asks the connection's node who the leader is.
type leaderQuery struct {
	call
	conn *conn
}

func (l *link) queryLeader(n *conn) {
	q := &leaderQuery{conn: n}
	q.handler, q.oneConn = q, true
	q.frame.Body = &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}
	l.submit(&q.call)
}

func (q *leaderQuery) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	if err != nil {
		return
	}
	leader := f.GetStatus().GetLeader()
	if leader.GetNode() == "" {
		// The node may have been removed from the cluster. It still relays requests, but has no
		// events for watches.
		probe.Reached(probe.ClientNodeKnowsNoLeader)
		q.link.seek(q.conn, searchGoal{informed: true})
		return
	}
	q.link.cluster.noteLeader(leader)
	q.link.followLeader(q.conn, leader)
}

func (q *leaderQuery) overdue(*call) bool { return true }
