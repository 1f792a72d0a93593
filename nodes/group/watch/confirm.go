package watch

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	defaultConfirmInterval = 5 * time.Second
	minConfirmInterval     = 250 * time.Millisecond
)

func confirmInterval(set *lockstepv1.WatchSet) time.Duration {
	return cmp.Or(time.Duration(set.GetConfirmMs())*time.Millisecond, defaultConfirmInterval)
}

// confirmation proves to a watcher that its watches are current. Progress reports cannot, because a node that is cut off is as
// silent as an idle one. Events continue to flow during the proof.
type confirmation struct {
	state confirmState
	// owed counts the responses that the watcher waits for.
	owed int
	// proof delivers the result of Deps.Confirm, in confirmProving.
	proof chan *lockstepv1.Problem
	// end is the number after the last event that must precede the response, in confirmSending.
	end uint64
	// due and maxAge are set if the watcher gets confirmations without asking.
	due    <-chan time.Time
	maxAge time.Duration
}

type confirmState uint8

const (
	confirmIdle confirmState = iota
	// confirmProving: the node catches up with the leader.
	confirmProving
	// confirmSending: the stream catches up with the node.
	confirmSending
)

// confirm sends a confirmation whose events have all been sent, and begins the next proof.
func (p *pump) confirm() error {
	c := &p.confirmation
	caughtUp := p.cursor >= c.end || len(p.watches) == 0
	if c.state == confirmSending && caughtUp {
		if c.due != nil {
			p.reportProgress() // a stream that is reopened often never reaches its periodic report
		}
		confirmed := &lockstepv1.WatchConfirmed{AclVersion: p.deps.ACLVersion()}
		p.respondToConfirm(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Confirmed{Confirmed: confirmed}})
	}
	if c.state == confirmIdle && c.owed > 0 {
		proof := make(chan *lockstepv1.Problem, 1)
		c.state, c.proof = confirmProving, proof
		go func() { proof <- p.deps.Confirm(c.maxAge) }()
	}
	return p.flush()
}

// proved handles the result of a proof.
func (p *pump) proved(problem *lockstepv1.Problem) {
	if problem != nil {
		p.respondToConfirm(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Unconfirmed{Unconfirmed: problem}})
		return
	}
	p.confirmation.state, p.confirmation.end = confirmSending, p.hub.end()
}

func (p *pump) respondToConfirm(response *lockstepv1.WatchFrame) {
	p.send(response)
	p.confirmation.state = confirmIdle
	p.confirmation.owed--
}
