package quic

import (
	"context"
	"fmt"
	"sync"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/internal/accept"
)

// listener implements transport.Listener. It only returns a connection after verifying the peer's
// certificate and sending the greeting byte.
type listener struct {
	network      *Network
	socket       *udpSocket
	quicListener *quicgo.Listener
	acceptQueue  chan *conn
	ctx          context.Context
	cancel       context.CancelFunc

	mu            sync.Mutex
	acceptedConns map[*conn]struct{}
}

var _ transport.Listener = (*listener)(nil)

func newListener(n *Network, s *udpSocket) *listener {
	l := &listener{network: n, socket: s, acceptQueue: make(chan *conn, n.cfg.Backlog), acceptedConns: map[*conn]struct{}{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Accept implements transport.Listener.
func (l *listener) Accept(ctx context.Context) (transport.Conn, error) {
	return accept.NextConn(ctx, l.ctx, l, l.acceptQueue)
}

// Addr implements transport.Listener.
func (l *listener) Addr() string { return l.socket.packetConn.LocalAddr().String() }

// Close implements transport.Listener. The socket stays open for connections that were dialed from
// it, until the network is closed.
func (l *listener) Close() error {
	l.mu.Lock()
	l.cancel()
	accepted := l.acceptedConns
	l.acceptedConns = nil
	l.mu.Unlock()
	err := l.quicListener.Close()
	for c := range accepted {
		_ = c.Close("listener closed")
	}
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.socket.listener == l {
		l.socket.listener = nil
	}
	return err
}

func (l *listener) acceptLoop() {
	for {
		quicConn, err := l.quicListener.Accept(context.Background())
		if err != nil {
			l.cancel() // the listener or its socket is closed
			return
		}
		l.admitConn(quicConn)
	}
}

// admitConn verifies the peer's certificate and sends the greeting. It never blocks on the peer.
func (l *listener) admitConn(quicConn *quicgo.Conn) {
	chain := quicConn.ConnectionState().TLS.PeerCertificates
	peer, err := l.network.deps.Auth.AdmitPeer(handshakeFromContext(quicConn.Context()), quicConn.RemoteAddr(), chain)
	if err != nil {
		code, reason := authn.EncodeRejection(err)
		_ = quicConn.CloseWithError(quicgo.ApplicationErrorCode(code), reason)
		return
	}
	if len(l.acceptQueue) == cap(l.acceptQueue) { // no race, because only this goroutine sends on the channel
		_ = quicConn.CloseWithError(codeBusy, "too many connections are waiting to be accepted")
		return
	}
	c, err := l.sendGreeting(quicConn, peer)
	if err != nil {
		_ = quicConn.CloseWithError(codeRejected, transport.TruncateCloseReason(err.Error()))
		return
	}
	l.network.windowLimiter.markAuthenticated(quicConn.Context(), c.peer)
	l.mu.Lock()
	open := l.ctx.Err() == nil
	if open {
		l.acceptedConns[c] = struct{}{}
	}
	l.mu.Unlock()
	if !open {
		_ = c.Close("listener closed")
		return
	}
	context.AfterFunc(c.ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.acceptedConns, c)
	})
	l.acceptQueue <- c
}

func (l *listener) sendGreeting(quicConn *quicgo.Conn, peer *authn.VerifiedPeer) (*conn, error) {
	stream, err := quicConn.OpenUniStream()
	if err != nil {
		return nil, fmt.Errorf("failed to send greeting: %w", err)
	}
	if _, err := stream.Write([]byte{greetingByte}); err != nil {
		return nil, err
	}
	if err := stream.Close(); err != nil {
		return nil, err
	}
	return l.network.newConn(quicConn, peer)
}
