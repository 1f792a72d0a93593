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

func limits(limit int64) (l fairshare.Limits) {
	l[fairshare.Reads] = limit
	return l
}

// take allocates units until it is rejected and returns the count.
func take(a *fairshare.Account) (n int) {
	for a.Take(fairshare.Reads, 1) == nil {
		n++
	}
	return n
}

func ops(principal string) bool { return principal == "ops" }

// Operators can still use a node that other principals have filled.
func TestOperatorsHaveAReserve(t *testing.T) {
	table := fairshare.New(limits(160), ops)
	for i := range 20 {
		take(table.Enter(string(rune('a' + i))))
	}
	assert.Zero(t, take(table.Enter("one more")))
	assert.GreaterOrEqual(t, take(table.Enter("ops")), 10)
	assert.Zero(t, take(table.Enter("one more")))
}

func TestNewPrincipalsGetCapacity(t *testing.T) {
	table := fairshare.New(limits(600), ops)
	assert.Equal(t, 600, take(table.Enter("a")), "one alone may use the maximum")
	assert.Equal(t, 300, take(table.Enter("b")))
	assert.Equal(t, 150, take(table.Enter("c")))
	var full *fairshare.FullError
	require.ErrorAs(t, table.Enter("a").Take(fairshare.Reads, 1), &full)
	assert.Equal(t, `reached the fair share limit for reads in progress on this node: 600 in use (max 600); `+
		`wait for some to finish (principal "a")`, full.Error())
	assert.Equal(t, fairshare.Usage{Used: 1050, Rejected: 4}, table.Usage(fairshare.Reads))
}

func TestProp_TotalUsageWithinCapacity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Int64Range(1, 50).Draw(t, "most")
		table := fairshare.New(limits(limit), ops)
		own := map[string]int64{}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			who := rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "who")
			n := rapid.Int64Range(-5, 5).Draw(t, "n")
			a := table.Enter(who)
			if n < 0 {
				n = max(n, -own[who])
				a.Add(fairshare.Reads, n)
			} else if a.Take(fairshare.Reads, n) != nil {
				n = 0
			}
			own[who] += n
			if own[who] == 0 {
				a.Leave()
			}
			total := own["a"] + own["b"] + own["c"] + own["d"]
			require.Equal(t, total, table.Usage(fairshare.Reads).Used)
			require.LessOrEqual(t, total, 2*limit)
			require.LessOrEqual(t, own[who], limit)
		}
	})
}

func TestPrincipalsTakeTurns(t *testing.T) {
	turns := fairshare.NewFairSemaphore(1)
	turns.Acquire("first")
	var order []string
	var all sync.WaitGroup
	synctest.Test(t, func(t *testing.T) {
		for _, who := range []string{"a", "a", "a", "b", "a", "b", "c"} {
			all.Go(func() {
				turns.Acquire(who)
				order = append(order, who)
				turns.Release()
			})
			synctest.Wait()
		}
		turns.Release()
		all.Wait()
	})
	assert.Equal(t, []string{"a", "b", "c", "a", "b", "a", "a"}, order)
}

// A principal's large responses are limited to 5% of a CPU, even with reconnects and concurrent requests.
func TestWorkForAPrincipalIsLimited(t *testing.T) {
	table, now := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }), time.Unix(1000, 0)
	work := func(principal string, took time.Duration) (wait time.Duration) {
		a := table.Enter(principal)
		defer a.Leave()
		wait, counted := a.ReserveWork(now)
		a.SettleWork(took, counted, now)
		return wait
	}
	for range 20 {
		assert.LessOrEqual(t, work("p", 10*time.Millisecond), 200*time.Millisecond, "some may be done at once")
	}
	assert.Equal(t, 40*time.Millisecond, work("p", 10*time.Millisecond), "what it takes is not known yet")
	assert.Equal(t, 240*time.Millisecond, work("p", 10*time.Millisecond))
	assert.Equal(t, 400*time.Millisecond, table.Enter("p").WorkDebt(now))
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
	table, now := fairshare.New(fairshare.DefaultLimits(), ops), time.Unix(1000, 0)
	a := table.Enter("p")
	for range 100 {
		wait, counted := a.ReserveWork(now)
		require.LessOrEqual(t, wait, time.Duration(0))
		a.SettleWork(time.Microsecond, counted, now)
	}
	made := 0
	for ; a.WorkDebt(now) <= 0; made++ {
		require.Less(t, made, 100)
		a.SettleWork(50*time.Millisecond, 0, now)
	}
	assert.Equal(t, 5, made)
	assert.LessOrEqual(t, a.WorkDebt(now.Add(2*time.Second)), time.Duration(0))
	assert.LessOrEqual(t, table.Enter("q").WorkDebt(now), time.Duration(0))
}

// A slow search must not inflate the estimate for later reads.
func TestLongSearchDoesNotDelayLaterReads(t *testing.T) {
	now := time.Unix(1000, 0)
	a := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }).Enter("p")
	_, counted := a.ReserveWork(now)
	a.SettleWork(4*time.Second, counted, now)
	now = now.Add(time.Hour)
	for range 50 {
		wait, _ := a.ReserveWork(now)
		assert.LessOrEqual(t, wait, time.Duration(0))
	}
}

func TestLargeRequestsArriveAtALimitedRate(t *testing.T) {
	const second = 1 << 20
	table, now := fairshare.New(fairshare.DefaultLimits(), ops), time.Unix(1000, 0)
	a := table.Enter("p")
	assert.LessOrEqual(t, a.ChargeBytes(second, now), time.Duration(0), "a second's worth may come at once")
	assert.Equal(t, time.Second/2, a.ChargeBytes(second/2, now))
	now = now.Add(time.Minute)
	assert.LessOrEqual(t, a.ChargeBytes(second, now), time.Duration(0))
	assert.Positive(t, a.ChargeBytes(second, now))
	assert.Zero(t, table.Enter("ops").ChargeBytes(10*second, now))
}

func TestReconnectingKeepsTheDebtAmongManyPrincipals(t *testing.T) {
	table, now := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }), time.Unix(1000, 0)
	debtor := table.Enter("debtor")
	wait := debtor.ChargeBytes(10<<20, now)
	debtor.Leave()
	for i := range 2000 {
		table.Enter(strconv.Itoa(i)).Leave()
	}
	assert.Equal(t, wait, table.Enter("debtor").ChargeBytes(0, now))
}
