package serve

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
)

func TestRequestQuotaIsFullAfterARejectedBurst(t *testing.T) {
	const quota = 100
	var limiter quotaLimiter
	start := time.Unix(1, 0)
	percentAfter := func(d time.Duration) float64 {
		r := capacity.UsageReport{}
		limiter.measureCapacity(r, start.Add(d))
		return r[capacity.RequestQuota].Percent()
	}
	require.Zero(t, limiter.takeTokens("a", quota, quota, 1, start))
	require.True(t, limiter.isNearlyExhausted("a", quota, start))
	require.Less(t, percentAfter(0), 50.0, "nothing was rejected yet")
	require.Positive(t, limiter.takeTokens("a", quota, 1, 1, start))
	require.GreaterOrEqual(t, percentAfter(15*time.Second), 100.0)
	require.Less(t, percentAfter(time.Minute), 50.0)
}
