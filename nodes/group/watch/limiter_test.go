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

// work runs w at full speed for span and returns the amount of work completed.
func (p *workLimiter) work(w *workload, from time.Time, span time.Duration) (done time.Duration) {
	const step = time.Millisecond
	for now := from; now.Before(from.Add(span)); done += step {
		now = now.Add(step + p.spend(w, step, now, 1))
	}
	return done
}

func TestWatchWorkIsCharged(t *testing.T) {
	p, start := newWorkLimiter(), time.Unix(1000, 0)
	greedy, modest := p.enter("greedy"), p.enter("modest")
	assert.Same(t, greedy, p.enter("greedy"))
	assert.InDelta(t, cpuShare*60, p.work(greedy, start, time.Minute).Seconds(), 2*workBurst.Seconds())
	assert.Positive(t, p.spend(greedy, 10*time.Millisecond, start.Add(time.Minute), 1))
	assert.Zero(t, p.spend(modest, 10*time.Millisecond, start.Add(time.Minute), 1), "others do not pay for it")
	assert.InDelta(t, cpuShare*60*2/3, p.work(modest, start.Add(time.Minute), time.Minute).Seconds(), 2*workBurst.Seconds(),
		"two have a third each")
	assert.Zero(t, p.spend(greedy, 10*time.Millisecond, start.Add(2*time.Minute), 1), "it was idle")
}

// A watcher that reads each event once is never throttled, at any event rate.
func TestEachEventIsFreeOnce(t *testing.T) {
	p, now := newWorkLimiter(), time.Unix(1000, 0)
	const portion = 1000
	auditor := p.enter("auditor")
	for event := uint64(portion); event < 10_000_000; event += portion {
		assert.Zero(t, p.spend(auditor, portion*eventWork, now, event))
	}
	assert.Positive(t, p.spend(auditor, workBurst+time.Millisecond, now, 0), "another of its streams examines them again")
}

func TestPrincipalsWithoutStreamsAreForgotten(t *testing.T) {
	p := newWorkLimiter()
	returns := p.enter("returns")
	p.leave(returns)
	stays := p.enter("stays")
	assert.Same(t, returns, p.enter("returns"), "below capacity, a principal cannot clear its debt by reconnecting")
	for i := range 3 * pruneThreshold {
		p.leave(p.enter(string(rune(i))))
	}
	assert.LessOrEqual(t, len(p.of), pruneThreshold)
	assert.Same(t, stays, p.enter("stays"))
}

func TestMarks(t *testing.T) {
	var seen []uint16
	marksOf("/a/b/c", func(m uint16) { seen = append(seen, m) })
	assert.Equal(t, []uint16{markOf("/a"), markOf("/a/b"), markOf("/a/b/c")}, seen)
	marksOf("", func(uint16) { t.Error("an event without a path") })
}

func TestDisconnectingDuringAPauseStartsNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, err := New(DefaultConfig())
		require.NoError(t, err)
		p := newPump(hub, Deps{Clock: clockwork.NewRealClock()}, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.closed = ctx.Done()
		p.beginSlice()
		p.work = time.Second
		orders := make(chan *lockstepv1.WatchRequest, 1)
		orders <- &lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{}}
		p.next(orders, nil)
		assert.Zero(t, p.confirmation.owed, "the request was handled")
	})
}
