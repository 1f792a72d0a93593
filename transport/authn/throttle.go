package authn

import (
	"context"
	"hash/crc32"
	"time"

	"lockstep/internal/ratelimit"
)

// ResponseCost is the relative cost of responding to an unauthenticated request.
type ResponseCost int

const (
	// CostRejection is the cost of a short response.
	CostRejection ResponseCost = 1
	// CostReconnect is the cost of a response that closes the connection. It is set so that the
	// resulting reconnects use at most half of the host's handshake limit.
	CostReconnect ResponseCost = 8
	// CostWebUI is the cost of sending the web UI.
	CostWebUI ResponseCost = 32

	// maxHostCostPerSecond is the rate limit for each host, in ResponseCost units. maxTotalCostPerSecond is the limit
	// for all hosts combined.
	maxHostCostPerSecond  = 1024
	maxTotalCostPerSecond = 4 * maxHostCostPerSecond
	// maxThrottleDelay is the maximum time to wait for either the per-host budget or the total budget.
	maxThrottleDelay = 4 * time.Second
)

// unauthenticatedLimiter limits the responses to unauthenticated requests.
type unauthenticatedLimiter struct {
	totalBucket ratelimit.TokenBucket
	// Hosts share a bucket if their addresses have the same hash.
	hostBuckets [256]ratelimit.TokenBucket
}

// Throttle delays the response to a request without valid credentials. Gateways apply this limit only
// after checking credentials, because blocking an address or connection that belongs to a proxy would
// lock out all of the proxy's users.
//
// Throttle returns false if the backlog is too long, ctx is canceled or the connection closes. The
// gateway should then send at most a short error.
func (c *GatewayConn) Throttle(ctx context.Context, cost ResponseCost) bool {
	budget := &c.auth.unauthenticatedLimiter
	host := &budget.hostBuckets[byte(crc32.ChecksumIEEE(c.host.Addr().AsSlice()))]
	return c.awaitBudget(ctx, host, maxHostCostPerSecond, cost) && c.awaitBudget(ctx, &budget.totalBucket, maxTotalCostPerSecond, cost)
}

func (c *GatewayConn) awaitBudget(ctx context.Context, bucket *ratelimit.TokenBucket, perSecond float64, cost ResponseCost) bool {
	clock, limit := c.auth.deps.Clock, ratelimit.Limit{PerSecond: perSecond, Burst: perSecond}
	wait := bucket.Take(limit, float64(cost), clock.Now())
	if wait == 0 {
		return true
	}
	if wait > maxThrottleDelay { // refund the cost, so that throttling ends soon after a flood
		bucket.Take(limit, -float64(cost), clock.Now())
	}
	timer := clock.NewTimer(min(wait, maxThrottleDelay))
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return wait <= maxThrottleDelay
	case <-ctx.Done():
	case <-c.closedCh:
	}
	return false
}
