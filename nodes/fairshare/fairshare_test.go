package fairshare_test

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/nodes/fairshare"
)

func newReadLimits(limit int64) (l fairshare.Limits) {
	l[fairshare.ResourceInFlightReads] = limit
	return l
}

// allocateUntilFull allocates units until it is rejected and returns the count.
func allocateUntilFull(a *fairshare.Account) (n int) {
	for a.Allocate(fairshare.ResourceInFlightReads, 1) == nil {
		n++
	}
	return n
}

func isOpsPrincipal(principal string) bool { return principal == "ops" }

// Operators can still use a node that other principals have filled.
func TestOperatorsCanUseReservedCapacity(t *testing.T) {
	table := fairshare.New(newReadLimits(160), isOpsPrincipal)
	for i := range 20 {
		allocateUntilFull(table.RefAccount(string(rune('a' + i))))
	}
	assert.Zero(t, allocateUntilFull(table.RefAccount("one more")))
	assert.GreaterOrEqual(t, allocateUntilFull(table.RefAccount("ops")), 10)
	assert.Zero(t, allocateUntilFull(table.RefAccount("one more")))
}

func TestNewPrincipalsGetCapacity(t *testing.T) {
	table := fairshare.New(newReadLimits(600), isOpsPrincipal)
	assert.Equal(t, 600, allocateUntilFull(table.RefAccount("a")), "one alone may use the maximum")
	assert.Equal(t, 300, allocateUntilFull(table.RefAccount("b")))
	assert.Equal(t, 150, allocateUntilFull(table.RefAccount("c")))
	var full *fairshare.LimitError
	require.ErrorAs(t, table.RefAccount("a").Allocate(fairshare.ResourceInFlightReads, 1), &full)
	assert.Equal(t, `reached the fair share limit for reads in progress on this node: 600 in use (max 600); `+
		`wait for some to finish (principal "a")`, full.Error())
	assert.Equal(t, fairshare.Usage{Used: 1050, RejectedCount: 4}, table.Usage(fairshare.ResourceInFlightReads))
}

func TestProp_TotalUsageWithinCapacity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Int64Range(1, 50).Draw(t, "most")
		table := fairshare.New(newReadLimits(limit), isOpsPrincipal)
		own := map[string]int64{}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			who := rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "who")
			n := rapid.Int64Range(-5, 5).Draw(t, "n")
			a := table.RefAccount(who)
			if n < 0 {
				n = max(n, -own[who])
				a.AdjustUsage(fairshare.ResourceInFlightReads, n)
			} else if a.Allocate(fairshare.ResourceInFlightReads, n) != nil {
				n = 0
			}
			own[who] += n
			if own[who] == 0 {
				a.Unref()
			}
			total := own["a"] + own["b"] + own["c"] + own["d"]
			require.Equal(t, total, table.Usage(fairshare.ResourceInFlightReads).Used)
			require.LessOrEqual(t, total, 2*limit)
			require.LessOrEqual(t, own[who], limit)
		}
	})
}

func TestSemaphoreServesPrincipalsRoundRobin(t *testing.T) {
	sem := fairshare.NewFairSemaphore(1)
	sem.Acquire("first")
	var order []string
	var all sync.WaitGroup
	synctest.Test(t, func(t *testing.T) {
		for _, who := range []string{"a", "a", "a", "b", "a", "b", "c"} {
			all.Go(func() {
				sem.Acquire(who)
				order = append(order, who)
				sem.Release()
			})
			synctest.Wait()
		}
		sem.Release()
		all.Wait()
	})
	assert.Equal(t, []string{"a", "b", "c", "a", "b", "a", "a"}, order)
}

// A principal's large responses are limited to 5% of a CPU, even with reconnects and concurrent requests.
func TestCPUTimePerPrincipalIsLimited(t *testing.T) {
	table, now := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }), time.Unix(1000, 0)
	work := func(principal string, took time.Duration) (wait time.Duration) {
		a := table.RefAccount(principal)
		defer a.Unref()
		wait, reserved := a.ReserveCPUTime(now)
		a.SettleCPUTime(took, reserved, now)
		return wait
	}
	for range 20 {
		assert.LessOrEqual(t, work("p", 10*time.Millisecond), 200*time.Millisecond, "some may be done at once")
	}
	assert.Equal(t, 40*time.Millisecond, work("p", 10*time.Millisecond), "what it takes is not known yet")
	assert.Equal(t, 240*time.Millisecond, work("p", 10*time.Millisecond))
	assert.Equal(t, 400*time.Millisecond, table.RefAccount("p").CPUDebtDelay(now))
	assert.LessOrEqual(t, work("q", time.Millisecond), time.Duration(0))
	now = now.Add(time.Minute)
	for work("p", 0) > 0 {
		now = now.Add(time.Second)
	}
	for range 1000 {
		assert.LessOrEqual(t, work("p", 50*time.Microsecond), time.Duration(0), "small responses are not charged")
	}
}

// A response that costs more than estimated must delay the next one, because clients can lower the
// estimate by sending cheap requests.
func TestCostlyResponseDelaysNext(t *testing.T) {
	table, now := fairshare.New(fairshare.DefaultLimits(), isOpsPrincipal), time.Unix(1000, 0)
	a := table.RefAccount("p")
	for range 100 {
		wait, reserved := a.ReserveCPUTime(now)
		require.LessOrEqual(t, wait, time.Duration(0))
		a.SettleCPUTime(time.Microsecond, reserved, now)
	}
	made := 0
	for ; a.CPUDebtDelay(now) <= 0; made++ {
		require.Less(t, made, 100)
		a.SettleCPUTime(50*time.Millisecond, 0, now)
	}
	assert.Equal(t, 5, made)
	assert.LessOrEqual(t, a.CPUDebtDelay(now.Add(2*time.Second)), time.Duration(0))
	assert.LessOrEqual(t, table.RefAccount("q").CPUDebtDelay(now), time.Duration(0))
}

// A slow search must not inflate the estimate for later reads.
func TestLongSearchDoesNotDelayLaterReads(t *testing.T) {
	now := time.Unix(1000, 0)
	a := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }).RefAccount("p")
	_, reserved := a.ReserveCPUTime(now)
	a.SettleCPUTime(4*time.Second, reserved, now)
	now = now.Add(time.Hour)
	for range 50 {
		wait, _ := a.ReserveCPUTime(now)
		assert.LessOrEqual(t, wait, time.Duration(0))
	}
}

func TestLargeRequestBytesAreRateLimited(t *testing.T) {
	const second = 1 << 20
	table, now := fairshare.New(fairshare.DefaultLimits(), isOpsPrincipal), time.Unix(1000, 0)
	a := table.RefAccount("p")
	assert.LessOrEqual(t, a.ChargeRequestBytes(second, now), time.Duration(0), "a second's worth may come at once")
	assert.Equal(t, time.Second/2, a.ChargeRequestBytes(second/2, now))
	now = now.Add(time.Minute)
	assert.LessOrEqual(t, a.ChargeRequestBytes(second, now), time.Duration(0))
	assert.Positive(t, a.ChargeRequestBytes(second, now))
	assert.Zero(t, table.RefAccount("ops").ChargeRequestBytes(10*second, now))
}

func TestRateLimitDebtSurvivesReconnectAndPruning(t *testing.T) {
	table, now := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }), time.Unix(1000, 0)
	debtor := table.RefAccount("debtor")
	wait := debtor.ChargeRequestBytes(10<<20, now)
	debtor.Unref()
	for i := range 2000 {
		table.RefAccount(strconv.Itoa(i)).Unref()
	}
	assert.Equal(t, wait, table.RefAccount("debtor").ChargeRequestBytes(0, now))
}
