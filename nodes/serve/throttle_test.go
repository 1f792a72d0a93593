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

// monoClock runs in virtual time inside a synctest bubble.
var monoClock = clocks.AllMonotonic().Mono

type nobodyIsOperator struct{ AccessController }

func (nobodyIsOperator) IsOperator(string) bool { return false }

// newRequestFactory returns a function that creates requests for one principal, each on a separate stream.
func newRequestFactory(t *testing.T) (stream func(ctx context.Context) *request) {
	t.Helper()
	s := &Server{accessControl: nobodyIsOperator{}, largeReplySem: fairshare.NewFairSemaphore(1), clocks: clocks.AllMonotonic()}
	account := fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")
	return func(ctx context.Context) *request {
		o := &request{
			ctx: ctx, Caller: s.newCaller(&clientConn{usageAccount: account}, writerSink{transport.NewFrameWriter(io.Discard, maxUnsentBytes)}),
		}
		t.Cleanup(func() { o.frameSink.disconnect(io.ErrClosedPipe) })
		return o
	}
}

// A burst of large reads must be throttled even if earlier small reads have lowered the cost estimate.
func TestLargeResponsesAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, began := newRequestFactory(t), monoClock.Now()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				o := stream(t.Context())
				defer o.frameSink.disconnect(io.ErrClosedPipe)
				prepaid, _ := o.reserveCPUTime()
				o.spec = &requestSpec{handler: func(*request) { <-monoClock.After(50 * time.Millisecond) }}
				o.respondToLargeRead(prepaid)
			})
		}
		all.Wait()
		assert.Greater(t, monoClock.Since(began), 14*time.Second, "a second of work takes 20 s, of which 4 s are free")
	})
}

func TestCancelingDoesNotBypassCPUThrottle(t *testing.T) {
	for _, class := range []costClass{costLargeRead, costAuditSearch} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			req := newRequestFactory(t)(ctx)
			req.spec = &requestSpec{costClass: class, execMode: execAfterStatusRefresh, handler: func(*request) {
				t.Errorf("cost %d: the read ran", class)
			}}
			fresh := make(chan struct{})
			req.server.statusCache.refreshDoneCh = fresh
			go func() { // exceed the CPU limit after reserveCPUTime has returned
				synctest.Wait()
				for range 10 {
					req.conn.usageAccount.SettleCPUTime(50*time.Millisecond, 0, monoClock.Now())
				}
				close(fresh)
			}()
			req.serveRead()
		})
	}
}

// Canceled requests are refunded.
func TestAbandonedResponsesAreNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := newRequestFactory(t)
		o := stream(t.Context())
		defer o.frameSink.disconnect(io.ErrClosedPipe)
		for range 5 {
			o.conn.usageAccount.SettleCPUTime(50*time.Millisecond, 0, monoClock.Now())
		}
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			gone := stream(ctx)
			gone.reserveCPUTime()
			gone.frameSink.disconnect(io.ErrClosedPipe)
			cancel()
		}
		began := monoClock.Now()
		_, ok := o.reserveCPUTime()
		assert.True(t, ok)
		assert.Less(t, monoClock.Since(began), 10*time.Second)
	})
}

// A large read is throttled before it does any work, and is refunded if it then fails.
func TestFailedLargeReadIsThrottledThenRefunded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := newRequestFactory(t)
		read := func() (waited time.Duration) {
			req, began := stream(t.Context()), monoClock.Now()
			req.server.raft, req.server.clusterInfo, req.server.leaderTracker = &fakeLeaderRaft{}, joinedClusterStub{}, new(leadership.Tracker)
			req.spec = &requestSpec{costClass: costLargeRead, execMode: execAfterACLLoad} // this node has not loaded the ACL
			req.serveRead()
			return monoClock.Since(began)
		}
		account := stream(t.Context()).conn.usageAccount
		for range 5 {
			account.SettleCPUTime(50*time.Millisecond, 0, monoClock.Now())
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
	shares := fairshare.New(fairshare.DefaultLimits(), neverOperator)
	c, now := &clientConn{usageAccount: shares.RefAccount("p")}, new(leadership.Leadership)
	r.WithLock(func(e *engine.Engine) {
		for id := range engine.SessionID(10 * minBindingsToPrune) {
			c.bindSession(e, now, id+1)
		}
	})
	assert.LessOrEqual(t, len(c.boundSessions), minBindingsToPrune)
	assert.EqualValues(t, len(c.boundSessions), shares.Usage(fairshare.ResourceSessionBindings).Used)
	assert.True(t, c.isSessionBound(now, 1), "session 1 lives")
}

// A fleet that opens a session per job must still be able to rebind its live sessions after a reconnect.
func TestClosedSessionsDoNotExhaustBindingLimit(t *testing.T) {
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Fatal(reason) })
	require.NoError(t, err)
	limits := fairshare.DefaultLimits()
	account, current := fairshare.New(limits, neverOperator).RefAccount("p"), new(leadership.Leadership)
	r.WithLock(func(e *engine.Engine) {
		for range limits[fairshare.ResourceConnections] {
			c := &clientConn{usageAccount: account}
			for id := range engine.SessionID(minBindingsToPrune) {
				c.bindSession(e, current, id+1)
			}
			require.NoError(t, account.CheckCapacity(fairshare.ResourceSessionBindings))
		}
	})
}
