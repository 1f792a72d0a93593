package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// run keeps the link connected until ctx is canceled.
func (l *link) run(ctx context.Context) {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		if conn := l.current(); conn != nil {
			pause = 0
			l.watch(ctx, conn)
			continue
		}
		if l.m.cfg.Node > l.node && pause == 0 && l.wait(ctx, l.m.cfg.DialGrace) {
			continue
		}
		err := l.dial(ctx, nil /* expiring */)
		if err == nil || ctx.Err() != nil {
			continue
		}
		pause = min(max(2*pause, minBackoff), maxBackoff)
		l.fail(err, pause)
		l.wait(ctx, l.m.jitter(pause))
		if l.takeHurry() {
			pause = minBackoff / 2
		}
		l.fail(nil, 0)
	}
}

// watch blocks until conn is lost or replaced. The dialing side opens a replacement before the
// certificates expire, because even a short gap could trigger an election.
func (l *link) watch(ctx context.Context, conn transport.Conn) {
	l.mu.Lock()
	dialedHere := l.byLower == (l.m.cfg.Node < l.node)
	l.mu.Unlock()
	for transport.AwaitRenewal(ctx, conn, l.m.deps.Clocks) {
		if !dialedHere {
			continue
		}
		if err := l.dial(ctx, conn); err != nil && ctx.Err() == nil {
			l.m.deps.Logger.Warn("failed to renew peer connection", "peer", l.node, "expires", conn.Peer().Expires, "error", err)
		}
	}
	switch {
	case ctx.Err() != nil:
	case l.current() != nil: // routine, for example after a certificate renewal
		l.m.deps.Logger.Debug("replaced peer connection", "peer", l.node)
	default:
		l.m.deps.Logger.Info("disconnected from peer", "peer", l.node, "reason", context.Cause(conn.Context()))
	}
}

// wait waits up to d for a connection and reports whether there is one. It returns early if dialNow is called.
func (l *link) wait(ctx context.Context, d time.Duration) bool {
	timer := l.m.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	for {
		l.mu.Lock()
		changed, hurry := l.changed, l.hurry
		l.mu.Unlock()
		if l.current() != nil {
			return true
		}
		if hurry {
			return false
		}
		select {
		case <-changed:
		case <-timer.Chan():
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// dial makes one connection attempt. If expiring is not nil, dial is renewing that connection, and
// only replaces it if the new connection expires later.
func (l *link) dial(ctx context.Context, expiring transport.Conn) error {
	l.m.counts.dials.Add(1)
	if l.m.cfg.Node > l.node {
		testprobe.Reached(testprobe.PeersDialedTheLower)
	}
	l.mu.Lock()
	address := l.address
	l.mu.Unlock()
	conn, err := l.connect(ctx, address)
	if err != nil {
		l.m.counts.dialFailures.Add(1)
		return err
	}
	if expiring != nil && !transport.Outlives(conn, expiring) {
		conn.Close("the certificate has not been renewed yet")
		return nil
	}
	return l.establish(ctx, conn, address)
}

// establish exchanges introductions on an outgoing connection and adopts it. It closes conn on failure.
func (l *link) establish(ctx context.Context, conn transport.Conn, address string) error {
	if err := l.introduce(ctx, conn); err != nil {
		conn.Close("rejected")
		l.m.counts.dialFailures.Add(1)
		return err
	}
	if !l.adopt(conn, l.m.cfg.Node < l.node /* dialedByLower */) {
		conn.Close("already connected")
		return nil
	}
	l.m.deps.Logger.Info("connected to peer", "peer", l.node, "address", address, "transport", conn.Peer().Transport)
	l.m.serve(conn, nil /* account */)
	return nil
}

func (l *link) connect(ctx context.Context, address string) (transport.Conn, error) {
	late := fmt.Errorf("no response from %s within %v", address, dialTimeout)
	ctx, cancel := clocks.WithTimeout(ctx, l.m.deps.Clocks.Mono, dialTimeout, late)
	defer cancel()
	conn, err := l.m.deps.Network.Dial(ctx, address)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if node := conn.Peer().Node; node != l.node {
		if node != "" { // introduce ourselves anyway, so that it does not bootstrap a second cluster with the same name
			_, _ = l.m.exchange(ctx, conn, l.node, l.m.identity.Introduce(l.node))
		}
		conn.Close("dialed the wrong node")
		return nil, fmt.Errorf("%w: %s is %q, not node %s", ErrWrongNode, address, conn.Peer().Principal, l.node)
	}
	if err := l.m.revoked(conn.Peer()); err != nil {
		conn.Close(err.Error())
		return nil, fmt.Errorf("peers: %w", err)
	}
	return conn, nil
}

// fail records why the link is not connected. A nil error means that a dial is running.
func (l *link) fail(err error, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Log once per outage, not once per attempt. Rejections are logged by the Identity.
	var rejected *RejectedError
	if err != nil && pause == minBackoff && !errors.As(err, &rejected) {
		l.m.deps.Logger.Warn("failed to connect to peer; retrying", "peer", l.node, "address", l.address, "error", err)
	}
	if errors.As(err, &rejected) {
		l.rejection = errors.New(rejected.Problem.GetDetail())
	} else if err != nil {
		l.rejection = nil
	}
	l.failure = err
	l.signal()
}

// IsConnected reports whether there is an open connection to node.
func (m *Manager) IsConnected(node string) bool {
	m.mu.Lock()
	l := m.links[node]
	m.mu.Unlock()
	return l != nil && l.current() != nil
}

// Rejection returns the reason that the last connection to node was rejected by either side. It
// returns nil if the node is connected or unreachable.
func (m *Manager) Rejection(node string) error {
	m.mu.Lock()
	l := m.links[node]
	m.mu.Unlock()
	if l == nil || l.current() != nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejection
}
