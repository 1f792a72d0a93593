package peers

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// link manages the connection to one peer, including redialing and resolving duplicate connections.
//
// The node with the lower ID dials. The other node waits DialGrace for that connection and then
// dials as well, since the network may work only in its direction. If both succeed at once, both
// sides keep the connection that the node with the lower ID dialed.
type link struct {
	m    *Manager
	node string

	mu      sync.Mutex
	address string
	conn    transport.Conn
	// byLower reports whether the node with the lower ID dialed conn. since is when conn was
	// established.
	byLower bool
	since   time.Time
	// failure is the error of the last dial. It is nil during a dial and before the first one.
	failure error
	// rejection is the reason that either side rejected the last dial, if any. Unlike failure, it is not
	// cleared while redialing.
	rejection error
	// changed is closed and replaced to wake waiters whenever the link's state changes.
	changed chan struct{}
	// gone is set once the link is closed. stop cancels its goroutine.
	gone bool
	stop context.CancelFunc
	// hurry makes the next dial begin immediately.
	hurry bool
	// process is the peer's last accepted process ID. newcomer is the ID of a new process that could not be
	// verified at the peer's address and must wait before it is accepted. asked is when that wait began.
	process, newcomer uint64
	asked             time.Time
}

func newLink(m *Manager, node string) *link {
	return &link{m: m, node: node, changed: make(chan struct{})}
}

// setAddress sets the address for future dials. It does not affect an existing connection.
func (l *link) setAddress(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.address = address
	if l.stop != nil || l.gone {
		return
	}
	ctx, cancel := context.WithCancel(l.m.lifetime)
	l.stop = cancel
	l.m.running.Go(func() { l.run(ctx) })
}

// adopt makes conn the link's connection, unless the existing one takes precedence.
func (l *link) adopt(conn transport.Conn, dialedByLower bool) bool {
	old, taken := l.replace(conn, dialedByLower, l.m.deps.Clocks.Mono.Now())
	if old != nil {
		old.Close("replaced by a newer connection")
	}
	return taken
}

func (l *link) replace(conn transport.Conn, dialedByLower bool, now time.Time) (old transport.Conn, taken bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gone {
		return nil, false
	}
	if l.conn != nil && l.conn.Context().Err() == nil {
		// A second connection within dialTimeout may be a simultaneous dial. After that, the peer must
		// have lost the old connection or be renewing it.
		if l.byLower && !dialedByLower && now.Sub(l.since) < dialTimeout {
			testprobe.Reached(testprobe.PeersBothDialed)
			return nil, false
		}
		testprobe.Reached(testprobe.PeersReplacedAConnection)
		old = l.conn
	}
	l.conn = conn
	l.byLower = dialedByLower
	l.since = now
	l.failure, l.rejection = nil, nil
	l.signal()
	return old, true
}

// await waits for the connection and returns it.
func (l *link) await(ctx context.Context, throughFailures bool) (transport.Conn, error) {
	for {
		conn, failure, changed, err := l.look()
		switch {
		case err != nil:
			return nil, err
		case conn != nil:
			return conn, nil
		case failure != nil && !throughFailures:
			return nil, fmt.Errorf("%w to %s: %w", ErrNotConnected, l.node, failure)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w to %s: %w", ErrNotConnected, l.node, context.Cause(ctx))
		}
	}
}

func (l *link) look() (conn transport.Conn, failure error, changed <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.gone:
		return nil, nil, nil, fmt.Errorf("%w: %q", ErrUnknownNode, l.node)
	case l.conn != nil && l.conn.Context().Err() == nil:
		return l.conn, nil, nil, nil
	case l.stop == nil:
		// The peer connected to us but is not a member yet, so we do not dial it.
		return nil, nil, nil, fmt.Errorf("%w to %s: it is not a member", ErrNotConnected, l.node)
	}
	return nil, l.failure, l.changed, nil
}

// current returns the connection, or nil.
func (l *link) current() transport.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil || l.conn.Context().Err() != nil {
		return nil
	}
	return l.conn
}

func (l *link) close(reason string) {
	l.mu.Lock()
	l.gone = true
	stop, conn := l.stop, l.conn
	l.signal()
	l.mu.Unlock()
	if stop != nil {
		stop()
	}
	if conn != nil {
		conn.Close(reason)
	}
}

// member reports whether SetMembers listed the node.
func (l *link) member() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.address != ""
}

func (l *link) dialNow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hurry = true
	l.signal()
}

// takeHurry returns and clears the hurry flag.
func (l *link) takeHurry() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	hurry := l.hurry
	l.hurry = false
	return hurry
}

func (l *link) signal() {
	close(l.changed)
	l.changed = make(chan struct{})
}
