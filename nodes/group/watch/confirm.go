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

// freshnessCheck tracks a check that a stream's watches are up to date. Progress reports are not enough,
// because a partitioned node looks the same as an idle one. Events keep flowing while the check runs.
type freshnessCheck struct {
	state           confirmState
	pendingRequests int
	// resultCh receives the result of Deps.ConfirmUpToDate. It is only used while the state is confirmAwaitingNode.
	resultCh chan *lockstepv1.Problem
	// targetSeq is the event sequence number that the stream must reach before it sends the confirmation. It
	// is only used while the state is confirmAwaitingStream.
	targetSeq uint64
	// These fields are set if the watcher receives periodic confirmations. periodicCh fires when the next
	// confirmation is needed, and maxAge is passed to Deps.ConfirmUpToDate.
	periodicCh <-chan time.Time
	maxAge     time.Duration
}

type confirmState uint8

const (
	confirmIdle confirmState = iota
	// confirmAwaitingNode means that the node is catching up with the leader.
	confirmAwaitingNode
	// confirmAwaitingStream means that the stream is catching up with the node.
	confirmAwaitingStream
)

// advanceConfirmation sends the pending confirmation once the stream has caught up, and starts the next check if
// one is needed.
func (p *eventPump) advanceConfirmation() error {
	c := &p.freshness
	caughtUp := p.cursorSeq >= c.targetSeq || len(p.watchesByID) == 0
	if c.state == confirmAwaitingStream && caughtUp {
		if c.periodicCh != nil {
			p.reportProgress() // a short-lived stream might never get a periodic report
		}
		confirmed := &lockstepv1.WatchConfirmed{AclVersion: p.deps.ACLVersion()}
		p.respondToConfirm(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Confirmed{Confirmed: confirmed}})
	}
	if c.state == confirmIdle && c.pendingRequests > 0 {
		resultCh := make(chan *lockstepv1.Problem, 1)
		c.state, c.resultCh = confirmAwaitingNode, resultCh
		go func() { resultCh <- p.deps.ConfirmUpToDate(c.maxAge) }()
	}
	return p.flush()
}

func (p *eventPump) handleConfirmResult(problem *lockstepv1.Problem) {
	if problem != nil {
		p.respondToConfirm(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Unconfirmed{Unconfirmed: problem}})
		return
	}
	p.freshness.state, p.freshness.targetSeq = confirmAwaitingStream, p.hub.nextEventSeq()
}

func (p *eventPump) respondToConfirm(response *lockstepv1.WatchFrame) {
	p.bufferFrame(response)
	p.freshness.state = confirmIdle
	p.freshness.pendingRequests--
}
