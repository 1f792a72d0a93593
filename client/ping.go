package client

import (
	"errors"
	"time"

	"lockstep/internal/probe"
)

const (
	// pingAfter is how long a node may be silent while it owes an answer, before the client asks whether the node
	// still runs. waitingPingAfter is the same while a session waits for a lock, and so for an event that may
	// take any time. holdingPingAfter is the same while a session holds locks: its heartbeats must find another
	// node in time.
	pingAfter        = 100 * time.Millisecond
	waitingPingAfter = 500 * time.Millisecond
	holdingPingAfter = time.Second
	// pingWait is how long the node may take to answer a ping, in addition to its usual delay.
	pingWait = 300 * time.Millisecond
	// mostLag bounds how much patience a busy node earns.
	mostLag = 300 * time.Millisecond
)

// errNoPong is why the client looks for another node.
var errNoPong = errors.New("the node no longer answers")

// ping tracks whether the node at the other end of a connection still runs. An empty heartbeat request serves as
// the question: any node answers it at once, whoever leads. It is guarded by link.mu.
type ping struct {
	// waiting is set while this client waits for the node. silence is how long the node has sent nothing while
	// this client waited for it. unanswered is how long ago the ping was sent. Both count sweeps, so that a
	// pause of this process does not count as silence of the node.
	waiting             bool
	silence, unanswered time.Duration
	// due is set until the heartbeat loop has sent the ping. id is the ping's number on the heartbeat stream,
	// or 0 if none is unanswered.
	due bool
	id  uint64
	// delay is how long the node took for its Welcome. It is at least pingWait once the node has wrongly been
	// considered dead, because the network may have become slower.
	delay time.Duration
	// owed is for how long the node has been silent although it owes an answer. lag is the longest such time after which it has
	// answered lately. Pings and searches add to the work of a busy node, so both wait longer by it.
	owed, lag time.Duration
}

// dead pings the node if it is silent while this client waits for it, and reports whether the ping has stayed
// unanswered for too long. quiet is how long the node may be silent although it owes nothing, or 0 if that does not
// matter. passed is the time since the last sweep. owes says that the node owes an answer.
func (l *link) dead(n *conn, quiet, passed time.Duration) (dead, owes bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n.beats == nil {
		return false, false
	}
	p := &n.ping
	if p.open() {
		p.unanswered, p.owed = p.unanswered+passed, p.owed+passed
		return p.overdue(), true
	}
	_, owes = n.beats.oldest()
	owes = owes || n.owesLocked()
	if len(n.pending) > 0 && !owes {
		quiet = waitingPingAfter
	}
	if !owes {
		p.lag = max(p.lag-passed/4, 0) // a quiet client gets few answers
	}
	if !owes && quiet == 0 {
		p.waiting, p.silence, p.owed = false, 0, 0
		return false, false
	}
	if !p.waiting { // the time counts from now, because the request may have just been sent
		p.waiting = true
		return false, owes
	}
	p.silence += passed
	if owes && passed == busySweepInterval { // it owed at the last sweep, too
		p.owed += passed
	}
	if owes && p.silence >= pingAfter+2*p.lag || quiet > 0 && p.silence >= quiet {
		p.due, p.unanswered = true, 0
		n.kickLocked()
		owes = true
	}
	return false, owes
}

// owesLocked reports whether the node should answer a request at once. It may keep an AwaitLease for seconds.
func (c *conn) owesLocked() bool {
	for _, pending := range c.pending {
		if pending.frame.GetAwaitLease() == nil {
			return true
		}
	}
	return false
}

// open reports whether a ping is unanswered.
func (p *ping) open() bool { return p.due || p.id != 0 }

// overdue reports whether a ping has stayed unanswered for so long that the node counts as dead.
func (p *ping) overdue() bool { return p.open() && p.unanswered >= pingWait+2*max(p.delay, p.lag) }

// heard records that a frame has arrived. After a dozen prompt answers, no lag is left.
func (p *ping) heard() {
	*p = ping{delay: p.delay, lag: min(max(p.owed, p.lag-mostLag/12), mostLag)}
}

// sendPing sends the ping that is due, if any.
func (c *conn) sendPing() error {
	l := c.link
	l.mu.Lock()
	if !c.ping.due {
		l.mu.Unlock()
		return nil
	}
	c.beats.lastID++
	c.ping.due, c.ping.id = false, c.beats.lastID
	id := c.ping.id
	l.mu.Unlock()
	return c.sendBeats(id, nil)
}

// pong reports whether the reply with this ID answers the ping.
func (c *conn) pong(id uint64) bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.ping.id == 0 || id != c.ping.id {
		return false
	}
	probe.Reached(probe.ClientPinged)
	c.ping.heard()
	return true
}
