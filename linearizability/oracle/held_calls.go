package oracle

import (
	"fmt"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// returned records a successful call's result, or checks that its error was justified.
func (k *validityTracker) returned(l history.Line, e history.Return) {
	begun := k.calls[e.Op]
	c, known := begun.Event.(history.Call)
	if !known {
		return
	}
	delete(k.calls, e.Op)
	if e.Outcome == history.OutcomeOK {
		k.got(l, c, e)
		return
	}
	s := k.tenants[clientSession{c.Client, c.Session}]
	switch e.Error {
	case "ErrSessionExpired":
		if s != nil && s.had {
			k.checked()
			k.broke([]uint64{begun.Seq, l.Seq}, "%s got ErrSessionExpired, but session %d is alive: %s",
				c.Worker, c.Session, e.Detail)
		}
	case "ErrRevoked":
		if (c.Operation == history.OpAcquire || c.Operation == history.OpTry) && c.AdditionalLocks == "" {
			k.checkRevokedAcquire(begun, l, c)
		}
	case "ErrCircuitOpen":
		k.checked()
		keeps := c.Operation == history.OpRelease || c.Operation == history.OpExtendLease || c.Operation == history.OpReleaseLease
		if keeps || c.Operation == history.OpAcquire && c.Wait < 0 && c.Timeout == 0 {
			k.broke([]uint64{begun.Seq, l.Seq}, "%s: the circuit breaker rejected %v, which should be exempt: %s", c.Worker, c.Operation, e.Detail)
		}
	case "ErrTimeout", "ErrUnavailable":
		if e.Outcome != history.OutcomeClosed && (c.Operation == history.OpAcquire || c.Operation == history.OpConvert) {
			k.inTime(begun, l, c, e)
		}
	}
}

// got records the sessions and grants that the application received.
func (k *validityTracker) got(l history.Line, c history.Call, e history.Return) {
	switch c.Operation { //nolint:exhaustive // other operations return no session or grant
	case history.OpOpenSession:
		if s := k.tenants[clientSession{c.Client, e.Session}]; s != nil {
			s.had = !c.HTTP // the workload manages HTTP sessions itself
		}
	case history.OpAcquire, history.OpTry:
		for i := range 1 + len(e.AdditionalGrants.Items()) {
			g := k.grant(e.Part(i).Token)
			g.had[c.Worker], g.yields[c.Worker] = l.At, c.YieldDelay
		}
	}
}

// premature describes a call that timed out before its deadline.
type premature struct {
	client     string
	begun, end history.Line
	says       string
}

// inTime checks that a call did not time out before its wait limit, context deadline or request timeout.
func (k *validityTracker) inTime(begun, l history.Line, c history.Call, e history.Return) {
	if e.Error == "ErrUnavailable" && k.requestTimeout == 0 {
		return // the request timeout is unlimited or unknown
	}
	const ever = time.Duration(1<<63 - 1)
	bound := ever
	if c.Timeout > 0 {
		bound = c.Timeout
	}
	if e.Error == "ErrTimeout" && c.Wait >= 0 {
		bound = min(bound, c.Wait)
	}
	if e.Error == "ErrUnavailable" {
		bound = min(bound, k.requestTimeout)
	}
	k.checked()
	if waited := l.At - begun.At; time.Duration(float64(waited)*k.rate) < bound-k.lag {
		says := fmt.Sprintf("%s timed out after %v, expected at least %v: %s", c.Worker, waited, bound, e.Detail)
		if bound == ever {
			says = fmt.Sprintf("%s timed out after %v with no timeout set: %s", c.Worker, waited, e.Detail)
		}
		k.premature = append(k.premature, premature{c.Client, begun, l, says})
	}
}

// reportPremature reports calls that timed out early, except during client shutdown.
func (k *validityTracker) reportPremature() {
	for _, h := range k.premature {
		stops := func(at time.Duration) bool { return at >= h.begun.At && at <= h.end.At+k.lag }
		if !slices.ContainsFunc(k.closed[h.client], stops) {
			k.broke([]uint64{h.begun.Seq, h.end.Seq}, "%s", h.says)
		}
	}
}
