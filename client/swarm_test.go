package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// TestSwarmOfClientsUnderRandomFaults runs a mix of clients under seeded random faults. It checks
// that every locally valid grant exists on the server, that nothing leaks, and that no request
// takes effect twice.
func TestSwarmOfClientsUnderRandomFaults(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) { newSwarmTest(t, seed).run(t) })
		})
	}
}

type swarmTest struct {
	service *fakeService
	rng     *lockedRand
	clients []*clientProcess

	mu          sync.Mutex
	sessions    map[*Session]bool
	grants      map[*Grant]bool
	grantCount  int
	errorCounts map[error]int
}

func newSwarmTest(t *testing.T, seed uint64) *swarmTest {
	t.Helper()
	w := &swarmTest{
		service: newFakeService(t, "n1", "n2"), rng: &lockedRand{source: rand.New(rand.NewPCG(seed, 1))},
		sessions: make(map[*Session]bool), grants: make(map[*Grant]bool), errorCounts: make(map[error]int),
	}
	for i := range 3 {
		host := fmt.Sprintf("client%s", "abc"[:i+1])
		w.clients = append(w.clients, w.service.connect(t, host))
		for _, n := range []string{"n1", "n2"} {
			w.service.net.SetLatency(host, n, w.randomDuration(20*time.Millisecond))
			w.service.net.SetLatency(n, host, w.randomDuration(20*time.Millisecond))
		}
	}
	return w
}

func (st *swarmTest) randomDuration(d time.Duration) time.Duration {
	return time.Duration(st.rng.int64N(int64(d)))
}
func (st *swarmTest) oneIn(n int64) bool { return st.rng.int64N(n) == 0 }

func (st *swarmTest) run(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), 80*time.Second)
	defer stop()
	var workers sync.WaitGroup
	for _, c := range st.clients {
		for range 5 {
			workers.Go(func() { st.runWorker(ctx, t, c) })
		}
	}
	watching := make(chan struct{})
	go func() {
		defer close(watching)
		for ctx.Err() == nil {
			st.checkGrantsExist(t)
			<-testClock.After(7 * time.Millisecond)
		}
	}()
	st.runNemesis(ctx)
	workers.Wait()
	<-watching
	assert.NotZero(t, st.grantCount, "nothing was ever held")

	// Let the faults clear and pending requests finish.
	sleep(30 * time.Second)
	for session := range st.sessions {
		session.mu.Lock()
		if session.endCause == nil {
			assert.EqualValues(t, session.requestWindow.lastSequence-uint64(len(session.requestWindow.freeSequences)),
				session.requestWindow.ackedThrough+uint64(countOutOfOrderResponses(session.requestWindow)), "session %d", session.id)
			assert.Empty(t, session.requestWindow.openRequests)
			assert.Empty(t, session.requestWindow.backlog)
			assert.Empty(t, session.grants.byLock, "session %d", session.id)
		}
		session.mu.Unlock()
	}
	for _, path := range []string{"/a", "/b", "/c"} {
		assert.Zero(t, st.service.holderCount(path), path)
		assert.Zero(t, st.service.waiterCount(path), path)
	}
	st.service.requireAtMostOnce(t)
	t.Log(st.grantCount, "held;", st.errorCounts)
}

func countOutOfOrderResponses(w sequenceWindow) (n int) {
	for b := w.respondedBits; b != 0; b &= b - 1 {
		n++
	}
	return n
}

// checkGrantsExist asserts that every locally valid grant exists on the server.
func (st *swarmTest) checkGrantsExist(t *testing.T) {
	t.Helper()
	st.mu.Lock()
	defer st.mu.Unlock()
	for g := range st.grants {
		if !g.Held() {
			continue
		}
		st.service.mu.Lock()
		assert.NotNil(t, st.service.findGrant(g.Path(), uint64(g.Token())), "%v is valid in, and gone", g)
		st.service.mu.Unlock()
	}
}

// runWorker runs one owner after another, each with a new session.
func (st *swarmTest) runWorker(ctx context.Context, t *testing.T, c *clientProcess) {
	var session *Session
	for ctx.Err() == nil {
		if session == nil || session.State() == StateExpired {
			opening, cancel := context.WithTimeout(ctx, 5*time.Second)
			s, err := c.NewSession(opening, WithTTL(3*time.Second+st.randomDuration(7*time.Second)))
			cancel()
			if err != nil {
				st.recordError(err)
				<-testClock.After(50 * time.Millisecond) // the circuit breaker may be open
				continue
			}
			session = s
			st.mu.Lock()
			st.sessions[s] = true
			st.mu.Unlock()
		}
		st.runLockCycle(ctx, t, session)
		<-testClock.After(st.randomDuration(50 * time.Millisecond))
	}
}

func (st *swarmTest) runLockCycle(ctx context.Context, t *testing.T, session *Session) {
	var lockOpts []LockOption
	var opts []LockOption
	if st.oneIn(3) {
		lockOpts = append(lockOpts, WithMode(ModeShared))
	}
	if st.oneIn(3) {
		lockOpts = append(lockOpts, WithHold(time.Second+st.randomDuration(2*time.Second)))
	}
	if st.oneIn(3) {
		opts = append(opts, WithWait(st.randomDuration(2*time.Second)))
	}
	timeout := 20 * time.Second
	if st.oneIn(2) {
		timeout = st.randomDuration(200 * time.Millisecond)
	}
	trying, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	lock := session.Lock([]string{"/a", "/b", "/c"}[st.rng.int64N(3)], lockOpts...)
	for range 1 + st.rng.int64N(2) { // sometimes reenter the lock
		g, err := lock.Acquire(trying, opts...)
		if err != nil {
			st.recordError(err)
			continue
		}
		st.mu.Lock()
		st.grants[g] = true
		st.grantCount++
		st.mu.Unlock()
		defer st.release(t, g)
	}
	<-testClock.After(st.randomDuration(100 * time.Millisecond))
}

func (st *swarmTest) release(t *testing.T, g *Grant) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), st.randomDuration(500*time.Millisecond))
	defer cancel()
	err := g.Release(ctx)
	assert.False(t, g.Held(), "considered after valid its release")
	st.recordError(err)
	st.mu.Lock()
	delete(st.grants, g)
	st.mu.Unlock()
}

func (st *swarmTest) recordError(err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, known := range []error{
		ErrOutcomeUnknown, ErrHeld, ErrTimeout, ErrLost, ReasonNotHeld, ErrSessionExpired, ErrUnavailable,
	} {
		if errors.Is(err, known) {
			st.errorCounts[known]++
			return
		}
	}
	st.errorCounts[err]++
}

// runNemesis injects faults until shortly before the end, and then heals them.
func (st *swarmTest) runNemesis(ctx context.Context) {
	end := testClock.Now().Add(60 * time.Second)
	for testClock.Now().Before(end) {
		c := st.clients[st.rng.int64N(3)]
		node := []string{"n1", "n2"}[st.rng.int64N(2)]
		lasting := st.randomDuration(3 * time.Second)
		switch st.rng.int64N(9) {
		case 0:
			st.service.net.Partition(c.host, node)
			testClock.AfterFunc(lasting*4, func() { st.service.net.Heal(c.host, node) })
		case 1:
			st.service.net.PartitionOneWay(node, c.host)
			testClock.AfterFunc(lasting*2, func() { st.service.net.Heal(c.host, node) })
		case 2, 3:
			st.service.net.CutConnections(c.host, node)
		case 4:
			st.service.withMutex(func() { st.service.leader = node })
		case 5:
			st.injectFaultFor(lasting, func() { st.service.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER} },
				func() { st.service.injectedProblem = nil })
		case 6:
			st.injectFaultFor(lasting, func() { st.service.dropResponse = func(*lockstepv1.NodeFrame) bool { return st.oneIn(3) } },
				func() { st.service.dropResponse = nil })
		case 7:
			st.injectFaultFor(lasting, func() { st.service.dropEvents = true }, func() { st.service.dropEvents = false })
		case 8:
			c.skew.suspendedNanos.Add(int64(lasting))
			c.skew.wallOffsetNanos.Add(int64(st.randomDuration(4*time.Second) - 2*time.Second))
		}
		<-testClock.After(st.randomDuration(2 * time.Second))
	}
	<-testClock.After(13 * time.Second) // until the last fault has passed
	st.service.net.HealAll()
	for _, c := range st.clients {
		// Dropped requests are only resent after a reconnect.
		st.service.net.CutConnections(c.host, "n1")
		st.service.net.CutConnections(c.host, "n2")
	}
	<-ctx.Done()
}

func (st *swarmTest) injectFaultFor(d time.Duration, begin, end func()) {
	st.service.withMutex(begin)
	testClock.AfterFunc(d, func() { st.service.withMutex(end) })
}

func TestSwarmCheckerDetectsMissingGrant(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		w := newSwarmTest(t, 1)
		session := w.clients[0].openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		w.grants[g] = true
		w.service.withMutex(func() { w.service.locks["/a"].holders = nil })
		require.True(t, g.Held())
		probe := new(testing.T)
		w.checkGrantsExist(probe)
		assert.True(t, probe.Failed(), "a grant that is considered and valid gone is noticed")
	})
}
