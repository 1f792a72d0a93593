package serve

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// mono runs in virtual time inside a synctest bubble.
var mono = clocks.Steady().Mono

// noOperator treats no principal as an operator.
type noOperator struct{ Operators }

func (noOperator) Operator(string) bool { return false }

// paced returns a function that creates requests for one principal, each on a separate stream.
func paced(t *testing.T) (stream func(ctx context.Context) *request) {
	t.Helper()
	s := &Server{operators: noOperator{}, largeSlots: fairshare.NewFairSemaphore(1), clocks: clocks.Steady()}
	account := fairshare.New(fairshare.DefaultLimits(), nobody).Enter("p")
	return func(ctx context.Context) *request {
		o := &request{ctx: ctx, Caller: s.newCaller(&conn{account: account}, piped{transport.NewFrameWriter(io.Discard, maxUnsentBytes)})}
		t.Cleanup(func() { o.out.end(io.ErrClosedPipe) })
		return o
	}
}

// A burst of large reads must be throttled even if earlier small reads have lowered the cost estimate.
func TestLargeResponsesArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, began := paced(t), mono.Now()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				o := stream(t.Context())
				defer o.out.end(io.ErrClosedPipe)
				counted, _ := o.waitForShare()
				o.row = &row{response: func(*request) { <-mono.After(50 * time.Millisecond) }}
				o.respondLarge(counted)
			})
		}
		all.Wait()
		assert.Greater(t, mono.Since(began), 14*time.Second, "a second of work takes 20 s, of which 4 s are free")
	})
}

func TestCancelingDoesNotSkipTheWaitForTheShare(t *testing.T) {
	for _, class := range []cost{large, bySearchTime} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			q := paced(t)(ctx)
			q.row = &row{cost: class, consistency: statusCollected, response: func(*request) { t.Errorf("cost %d: the read ran", class) }}
			fresh := make(chan struct{})
			q.server.statusCache.running = fresh
			go func() { // exceed the CPU limit after waitForShare has returned
				synctest.Wait()
				for range 10 {
					q.conn.account.SettleWork(50*time.Millisecond, 0, mono.Now())
				}
				close(fresh)
			}()
			q.read()
		})
	}
}

// Canceled requests are refunded.
func TestAbandonedResponsesAreNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := paced(t)
		o := stream(t.Context())
		defer o.out.end(io.ErrClosedPipe)
		for range 5 {
			o.conn.account.SettleWork(50*time.Millisecond, 0, mono.Now())
		}
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			gone := stream(ctx)
			gone.waitForShare()
			gone.out.end(io.ErrClosedPipe)
			cancel()
		}
		began := mono.Now()
		_, ok := o.waitForShare()
		assert.True(t, ok)
		assert.Less(t, mono.Since(began), 10*time.Second)
	})
}

// A large read is throttled before it does any work, and is refunded if it then fails.
func TestLargeReadsThatFailWaitButCostNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := paced(t)
		read := func() (waited time.Duration) {
			q, began := stream(t.Context()), mono.Now()
			q.server.raft, q.server.cluster, q.server.tracker = &electingRaft{}, member{}, new(leadership.Tracker)
			q.row = &row{cost: large, consistency: permissionsKnown} // this node has not loaded the ACL
			q.read()
			return mono.Since(began)
		}
		account := stream(t.Context()).conn.account
		for range 5 {
			account.SettleWork(50*time.Millisecond, 0, mono.Now())
		}
		assert.Positive(t, read())
		assert.Zero(t, read())
	})
}

// A long-lived connection can open and close any number of sessions.
func TestConnectionDropsClosedSessions(t *testing.T) {
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Fatal(reason) })
	require.NoError(t, err)
	r.Apply(1, 1, replica.AppendEntry(nil, 1, engine.Batch{Commands: []engine.Command{
		&engine.OpenSession{SecretHash: [32]byte{1}, TTL: time.Hour, Grace: time.Hour / 2, Principal: "p"},
	}}))
	shares := fairshare.New(fairshare.DefaultLimits(), nobody)
	c, now := &conn{account: shares.Enter("p")}, new(leadership.Leadership)
	r.Locked(func(e *engine.Engine) {
		for id := range engine.SessionID(10 * minPruneSize) {
			c.bind(e, now, id+1)
		}
	})
	assert.LessOrEqual(t, len(c.bound), minPruneSize)
	assert.EqualValues(t, len(c.bound), shares.Usage(fairshare.Bindings).Used)
	assert.True(t, c.isBound(now, 1), "session 1 lives")
}
