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

func (l *peerLink) runDialLoop(ctx context.Context) {
	backoff := time.Duration(0)
	for ctx.Err() == nil {
		if conn := l.currentConn(); conn != nil {
			backoff = 0
			l.monitorAndRenewConn(ctx, conn)
			continue
		}
		if l.manager.cfg.Node > l.peerID && backoff == 0 && l.waitBeforeDial(ctx, l.manager.cfg.HigherIDDialDelay) {
			continue
		}
		err := l.dial(ctx, nil /* expiring */)
		if err == nil || ctx.Err() != nil {
			continue
		}
		backoff = min(max(2*backoff, minBackoff), maxBackoff)
		l.recordDialError(err, backoff)
		l.waitBeforeDial(ctx, l.manager.jitter(backoff))
		if l.takeDialNowRequest() {
			backoff = minBackoff / 2
		}
		l.recordDialError(nil, 0)
	}
}

// monitorAndRenewConn blocks until conn is lost or replaced. The dialing side opens a replacement before the
// certificates expire, because even a short gap could trigger an election.
func (l *peerLink) monitorAndRenewConn(ctx context.Context, conn transport.Conn) {
	l.mu.Lock()
	dialedHere := l.dialedByLowerID == (l.manager.cfg.Node < l.peerID)
	l.mu.Unlock()
	for transport.AwaitConnRenewal(ctx, conn, l.manager.deps.Clocks) {
		if !dialedHere {
			continue
		}
		if err := l.dial(ctx, conn); err != nil && ctx.Err() == nil {
			l.manager.deps.Logger.Warn("failed to renew peer connection", "peer", l.peerID, "expires", conn.Peer().ExpiresAt, "error", err)
		}
	}
	switch {
	case ctx.Err() != nil:
	case l.currentConn() != nil: // routine, for example after a certificate renewal
		l.manager.deps.Logger.Debug("replaced peer connection", "peer", l.peerID)
	default:
		l.manager.deps.Logger.Info("disconnected from peer", "peer", l.peerID, "reason", context.Cause(conn.Context()))
	}
}

// waitBeforeDial waits up to d for a connection and reports whether there is one. It returns early
// if dialNow is called.
func (l *peerLink) waitBeforeDial(ctx context.Context, d time.Duration) bool {
	timer := l.manager.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	for {
		l.mu.Lock()
		changed, dialNow := l.changedCh, l.dialNowRequested
		l.mu.Unlock()
		if l.currentConn() != nil {
			return true
		}
		if dialNow {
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
func (l *peerLink) dial(ctx context.Context, expiring transport.Conn) error {
	l.manager.counters.dials.Add(1)
	if l.manager.cfg.Node > l.peerID {
		testprobe.Reached(testprobe.PeersDialedLowerNodeID)
	}
	l.mu.Lock()
	address := l.address
	l.mu.Unlock()
	conn, err := l.dialAndVerifyPeer(ctx, address)
	if err != nil {
		l.manager.counters.dialFailures.Add(1)
		return err
	}
	if expiring != nil && !transport.CertExpiresLater(conn, expiring) {
		conn.Close("the certificate has not been renewed yet")
		return nil
	}
	return l.handshakeAndAdoptConn(ctx, conn, address)
}

// handshakeAndAdoptConn exchanges handshakes on an outgoing connection and adopts it. It closes conn on failure.
func (l *peerLink) handshakeAndAdoptConn(ctx context.Context, conn transport.Conn, address string) error {
	if err := l.performHandshake(ctx, conn); err != nil {
		conn.Close("rejected")
		l.manager.counters.dialFailures.Add(1)
		return err
	}
	if !l.adoptConn(conn, l.manager.cfg.Node < l.peerID /* dialedByLower */) {
		conn.Close("already connected")
		return nil
	}
	l.manager.deps.Logger.Info("connected to peer", "peer", l.peerID, "address", address, "transport", conn.Peer().Transport)
	l.manager.serveConn(conn, nil /* account */)
	return nil
}

func (l *peerLink) dialAndVerifyPeer(ctx context.Context, address string) (transport.Conn, error) {
	timeoutErr := fmt.Errorf("no response from %s within %v", address, dialTimeout)
	ctx, cancel := clocks.WithTimeout(ctx, l.manager.deps.Clocks.Mono, dialTimeout, timeoutErr)
	defer cancel()
	conn, err := l.manager.deps.Network.Dial(ctx, address)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if node := conn.Peer().Node; node != l.peerID {
		if node != "" { // send a handshake anyway, so that it does not bootstrap a second cluster with the same name
			_, _ = l.manager.exchangeHandshakes(ctx, conn, l.peerID, l.manager.identity.NewHandshake(l.peerID))
		}
		conn.Close("dialed the wrong node")
		return nil, fmt.Errorf("%w: %s is %q, not node %s", ErrWrongNode, address, conn.Peer().Principal, l.peerID)
	}
	if err := l.manager.revocationReason(conn.Peer()); err != nil {
		conn.Close(err.Error())
		return nil, fmt.Errorf("peers: %w", err)
	}
	return conn, nil
}

// recordDialError records why the link is not connected. A nil error means that a dial is running.
func (l *peerLink) recordDialError(err error, backoff time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Log once per outage, not once per attempt. Rejections are logged by the IdentityManager.
	var rejected *RejectedError
	if err != nil && backoff == minBackoff && !errors.As(err, &rejected) {
		l.manager.deps.Logger.Warn("failed to connect to peer; retrying", "peer", l.peerID, "address", l.address, "error", err)
	}
	if errors.As(err, &rejected) {
		l.rejectionReason = errors.New(rejected.Problem.GetDetail())
	} else if err != nil {
		l.rejectionReason = nil
	}
	l.lastDialErr = err
	l.notifyChangedLocked()
}

// IsConnected reports whether there is an open connection to node.
func (m *Manager) IsConnected(node string) bool {
	m.mu.Lock()
	l := m.linksByNode[node]
	m.mu.Unlock()
	return l != nil && l.currentConn() != nil
}

// RejectionReason returns the reason that the last connection to node was rejected by either side. It
// returns nil if the node is connected or unreachable.
func (m *Manager) RejectionReason(node string) error {
	m.mu.Lock()
	l := m.linksByNode[node]
	m.mu.Unlock()
	if l == nil || l.currentConn() != nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejectionReason
}
