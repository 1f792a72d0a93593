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

// recordingObserver is an observer that records everything.
type recordingObserver struct {
	start time.Time

	mu       sync.Mutex
	lines    []string
	requests map[clientapi.Sending]bool
	acks     []clientapi.Acknowledgement
	ackedAt  []time.Duration
	states   []State
}

var _ clientapi.Observer = (*recordingObserver)(nil)

func (n *recordingObserver) Now() time.Duration { return mono.Since(n.start) }

func (n *recordingObserver) Request(s clientapi.Sending) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, fmt.Sprintf("%d.%d to %s: %T", s.Call, s.Attempt, s.Node, s.Frame.GetBody()))
	n.requests[clientapi.Sending{Call: s.Call, Attempt: s.Attempt}] = true
}

func (n *recordingObserver) Response(s clientapi.Sending, f *lockstepv1.NodeFrame) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, fmt.Sprintf("%d.%d from %s: %T to %T", s.Call, s.Attempt, s.Node, f.GetBody(), s.Frame.GetBody()))
	if !n.requests[clientapi.Sending{Call: s.Call, Attempt: s.Attempt}] {
		n.lines = append(n.lines, "an answer to what was never asked")
	}
}

func (n *recordingObserver) Acknowledged(a clientapi.Acknowledgement) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.acks = append(n.acks, a)
	n.ackedAt = append(n.ackedAt, n.Now())
}

func (n *recordingObserver) SessionChanged(c clientapi.SessionChange) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.states = append(n.states, State(c.State))
}

// observed starts a client process with an observer on the given host.
func (s *service) observed(t *testing.T, host string) (*Client, *recordingObserver) {
	t.Helper()
	n := &recordingObserver{start: mono.Now(), requests: make(map[clientapi.Sending]bool)}
	cfg := DefaultConfig(s.nodes[0].GetAddress())
	c, err := New(t.Context(), cfg, Deps{
		Network: s.net.Host(host, simnet.AsClient(host)), Clocks: realClocks(),
		Rand: rand.New(rand.NewPCG(1, 2)), Observer: n,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.Close()
		pass(2 * time.Second)
	})
	return c, n
}

func (n *recordingObserver) taken() []string {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	lines := n.lines
	n.lines = nil
	return lines
}

func TestObserverSeesAttemptsAndResponses(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c, n := s.observed(t, "c")
		session, err := c.NewSession(t.Context())
		require.NoError(t, err)
		g := acquired(t, session.Lock("/a"))
		require.NoError(t, g.Validate(t.Context()))
		assert.Equal(t, []string{
			"1.1 to n1: *lockstepv1.ClientFrame_OpenSession",
			"1.1 from n1: *lockstepv1.NodeFrame_SessionOpened to *lockstepv1.ClientFrame_OpenSession",
			"2.1 to n1: *lockstepv1.ClientFrame_Acquire",
			"2.1 from n1: *lockstepv1.NodeFrame_Granted to *lockstepv1.ClientFrame_Acquire",
			"3.1 to n1: *lockstepv1.ClientFrame_Validate",
			"3.1 from n1: *lockstepv1.NodeFrame_Validated to *lockstepv1.ClientFrame_Validate",
		}, n.taken())

		// A request whose response was lost is sent again as the same call.
		s.with(func() {
			s.swallow = func(*lockstepv1.NodeFrame) bool { s.swallow = nil; return true }
		})
		released := make(chan error, 1)
		go func() { released <- g.Release(t.Context()) }()
		pass(500 * time.Millisecond)
		s.net.CutConnections("c", "n1")
		require.NoError(t, <-released)
		lines := n.taken()
		assert.Contains(t, lines, "4.1 to n1: *lockstepv1.ClientFrame_Release")
		assert.Contains(t, lines, "4.2 to n1: *lockstepv1.ClientFrame_Release")
		assert.Contains(t, lines, "4.2 from n1: *lockstepv1.NodeFrame_Released to *lockstepv1.ClientFrame_Release")
		assert.NotContains(t, lines, "4.1 from n1: *lockstepv1.NodeFrame_Released to *lockstepv1.ClientFrame_Release")
		assert.NotContains(t, lines, "an answer to what was never asked")

		// Problems are also reported to the observer as responses.
		s.with(func() { s.problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER} })
		for range c.ListLocks(t.Context(), "/").All() {
			break
		}
		all := strings.Join(n.taken(), "; ")
		assert.Regexp(t, `(\d+)\.1 from n1: \*lockstepv1.NodeFrame_Problem to \*lockstepv1.ClientFrame_ListLocks; `+
			`.*\d+\.2 to n1: \*lockstepv1.ClientFrame_ListLocks`, all)
	})
}

func TestObserverSeesHeartbeatSendTimes(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c, n := s.observed(t, "c")
		s.net.SetLatency("n1", "c", 10*time.Millisecond)
		begun := n.Now()
		session, err := c.NewSession(t.Context(), WithTTL(5*time.Second))
		require.NoError(t, err)
		pass(5 * time.Second)
		require.GreaterOrEqual(t, len(n.acks), 4)
		opening := n.acks[0]
		assert.Equal(t, clientapi.AcknowledgedOpening, opening.What)
		assert.Equal(t, begun, opening.Sent)
		for i, a := range n.acks {
			assert.Equal(t, session.ID(), SessionID(a.Session))
			assert.Equal(t, 5*time.Second, a.TTL)
			assert.Equal(t, 2*time.Second, a.Grace)
			assert.Equal(t, 10*time.Millisecond, n.ackedAt[i]-a.Sent, "must be the send time, not the response time")
			if i > 0 {
				assert.Equal(t, clientapi.AcknowledgedHeartbeat, a.What)
				assert.Greater(t, a.Sent, n.acks[i-1].Sent)
			}
		}
	})
}

func TestObserverSeesSessionStates(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c, n := s.observed(t, "c")
		_, err := c.NewSession(t.Context())
		require.NoError(t, err)
		s.net.Partition("c", "n1")
		pass(7 * time.Second)
		assert.Equal(t, []State{StateAlive, StateJeopardy}, n.states)
		pass(20 * time.Second)
		s.net.HealAll()
		pass(10 * time.Second)
		assert.Equal(t, []State{StateAlive, StateJeopardy, StateExpired}, n.states)
	})
}

// interrupter cancels a context after an "outcome unknown" response is read, and delays its delivery
// to the handler.
type interrupter struct {
	*recordingObserver
	end context.CancelFunc
}

func (i *interrupter) Response(s clientapi.Sending, f *lockstepv1.NodeFrame) {
	i.recordingObserver.Response(s, f)
	if f.GetProblem() != nil && i.end != nil {
		i.end()
		i.end = nil
		time.Sleep(10 * time.Millisecond) //nolint:forbidigo // virtual time
	}
}

// The caller cancels after the response is read from the network but before it is delivered. The
// client must not report that the request had no effect, or reuse its sequence number.
func TestResponseRacesWithCancellation(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		i := &interrupter{recordingObserver: &recordingObserver{start: mono.Now(), requests: make(map[clientapi.Sending]bool)}}
		c, err := New(t.Context(), DefaultConfig(s.nodes[0].GetAddress()), Deps{
			Network: s.net.Host("c", simnet.AsClient("c")), Clocks: realClocks(), Rand: rand.New(rand.NewPCG(1, 2)), Observer: i,
		})
		require.NoError(t, err)
		t.Cleanup(func() {
			c.Close()
			pass(2 * time.Second)
		})
		session, err := c.NewSession(t.Context())
		require.NoError(t, err)
		ctx, end := context.WithCancel(t.Context())
		i.end = end
		s.with(func() {
			s.swallow = func(f *lockstepv1.NodeFrame) bool { // the lock is granted
				s.swallow = nil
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
		g := acquired(t, session.Lock("/b"))
		assert.Equal(t, "/b", g.Path())
		s.net.CutConnections("c", "n1") // force a state fetch, which includes the dropped response
		pass(5 * time.Second)
		assert.Zero(t, s.holders("/a"), "an abandoned grant is released")
		assert.Equal(t, 1, s.holders("/b"))
		s.exactlyOnce(t)
	})
}

// Dialed implements clientapi.Observer.
func (*recordingObserver) Dialed(string) clientapi.Observer { return nil }
