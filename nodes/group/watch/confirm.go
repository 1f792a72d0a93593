package watch

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	defaultFreshnessInterval = 5 * time.Second
	minFreshnessInterval     = 250 * time.Millisecond
)

func freshnessCheckInterval(set *lockstepv1.WatchSet) time.Duration {
	return cmp.Or(time.Duration(set.GetConfirmIntervalMs())*time.Millisecond, defaultFreshnessInterval)
}

// freshnessCheck tracks a check that a stream's watches are up to date. Progress reports are not enough,
// because a partitioned node looks the same as an idle one. Events keep flowing while the check runs.
type freshnessCheck struct {
	state           freshnessCheckState
	pendingRequests int
	// resultCh receives the result of Deps.ConfirmUpToDate. It is only used while the state is
	// freshnessNodeCatchingUp.
	resultCh chan *lockstepv1.Problem
	// targetSeq is the event sequence number that the stream must reach before it sends the confirmation. It
	// is only used while the state is freshnessStreamCatchingUp.
	targetSeq uint64
	// These fields are set if the watcher receives periodic confirmations. nextCheckCh fires when the next
	// confirmation is needed, and maxAge is passed to Deps.ConfirmUpToDate.
	nextCheckCh <-chan time.Time
	maxAge      time.Duration
}

type freshnessCheckState uint8

const (
	freshnessIdle freshnessCheckState = iota
	freshnessNodeCatchingUp
	freshnessStreamCatchingUp
)

// advanceFreshnessCheck sends the pending confirmation once the stream has caught up, and starts the next check if
// one is needed.
func (p *eventPump) advanceFreshnessCheck() error {
	c := &p.freshnessCheck
	caughtUp := p.cursorSeq >= c.targetSeq || len(p.watchesByID) == 0
	if c.state == freshnessStreamCatchingUp && caughtUp && len(p.positionCheck.waiting) == 0 {
		if c.nextCheckCh != nil {
			p.reportProgress() // a short-lived stream might never get a periodic report
		}
		confirmed := &lockstepv1.WatchConfirmed{AclVersion: p.deps.ACLVersion()}
		p.sendFreshnessResponse(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Confirmed{Confirmed: confirmed}})
	}
	if c.state == freshnessIdle && c.pendingRequests > 0 {
		resultCh := make(chan *lockstepv1.Problem, 1)
		c.state, c.resultCh = freshnessNodeCatchingUp, resultCh
		go func() { resultCh <- p.deps.ConfirmUpToDate(c.maxAge) }()
	}
	return p.flush()
}

func (p *eventPump) handleFreshnessResult(problem *lockstepv1.Problem) {
	if problem != nil {
		p.sendFreshnessResponse(&lockstepv1.WatchFrame{Body: &lockstepv1.WatchFrame_Unconfirmed{Unconfirmed: problem}})
		return
	}
	p.freshnessCheck.state, p.freshnessCheck.targetSeq = freshnessStreamCatchingUp, p.hub.nextEventSeq()
}

func (p *eventPump) sendFreshnessResponse(response *lockstepv1.WatchFrame) {
	p.bufferFrame(response)
	p.freshnessCheck.state = freshnessIdle
	p.freshnessCheck.pendingRequests--
}
