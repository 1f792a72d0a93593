package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// stateCheckInterval is the time between checks of the connection state.
	stateCheckInterval = 2 * time.Second
	// A check fails after stateCheckTicks ticks, which is longer than an election. Counting ticks excludes process pauses.
	stateCheckTick  = 250 * time.Millisecond
	stateCheckTicks = 12
)

// ConnectionState says whether a client can reach its home cluster. It is meant for readiness checks, and says
// nothing about any lock: use [Grant.Context] or [Grant.Held] for that.
type ConnectionState uint8

// The states of a client.
const (
	// StateConnecting means that the first attempt to reach the cluster is still in progress.
	StateConnecting ConnectionState = 1
	// StateConnected means that the cluster has a quorum and accepts the client's credentials.
	StateConnected ConnectionState = 2
	// StateDisconnected means that the cluster has not served a check for 3 seconds, or has rejected the client.
	StateDisconnected ConnectionState = 3
	// StateClosed means that the application has closed the client.
	StateClosed ConnectionState = 4
)

// String returns the state's name in lower case, such as "connected".
func (s ConnectionState) String() string {
	switch s {
	case StateConnecting:
		return "connecting"
	case StateConnected:
		return "connected"
	case StateDisconnected:
		return "disconnected"
	case StateClosed:
		return "closed"
	}
	return fmt.Sprintf("ConnectionState(%d)", uint8(s))
}

// ConnectionState returns the current state without blocking. From the first call on, the client checks
// the cluster every 2 seconds, so it reports an outage within about 5 seconds even if it is idle.
func (c *Client) ConnectionState() ConnectionState { return c.stateMonitor.latestChange(c.home).state }

// ConnectionStates returns an iterator that yields the current [Client.ConnectionState] and then each change. It
// ends when ctx is done, or after [StateClosed].
func (c *Client) ConnectionStates(ctx context.Context) iter.Seq[ConnectionState] {
	return func(yield func(ConnectionState) bool) {
		for change := c.stateMonitor.latestChange(c.home); yield(change.state) && change.state != StateClosed; change = change.next {
			select {
			case <-change.replacedCh:
			case <-ctx.Done():
				return
			}
		}
	}
}

// stateChange is a node in a list of states, which lets each listener proceed at its own pace.
type stateChange struct {
	state ConnectionState
	// next is set before replacedCh is closed.
	next       *stateChange
	replacedCh chan struct{}
}

// stateMonitor tracks the connection state. It starts on first use, so that other clients stay silent while idle.
type stateMonitor struct {
	mu     sync.Mutex
	latest *stateChange
}

func (m *stateMonitor) latestChange(c *Cluster) *stateChange {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil {
		m.setLocked(c.links[0].knownState())
		go m.checkUntilClosed(c)
	}
	return m.latest
}

func (m *stateMonitor) setState(state ConnectionState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setLocked(state)
}

func (m *stateMonitor) setLocked(state ConnectionState) {
	previous := m.latest
	if previous != nil && (previous.state == state || previous.state == StateClosed) {
		return
	}
	m.latest = &stateChange{state: state, replacedCh: make(chan struct{})}
	if previous != nil {
		previous.next = m.latest
		close(previous.replacedCh)
	}
}

func (m *stateMonitor) checkUntilClosed(c *Cluster) {
	for c.ctx.Err() == nil {
		if c.checkAvailability() {
			m.setState(StateConnected)
			c.sleep(c.ctx, stateCheckInterval)
		} else {
			m.setState(StateDisconnected)
			c.sleep(c.ctx, stateCheckTick)
		}
	}
}

// checkAvailability reports whether the cluster serves a request that needs a quorum in time. A quota rejection counts.
func (c *Cluster) checkAvailability() bool {
	l, probe := c.links[0], newUnaryCall("check the connection", "")
	probe.frame.Body = &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}
	l.submit(&probe.rpcCall)
	for range stateCheckTicks {
		select {
		case result := <-probe.resultCh:
			return result.err == nil && result.frame.GetRejection() == nil
		case <-c.ctx.Done():
			return false
		case <-c.clock().After(stateCheckTick):
		}
	}
	defer l.discardCall(&probe.rpcCall)
	l.mu.Lock()
	defer l.mu.Unlock()
	problem, isRejected := errors.AsType[*problemError](probe.lastErr)
	return isRejected && problem.code == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED
}

// knownState returns the state that the link's earlier requests suggest.
func (l *clusterLink) knownState() ConnectionState {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.conn != nil && l.breaker.openErr.Load() == nil:
		return StateConnected
	case l.hasConnected:
		return StateDisconnected
	}
	return StateConnecting
}
