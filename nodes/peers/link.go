package peers

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// peerLink manages the connection to one peer, including redialing and resolving duplicate connections.
//
// The node with the lower ID dials. The other node waits HigherIDDialDelay for that connection and then
// dials as well, since the network may work only in its direction. If both succeed at once, both
// sides keep the connection that the node with the lower ID dialed.
type peerLink struct {
	manager *Manager
	peerID  string

	mu              sync.Mutex
	address         string
	conn            transport.Conn
	dialedByLowerID bool
	connectedAt     time.Time
	// lastDialErr is the error of the last dial. It is nil during a dial and before the first one.
	lastDialErr error
	// rejectionReason is why either side rejected the last dial. Unlike lastDialErr, it is not cleared
	// while redialing.
	rejectionReason error
	// changedCh is closed and replaced to wake waiters whenever the link's state changes.
	changedCh        chan struct{}
	closed           bool
	cancelDialLoop   context.CancelFunc
	dialNowRequested bool
	// unverifiedProcessID is a new process that could not be verified at the peer's address and must
	// wait before it is accepted. unverifiedSince is when that wait began.
	acceptedProcessID, unverifiedProcessID uint64
	unverifiedSince                        time.Time
}

func newLink(m *Manager, node string) *peerLink {
	return &peerLink{manager: m, peerID: node, changedCh: make(chan struct{})}
}

// setAddress sets the address for future dials. It does not affect an existing connection.
func (l *peerLink) setAddress(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.address = address
	if l.cancelDialLoop != nil || l.closed {
		return
	}
	ctx, cancel := context.WithCancel(l.manager.lifetimeCtx)
	l.cancelDialLoop = cancel
	l.manager.goroutineWG.Go(func() { l.runDialLoop(ctx) })
}

// adoptConn makes conn the link's connection, unless the existing one takes precedence.
func (l *peerLink) adoptConn(conn transport.Conn, dialedByLower bool) bool {
	old, adopted := l.replaceConn(conn, dialedByLower, l.manager.deps.Clocks.Mono.Now())
	if old != nil {
		old.Close("replaced by a newer connection")
	}
	return adopted
}

func (l *peerLink) replaceConn(conn transport.Conn, dialedByLower bool, now time.Time) (old transport.Conn, adopted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, false
	}
	if l.conn != nil && l.conn.Context().Err() == nil {
		// A second connection within dialTimeout may be a simultaneous dial. After that, the peer must
		// have lost the old connection or be renewing it.
		if l.dialedByLowerID && !dialedByLower && now.Sub(l.connectedAt) < dialTimeout {
			testprobe.Reached(testprobe.PeersSimultaneousDial)
			return nil, false
		}
		testprobe.Reached(testprobe.PeersReplacedOpenConnection)
		old = l.conn
	}
	l.conn = conn
	l.dialedByLowerID = dialedByLower
	l.connectedAt = now
	l.lastDialErr, l.rejectionReason = nil, nil
	l.notifyChangedLocked()
	return old, true
}

func (l *peerLink) awaitConn(ctx context.Context, throughFailures bool) (transport.Conn, error) {
	for {
		conn, failure, changed, err := l.connState()
		switch {
		case err != nil:
			return nil, err
		case conn != nil:
			return conn, nil
		case failure != nil && !throughFailures:
			return nil, fmt.Errorf("%w to %s: %w", ErrNotConnected, l.peerID, failure)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w to %s: %w", ErrNotConnected, l.peerID, context.Cause(ctx))
		}
	}
}

func (l *peerLink) connState() (conn transport.Conn, failure error, changed <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, nil, nil, fmt.Errorf("%w: %q", ErrUnknownNode, l.peerID)
	case l.conn != nil && l.conn.Context().Err() == nil:
		return l.conn, nil, nil, nil
	case l.cancelDialLoop == nil:
		// The peer connected to us but is not a member yet, so we do not dial it.
		return nil, nil, nil, fmt.Errorf("%w to %s: it is not a member", ErrNotConnected, l.peerID)
	}
	return nil, l.lastDialErr, l.changedCh, nil
}

// currentConn returns the connection, or nil.
func (l *peerLink) currentConn() transport.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil || l.conn.Context().Err() != nil {
		return nil
	}
	return l.conn
}

func (l *peerLink) close(reason string) {
	l.mu.Lock()
	l.closed = true
	stop, conn := l.cancelDialLoop, l.conn
	l.notifyChangedLocked()
	l.mu.Unlock()
	if stop != nil {
		stop()
	}
	if conn != nil {
		conn.Close(reason)
	}
}

// isMember reports whether SetMembers listed the node.
func (l *peerLink) isMember() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.address != ""
}

func (l *peerLink) dialNow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialNowRequested = true
	l.notifyChangedLocked()
}

func (l *peerLink) takeDialNowRequest() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	dialNow := l.dialNowRequested
	l.dialNowRequested = false
	return dialNow
}

func (l *peerLink) notifyChangedLocked() {
	close(l.changedCh)
	l.changedCh = make(chan struct{})
}
