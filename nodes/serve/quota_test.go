package serve

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestQuotaKeepsADebtLargerThanItsBucket(t *testing.T) {
	var m quotaLimiter
	now := time.Unix(1000, 0)
	assert.Zero(t, m.take("p", 10, 59, 1, now))
	assert.Equal(t, 5*time.Second, m.take("p", 10, 1, 1, now))
	now = now.Add(3 * time.Second)
	for i := range 2 * pruneBucketsAt {
		m.take(strconv.Itoa(i), 10, 0, 1, now)
	}
	assert.LessOrEqual(t, len(m.buckets), pruneBucketsAt, "full buckets are dropped")
	assert.Equal(t, 2*time.Second, m.take("p", 10, 1, 1, now), "a debt is not")
	assert.Equal(t, 200*time.Millisecond, m.take("p", 100, 1, 1, now), "a new quota applies at once")
}
