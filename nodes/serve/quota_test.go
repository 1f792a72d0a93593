package serve

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

func TestQuotaDebtCanExceedBucketSize(t *testing.T) {
	var m quotaLimiter
	now := time.Unix(1000, 0)
	assert.Zero(t, m.takeTokens("p", 10, 59, 1, now))
	assert.Equal(t, 5*time.Second, m.takeTokens("p", 10, 1, 1, now))
	now = now.Add(3 * time.Second)
	for i := range 2 * bucketPruneThreshold {
		m.takeTokens(strconv.Itoa(i), 10, 0, 1, now)
	}
	assert.LessOrEqual(t, len(m.buckets), bucketPruneThreshold, "full buckets are dropped")
	assert.Equal(t, 2*time.Second, m.takeTokens("p", 10, 1, 1, now), "a debt is not")
	assert.Equal(t, 200*time.Millisecond, m.takeTokens("p", 100, 1, 1, now), "a new quota applies at once")
}

func TestGatewayRejectionsUseQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, in := &Server{clocks: clocks.AllMonotonic(), accessControl: nobodyIsOperator{}}, newGatewayInbox(transport.Peer{Principal: "p"})
		s.acl.Store(&cachedACL{ACL: authz.ACL{Quotas: []authz.Quota{{Principal: "p", Requests: 10}}}})
		c := s.newCaller(&clientConn{
			key: connKey{principal: "p"}, usageAccount: fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p"),
		}, in)
		c.gatewayInbox = in
		for range 10 {
			assert.NoError(t, c.ChargeRequest())
		}
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, ProblemOf(c.ChargeRequest()).GetCode())
		assert.EqualValues(t, 11, s.RequestCount())
	})
}
