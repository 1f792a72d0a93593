package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// The limit is per direction, and applies backpressure to the sender.
	maxSegmentsInFlight     = 256
	maxSegmentBytes         = 16 << 10
	blockedFlowPollInterval = 10 * time.Millisecond
)

// tcpStream is a proxied TCP connection. Faults delay its data and its EOF, but never drop them.
type tcpStream struct {
	flowState
	proxy          *serverProxy
	resetBothSides context.CancelFunc
}

// tcpSegment is the result of one read, with the time at which it arrives.
type tcpSegment struct {
	data      []byte
	err       error
	deliverAt time.Time
}

// acceptLoop proxies incoming connections until the listener is closed.
func (p *serverProxy) acceptLoop() {
	for {
		peer, err := p.tcpListener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			p.relay.wg.Go(func() { p.serveConn(peer) })
		}
	}
}

// serveConn proxies one connection until it closes. Connections from unknown processes are reset.
func (p *serverProxy) serveConn(peer *net.TCPConn) {
	defer closeWithReset(peer)
	ctx, reset := context.WithCancel(context.Background())
	defer reset()
	r := p.relay
	r.mu.Lock()
	name, ok := r.namesByIP[peer.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()]
	if !ok || r.closed {
		r.mu.Unlock()
		return
	}
	s := &tcpStream{flowState: flowState{peerName: name}, proxy: p, resetBothSides: reset}
	r.tcpStreams[s] = true
	r.mu.Unlock()

	s.dialAndForward(ctx, peer)

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.tcpStreams, s)
}

func (s *tcpStream) dialAndForward(ctx context.Context, peer *net.TCPConn) {
	toServer, toPeer := linkKey{s.peerName, s.proxy.serverName}, linkKey{s.proxy.serverName, s.peerName}
	// The TCP handshake needs both directions. If the peer gives up first, the server never sees the connection.
	dialCtx, cancelDial := context.WithCancel(ctx)
	defer cancelDial()
	requests := s.readSegments(ctx, peer, toServer, cancelDial)
	if !s.waitUntilUnblocked(dialCtx, toServer) || !s.waitUntilUnblocked(dialCtx, toPeer) {
		return
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.proxy.serverAddr.String())
	if err != nil {
		return
	}
	server := conn.(*net.TCPConn)
	context.AfterFunc(ctx, func() { closeWithReset(peer); closeWithReset(server) })
	var wg sync.WaitGroup
	wg.Go(func() { s.writeSegments(ctx, server, toServer, requests) })
	wg.Go(func() { s.writeSegments(ctx, peer, toPeer, s.readSegments(ctx, server, toPeer, func() {})) })
	wg.Wait()
	if ctx.Err() == nil {
		peer.Close() // unlike a reset, this still delivers what was written
		server.Close()
	}
}

// readSegments streams the data from one side. It calls onEnd after the final segment, which carries an error.
func (s *tcpStream) readSegments(ctx context.Context, from net.Conn, link linkKey, onEnd func()) <-chan tcpSegment {
	r, segments := s.proxy.relay, make(chan tcpSegment, maxSegmentsInFlight)
	r.wg.Go(func() {
		defer onEnd()
		buffer := make([]byte, maxSegmentBytes)
		for {
			n, err := from.Read(buffer)
			r.mu.Lock()
			due, pause := r.findOrCreateLinkLocked(link.from, link.to).scheduleSegment(r.clock.Now(), n, r.rng)
			r.mu.Unlock()
			select {
			case segments <- tcpSegment{bytes.Clone(buffer[:n]), err, due}:
			case <-ctx.Done():
				return
			}
			if err != nil || !s.sleep(ctx, pause) {
				return
			}
		}
	})
	return segments
}

// writeSegments delivers segments in order. It delays each one until it is due and the link is not blocked.
func (s *tcpStream) writeSegments(ctx context.Context, to *net.TCPConn, link linkKey, segments <-chan tcpSegment) {
	for {
		var next tcpSegment
		select {
		case next = <-segments:
		case <-ctx.Done():
			return
		}
		switch {
		case !s.sleep(ctx, s.proxy.relay.clock.Until(next.deliverAt)) || !s.waitUntilUnblocked(ctx, link):
		case next.err == nil:
			_, _ = to.Write(next.data) // the reader for the other direction detects a closed connection
			continue
		case errors.Is(next.err, io.EOF):
			_ = to.CloseWrite()
		default:
			s.resetBothSides()
		}
		return
	}
}

// waitUntilUnblocked returns false if ctx is done first.
func (s *tcpStream) waitUntilUnblocked(ctx context.Context, link linkKey) bool {
	r := s.proxy.relay
	for {
		r.mu.Lock()
		open := r.isTrafficAllowedLocked(TCP, &s.flowState) && !r.findOrCreateLinkLocked(link.from, link.to).isCut
		r.mu.Unlock()
		if open || !s.sleep(ctx, blockedFlowPollInterval) {
			return open
		}
	}
}

// sleep waits for d. It returns false if ctx is done first.
func (s *tcpStream) sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	select {
	case <-s.proxy.relay.clock.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func closeWithReset(c *net.TCPConn) {
	_ = c.SetLinger(0) // it may be closed already
	c.Close()
}
