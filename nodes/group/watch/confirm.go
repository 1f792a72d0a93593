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
	return cmp.Or(time.Duration(set.GetConfirmIntervalMs())*time.Millisecond, defaultConfirmInterval)
}

// confirmation tracks a check that a stream's watches are up to date. Progress reports are not enough,
// because a partitioned node looks the same as an idle one. Events keep flowing while the check runs.
type confirmation struct {
	state confirmState
	// owed is the number of outstanding confirmation requests.
	owed int
	// proof receives the result of Deps.Confirm. It is only used while the state is confirmProving.
	proof chan *lockstepv1.Problem
	// end is the event sequence number that the stream must reach before it sends the confirmation. It
	// is only used while the state is confirmSending.
	end uint64
	// These fields are set if the watcher receives periodic confirmations. due fires when the next
	// confirmation is needed, and maxAge is passed to Deps.Confirm.
	due    <-chan time.Time
	maxAge time.Duration
}

type confirmState uint8

const (
	confirmIdle confirmState = iota
	// confirmProving means that the node is catching up with the leader.
	confirmProving
	// confirmSending means that the stream is catching up with the node.
	confirmSending
)

// confirm sends the pending confirmation once the stream has caught up, and starts the next check if
// one is needed.
func (p *pump) confirm() error {
	c := &p.confirmation
	caughtUp := p.cursor >= c.end || len(p.watches) == 0
	if c.state == confirmSending && caughtUp {
		if c.due != nil {
			p.reportProgress() // a short-lived stream might never get a periodic report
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

// proved handles the result of Deps.Confirm.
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
