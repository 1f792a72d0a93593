package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// clusterToken identifies a grant. Tokens and session IDs are only unique within a cluster.
type clusterToken struct {
	cluster string
	token   uint64
}

// revocableGrant tracks what may delay the release of a grant that the Go client holds.
type revocableGrant struct {
	clusterToken
	path    string
	session uint64
	// holders has the worker of each unreleased acquisition.
	holders []string
	// isDelivered is set once a call has returned the grant.
	isDelivered bool
	// maxYieldDelay is the longest yield that those calls asked for.
	maxYieldDelay time.Duration
	// revokedAt is when the revocation was logged, and noticedAt is a time at which the client had seen it.
	revokedAt, noticedAt time.Duration
	revokedSeq           uint64
	releasedAt           time.Duration
}

// revokedGrantChecker checks that a client gives up a revoked grant once the application has
// released it. Retention checks that it does not do so earlier.
type revokedGrantChecker struct {
	*Assessment
	maxClockRate float64
	stability    stabilityTracker
	callsByOp    map[uint64]history.Call
	// A converted grant appears in grants under each of its tokens.
	grants map[clusterToken]*revocableGrant
	// pending lists the revoked grants that have not ended.
	pending []*revocableGrant
}

func checkRevokedGrantsAreReleased(log *history.Log, a *Assessment) {
	c := revokedGrantChecker{
		Assessment: a, maxClockRate: 1 + maxClockDrift(log.Header()),
		callsByOp: map[uint64]history.Call{}, grants: map[clusterToken]*revocableGrant{},
	}
	for _, l := range log.Lines {
		c.stability.handleEvent(l)
		switch e := l.Event.(type) {
		case history.Call:
			c.recordCall(l, e)
		case history.Return:
			c.recordReturn(l, e)
		case history.Entry:
			c.applyEntry(l, e)
		case history.Epoch, history.DataLoss:
			c.pending = slices.DeleteFunc(c.pending, func(g *revocableGrant) bool { return g.cluster == l.Cluster })
		case history.HeartbeatAck:
			c.pending = slices.DeleteFunc(c.pending, func(g *revocableGrant) bool { return c.reportIfOverdue(l, e, g) })
		}
	}
}

func (c *revokedGrantChecker) recordCall(l history.Line, call history.Call) {
	c.callsByOp[call.Op] = call
	g := c.grants[clusterToken{l.Cluster, call.Token}]
	if g == nil || call.Operation != history.OpRelease {
		return
	}
	if i := slices.IndexFunc(g.holders, func(worker string) bool { return isSameWorker(worker, call.Worker) }); i >= 0 {
		g.holders = slices.Delete(g.holders, i, i+1)
		g.releasedAt = l.At
	}
}

func (c *revokedGrantChecker) recordReturn(l history.Line, e history.Return) {
	call := c.callsByOp[e.Op]
	delete(c.callsByOp, e.Op)
	if e.Outcome != history.OutcomeOK || call.HTTP || call.Operation != history.OpAcquire && call.Operation != history.OpTryAcquire {
		return
	}
	for i := range 1 + len(e.AdditionalGrants.Items()) {
		g := getOrCreate(c.grants, clusterToken{l.Cluster, e.ForLock(i).Token})
		g.isDelivered, g.holders = true, append(g.holders, call.Worker)
		g.maxYieldDelay = max(g.maxYieldDelay, call.YieldDelay)
	}
}

func (c *revokedGrantChecker) applyEntry(l history.Line, e history.Entry) {
	for _, change := range e.Changes {
		key := clusterToken{l.Cluster, change.Token}
		switch change.Kind { //nolint:exhaustive // other changes do not affect revocations
		case history.ChangeConverted:
			c.grants[key] = getOrCreate(c.grants, clusterToken{l.Cluster, change.PreviousToken})
		case history.ChangeRevoking:
			g := getOrCreate(c.grants, key)
			g.clusterToken, g.path, g.session, g.revokedAt, g.revokedSeq = key, change.Path, change.Session, l.At, l.Seq
			c.pending = append(c.pending, g)
			c.Checks++
		case history.ChangeGrantEnded:
			c.pending = slices.DeleteFunc(c.pending, func(g *revocableGrant) bool { return g.clusterToken == key })
		}
	}
}

// reportIfOverdue checks a revoked grant whenever its client proves that the session is alive.
//
// The client waits for the yield callback, then for the application. It starts no later
// than the first heartbeat that finds its grants up to date. Its acknowledgment then needs a leader, which
// takes at most maxFailoverTime without faults.
func (c *revokedGrantChecker) reportIfOverdue(l history.Line, ack history.HeartbeatAck, g *revocableGrant) (isReported bool) {
	if l.Cluster != g.cluster || ack.Session != g.session || ack.GrantsOutdated || ack.SentAt <= g.revokedAt {
		return false
	}
	g.noticedAt = cmp.Or(g.noticedAt, l.At)
	limit := time.Duration(float64(g.maxYieldDelay)*c.maxClockRate) + maxFailoverTime
	waited := l.At - max(g.noticedAt, g.releasedAt)
	if !g.isDelivered || len(g.holders) > 0 || waited <= limit || !c.stability.wasStableFor(ack.Client, l.At, limit) {
		return false
	}
	c.reportViolation([]uint64{g.revokedSeq, l.Seq}, "%s: %s still holds the revoked token %d %v after its release (limit %v)",
		g.path, ack.Client, g.token, waited.Round(time.Millisecond), limit.Round(time.Millisecond))
	return true
}
