package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/transport/simnet"
)

type recordingObserver struct {
	startedAt time.Time

	mu       sync.Mutex
	logLines []string
	requests map[clientapi.RequestAttempt]bool
	acks     []clientapi.KeepAliveAck
	ackedAt  []time.Duration
	states   []State
}

var _ clientapi.Observer = (*recordingObserver)(nil)

func (o *recordingObserver) Now() time.Duration { return testClock.Since(o.startedAt) }

func (o *recordingObserver) OnRequest(s clientapi.RequestAttempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.logLines = append(o.logLines, fmt.Sprintf("%d.%d to %s: %T", s.CallID, s.Attempt, s.Node, s.Frame.GetBody()))
	o.requests[clientapi.RequestAttempt{CallID: s.CallID, Attempt: s.Attempt}] = true
}

func (o *recordingObserver) OnResponse(s clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.logLines = append(o.logLines, fmt.Sprintf("%d.%d from %s: %T to %T", s.CallID, s.Attempt, s.Node, f.GetBody(), s.Frame.GetBody()))
	if !o.requests[clientapi.RequestAttempt{CallID: s.CallID, Attempt: s.Attempt}] {
		o.logLines = append(o.logLines, "an answer to what was never asked")
	}
}

func (o *recordingObserver) OnKeepAliveAck(a clientapi.KeepAliveAck) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acks = append(o.acks, a)
	o.ackedAt = append(o.ackedAt, o.Now())
}

func (o *recordingObserver) OnSessionChange(c clientapi.SessionChange) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.states = append(o.states, State(c.State))
}

func (s *fakeService) connectWithObserver(t *testing.T, host string) (*Client, *recordingObserver) {
	t.Helper()
	n := &recordingObserver{startedAt: testClock.Now(), requests: make(map[clientapi.RequestAttempt]bool)}
	cfg := clientapi.DefaultConfig(s.nodes[0].GetAddress())
	c, err := newClient(t.Context(), cfg, clientapi.Deps{
		Network: s.net.AddHost(host, simnet.ClientIdentity(host)), Clocks: unskewedClocks(),
		Rand: rand.New(rand.NewPCG(1, 2)), Observer: n,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.Close()
		sleep(2 * time.Second)
	})
	return c, n
}

func (o *recordingObserver) drainLines() []string {
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	lines := o.logLines
	o.logLines = nil
	return lines
}

func TestObserverSeesAttemptsAndResponses(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, n := s.connectWithObserver(t, "c")
		session, err := c.NewSession(t.Context())
		require.NoError(t, err)
		g := mustAcquireLock(t, session.Lock("/a"))
		require.NoError(t, g.Validate(t.Context()))
		assert.Equal(t, []string{
			"1.1 to n1: *lockstepv1.ClientFrame_OpenSession",
			"1.1 from n1: *lockstepv1.NodeFrame_SessionOpened to *lockstepv1.ClientFrame_OpenSession",
			"2.1 to n1: *lockstepv1.ClientFrame_Acquire",
			"2.1 from n1: *lockstepv1.NodeFrame_Granted to *lockstepv1.ClientFrame_Acquire",
			"3.1 to n1: *lockstepv1.ClientFrame_Validate",
			"3.1 from n1: *lockstepv1.NodeFrame_Validated to *lockstepv1.ClientFrame_Validate",
		}, n.drainLines())

		// A request whose response was lost is sent again as the same call.
		s.withMutex(func() {
			s.dropResponse = func(*lockstepv1.NodeFrame) bool { s.dropResponse = nil; return true }
		})
		released := make(chan error, 1)
		go func() { released <- g.Release(t.Context()) }()
		sleep(500 * time.Millisecond)
		s.net.CutConnections("c", "n1")
		require.NoError(t, <-released)
		lines := n.drainLines()
		assert.Contains(t, lines, "4.1 to n1: *lockstepv1.ClientFrame_Release")
		assert.Contains(t, lines, "4.2 to n1: *lockstepv1.ClientFrame_Release")
		assert.Contains(t, lines, "4.2 from n1: *lockstepv1.NodeFrame_Released to *lockstepv1.ClientFrame_Release")
		assert.NotContains(t, lines, "4.1 from n1: *lockstepv1.NodeFrame_Released to *lockstepv1.ClientFrame_Release")
		assert.NotContains(t, lines, "an answer to what was never asked")

		// Problems are also reported to the observer as responses.
		s.withMutex(func() { s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER} })
		for range c.ListLocks(t.Context(), "/").All() {
			break
		}
		all := strings.Join(n.drainLines(), "; ")
		assert.Regexp(t, `(\d+)\.1 from n1: \*lockstepv1.NodeFrame_Problem to \*lockstepv1.ClientFrame_ListLocks; `+
			`.*\d+\.2 to n1: \*lockstepv1.ClientFrame_ListLocks`, all)
	})
}

func TestObserverSeesHeartbeatSendTimes(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, n := s.connectWithObserver(t, "c")
		s.net.SetLatency("n1", "c", 10*time.Millisecond)
		begun := n.Now()
		session, err := c.NewSession(t.Context(), WithTTL(5*time.Second))
		require.NoError(t, err)
		sleep(5 * time.Second)
		require.GreaterOrEqual(t, len(n.acks), 4)
		opening := n.acks[0]
		assert.Equal(t, clientapi.KeepAliveOpenSession, opening.Kind)
		assert.Equal(t, begun, opening.SentAt)
		for i, a := range n.acks {
			assert.Equal(t, session.ID(), SessionID(a.Session))
			assert.Equal(t, 5*time.Second, a.TTL)
			assert.Equal(t, 2*time.Second, a.Grace)
			assert.Equal(t, 10*time.Millisecond, n.ackedAt[i]-a.SentAt, "must be the send time, not the response time")
			if i > 0 {
				assert.Equal(t, clientapi.KeepAliveHeartbeat, a.Kind)
				assert.Greater(t, a.SentAt, n.acks[i-1].SentAt)
			}
		}
	})
}

func TestObserverSeesSessionStates(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, n := s.connectWithObserver(t, "c")
		_, err := c.NewSession(t.Context(), WithTTL(10*time.Second))
		require.NoError(t, err)
		s.net.Partition("c", "n1")
		sleep(7 * time.Second)
		assert.Equal(t, []State{StateAlive, StateJeopardy}, n.states)
		sleep(20 * time.Second)
		s.net.HealAll()
		sleep(10 * time.Second)
		assert.Equal(t, []State{StateAlive, StateJeopardy, StateExpired}, n.states)
	})
}

// cancelingObserver cancels a context after an "outcome unknown" response is read, and delays its delivery
// to the handler.
type cancelingObserver struct {
	*recordingObserver
	cancel context.CancelFunc
}

func (o *cancelingObserver) OnResponse(s clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	o.recordingObserver.OnResponse(s, f)
	if f.GetProblem() != nil && o.cancel != nil {
		o.cancel()
		o.cancel = nil
		time.Sleep(10 * time.Millisecond) //nolint:forbidigo // virtual time
	}
}

// The caller cancels after the response is read from the network but before it is delivered. The
// client must not report that the request had no effect, or reuse its sequence number.
func TestResponseRacesWithCancellation(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		i := &cancelingObserver{
			recordingObserver: &recordingObserver{startedAt: testClock.Now(), requests: make(map[clientapi.RequestAttempt]bool)},
		}
		c, err := newClient(t.Context(), clientapi.DefaultConfig(s.nodes[0].GetAddress()), clientapi.Deps{
			Network: s.net.AddHost("c", simnet.ClientIdentity("c")), Clocks: unskewedClocks(), Rand: rand.New(rand.NewPCG(1, 2)), Observer: i,
		})
		require.NoError(t, err)
		t.Cleanup(func() {
			c.Close()
			sleep(2 * time.Second)
		})
		session, err := c.NewSession(t.Context())
		require.NoError(t, err)
		ctx, end := context.WithCancel(t.Context())
		i.cancel = end
		s.withMutex(func() {
			s.dropResponse = func(f *lockstepv1.NodeFrame) bool { // the lock is granted
				s.dropResponse = nil
				unknown := &lockstepv1.Problem{Code: lockstepv1.Code_CODE_UNKNOWN_OUTCOME}
				f.Body = &lockstepv1.NodeFrame_Problem{Problem: unknown}
				return false
			}
		})
		_, err = session.Lock("/a").Acquire(ctx)
		require.ErrorIs(t, err, context.Canceled)
		if errors.Is(err, ErrUnavailable) {
			require.ErrorIs(t, err, ErrOutcomeUnknown, "it was granted")
		}
		g := mustAcquireLock(t, session.Lock("/b"))
		assert.Equal(t, "/b", g.Path())
		s.net.CutConnections("c", "n1") // force a state fetch, which includes the dropped response
		sleep(5 * time.Second)
		assert.Zero(t, s.holderCount("/a"), "an abandoned grant is released")
		assert.Equal(t, 1, s.holderCount("/b"))
		s.requireAtMostOnce(t)
	})
}

// ForCluster implements clientapi.Observer.
func (*recordingObserver) ForCluster(string) clientapi.Observer { return nil }
