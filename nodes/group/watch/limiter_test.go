package watch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// runAtFullSpeed runs w at full speed for span and returns the amount of work completed.
func (l *cpuLimiter) runAtFullSpeed(w *principalThrottle, from time.Time, span time.Duration) (done time.Duration) {
	const step = time.Millisecond
	for now := from; now.Before(from.Add(span)); done += step {
		now = now.Add(step + l.chargeCPU(w, step, now, 1))
	}
	return done
}

func TestCPUShareIsEnforcedPerPrincipal(t *testing.T) {
	p, start := newCPULimiter(), time.Unix(1000, 0)
	greedy, modest := p.registerStream("greedy"), p.registerStream("modest")
	assert.Same(t, greedy, p.registerStream("greedy"))
	assert.InDelta(t, principalCPUShare*60, p.runAtFullSpeed(greedy, start, time.Minute).Seconds(), 2*cpuTimeBurst.Seconds())
	assert.Positive(t, p.chargeCPU(greedy, 10*time.Millisecond, start.Add(time.Minute), 1))
	assert.Zero(t, p.chargeCPU(modest, 10*time.Millisecond, start.Add(time.Minute), 1), "others do not pay for it")
	assert.InDelta(t, principalCPUShare*60*2/3, p.runAtFullSpeed(modest, start.Add(time.Minute), time.Minute).Seconds(),
		2*cpuTimeBurst.Seconds(),
		"two have a third each")
	assert.Zero(t, p.chargeCPU(greedy, 10*time.Millisecond, start.Add(2*time.Minute), 1), "it was idle")
}

// A watcher that reads each event once is never throttled, at any event rate.
func TestReadingEachEventOnceIsNotThrottled(t *testing.T) {
	p, now := newCPULimiter(), time.Unix(1000, 0)
	const portion = 1000
	auditor := p.registerStream("auditor")
	for event := uint64(portion); event < 10_000_000; event += portion {
		assert.Zero(t, p.chargeCPU(auditor, portion*cpuCreditPerEvent, now, event))
	}
	assert.Positive(t, p.chargeCPU(auditor, cpuTimeBurst+time.Millisecond, now, 0), "another of its streams examines them again")
}

func TestPrincipalsWithoutStreamsArePruned(t *testing.T) {
	p := newCPULimiter()
	returns := p.registerStream("returns")
	p.unregisterStream(returns)
	stays := p.registerStream("stays")
	assert.Same(t, returns, p.registerStream("returns"), "below capacity, a principal cannot clear its debt by reconnecting")
	for i := range 3 * principalPruneThreshold {
		p.unregisterStream(p.registerStream(string(rune(i))))
	}
	assert.LessOrEqual(t, len(p.throttlesByPrincipal), principalPruneThreshold)
	assert.Same(t, stays, p.registerStream("stays"))
}

func TestPrefixBuckets(t *testing.T) {
	var seen []uint16
	forEachPrefixBucket("/a/b/c", func(m uint16) { seen = append(seen, m) })
	assert.Equal(t, []uint16{prefixBucket("/a"), prefixBucket("/a/b"), prefixBucket("/a/b/c")}, seen)
	forEachPrefixBucket("", func(uint16) { t.Error("an event without a path") })
}

func TestDisconnectWhileThrottledSkipsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, err := New(DefaultConfig())
		require.NoError(t, err)
		p := newEventPump(hub, Deps{Clock: clockwork.NewRealClock()}, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.connClosedCh = ctx.Done()
		p.beginTimeSlice()
		p.unchargedCPU = time.Second
		requests := make(chan *lockstepv1.WatchRequest, 1)
		requests <- &lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{}}
		p.awaitWork(requests, nil)
		assert.Zero(t, p.freshnessCheck.pendingRequests, "the request was handled")
	})
}
