package oracle

import (
	"fmt"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// checkReturn records a successful call's result, or checks that its error was justified.
func (rc *retentionChecker) checkReturn(l history.Line, e history.Return) {
	callLine := rc.callsByOp[e.Op]
	c, known := callLine.Event.(history.Call)
	if !known {
		return
	}
	delete(rc.callsByOp, e.Op)
	if e.Outcome == history.OutcomeOK {
		rc.recordSuccess(l, c, e)
		return
	}
	s := rc.clientSessions[clientSessionKey{c.Client, c.Session}]
	switch e.Error {
	case "ErrSessionExpired":
		if s != nil && s.isReturnedToApp {
			rc.countCheck()
			rc.reportViolation([]uint64{callLine.Seq, l.Seq}, "%s got ErrSessionExpired, but session %d is alive: %s",
				c.Worker, c.Session, e.Detail)
		}
	case "ErrRevoked":
		if (c.Operation == history.OpAcquire || c.Operation == history.OpTryAcquire) && c.AdditionalLocks == "" {
			rc.checkRevokedAcquire(callLine, l, c)
		}
	case "ErrCircuitOpen":
		rc.countCheck()
		isMaintenance := c.Operation == history.OpRelease || c.Operation == history.OpExtendLease || c.Operation == history.OpReleaseLease
		if isMaintenance || c.Operation == history.OpAcquire && c.Wait < 0 && c.Timeout == 0 {
			rc.reportViolation([]uint64{callLine.Seq, l.Seq},
				"%s: the circuit breaker rejected %v, which should be exempt: %s", c.Worker, c.Operation, e.Detail)
		}
	case "ErrTimeout", "ErrUnavailable":
		if e.Outcome != history.OutcomeClosed && (c.Operation == history.OpAcquire || c.Operation == history.OpConvert) {
			rc.checkTimeout(callLine, l, c, e)
		}
	}
}

// recordSuccess records the sessions and grants that the application received.
func (rc *retentionChecker) recordSuccess(l history.Line, c history.Call, e history.Return) {
	switch c.Operation { //nolint:exhaustive // other operations return no session or grant
	case history.OpOpenSession:
		if s := rc.clientSessions[clientSessionKey{c.Client, e.Session}]; s != nil {
			s.isReturnedToApp = !c.HTTP // the workload manages HTTP sessions itself
		}
	case history.OpAcquire, history.OpTryAcquire:
		for i := range 1 + len(e.AdditionalGrants.Items()) {
			g := rc.ensureGrant(e.ForLock(i).Token)
			g.workerReceivedAt[c.Worker], g.yieldDelays[c.Worker] = l.At, c.YieldDelay
			if !c.HTTP { // the workload manages HTTP sessions itself
				rc.recordBlockStart(l, c, e.Session, g)
			}
		}
	}
}

type earlyCallTimeout struct {
	client               string
	callLine, returnLine history.Line
	message              string
}

// checkTimeout checks that a call did not time out before its wait limit, context deadline or request timeout.
func (rc *retentionChecker) checkTimeout(callLine, l history.Line, c history.Call, e history.Return) {
	if e.Error == "ErrUnavailable" && rc.requestTimeout == 0 {
		return // the request timeout is unlimited or unknown
	}
	const noTimeout = time.Duration(1<<63 - 1)
	timeout := noTimeout
	if c.Timeout > 0 {
		timeout = c.Timeout
	}
	if e.Error == "ErrTimeout" && c.Wait >= 0 {
		timeout = min(timeout, c.Wait)
	}
	if e.Error == "ErrUnavailable" {
		timeout = min(timeout, rc.requestTimeout)
	}
	rc.countCheck()
	if waited := l.At - callLine.At; time.Duration(float64(waited)*rc.maxClockRate) < timeout-rc.maxRecordingLag {
		message := fmt.Sprintf("%s timed out after %v, expected at least %v: %s", c.Worker, waited, timeout, e.Detail)
		if timeout == noTimeout {
			message = fmt.Sprintf("%s timed out after %v with no timeout set: %s", c.Worker, waited, e.Detail)
		}
		rc.earlyTimeouts = append(rc.earlyTimeouts, earlyCallTimeout{c.Client, callLine, l, message})
	}
}

func (rc *retentionChecker) reportEarlyTimeouts() {
	for _, early := range rc.earlyTimeouts {
		isDuringCall := func(closedAt time.Duration) bool {
			return closedAt >= early.callLine.At && closedAt <= early.returnLine.At+rc.maxRecordingLag
		}
		if !slices.ContainsFunc(rc.clientCloseTimes[early.client], isDuringCall) {
			rc.reportViolation([]uint64{early.callLine.Seq, early.returnLine.Seq}, "%s", early.message)
		}
	}
}
