package capacity

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSharedUsageIsFullIffTopConsumerIsRejected(t *testing.T) {
	const total = 40
	for _, factor := range []int64{1, 3} {
		for used := range int64(total + 5) { // operators may exceed the total
			for own := range 4 * used {
				r := UsageReport{}
				r.ObserveFairShare(Locks, PrincipalConsumer("a", own), used, total, factor)
				rejected := own+1 > factor*(total-used-1)
				require.Equal(t, rejected, r[Locks].Percent() >= 100, "factor %d, %d of %d: %+v", factor, own, used, r[Locks])
			}
		}
	}
}

func TestReportKeepsConsumerClosestToLimit(t *testing.T) {
	r := UsageReport{}
	r.Observe(LockQuota, PrincipalConsumer("unlimited", 5000), 0)
	require.Empty(t, r)
	r.Observe(LockQuota, PrincipalConsumer("idle", 0), 10)
	r.Observe(LockQuota, PrincipalConsumer("small", 9), 10)
	r.Observe(LockQuota, PrincipalConsumer("large", 500), 1000)
	require.Equal(t, Usage{Used: 9, Limit: 10, TopConsumer: "principal small"}, r[LockQuota])
}
