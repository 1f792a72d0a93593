package quictcp

import (
	"context"
	"errors"

	"lockstep/transport"
	"lockstep/transport/happyeyeballs"
	"lockstep/transport/internal/accept"
)

// maxPortAttempts is how many ephemeral ports Listen tries in order to find one that is free for both TCP and UDP.
const maxPortAttempts = 16

// Listen implements transport.Network. It listens with both transports on the same port number.
func (n *Network) Listen(address string) (transport.Listener, error) {
	_, port, err := happyeyeballs.ParseHostPort(address)
	if err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		overTCP, err := n.tcp.Listen(address)
		if err != nil {
			return nil, err
		}
		same := address
		if port == 0 {
			same = overTCP.Addr()
		}
		overUDP, err := n.quic.Listen(same)
		if err == nil {
			return newMergedListener(overTCP, overUDP), nil
		}
		_ = overTCP.Close()
		if port != 0 || attempt == maxPortAttempts || !errors.Is(err, transport.ErrAddressInUse) {
			return nil, err
		}
	}
}

// mergedListener merges a TCP and a QUIC listener. It stops when either one does.
type mergedListener struct {
	tcpListener, quicListener transport.Listener
	acceptQueue               chan transport.Conn
	ctx                       context.Context
	cancel                    context.CancelFunc
}

func newMergedListener(overTCP, overUDP transport.Listener) *mergedListener {
	l := &mergedListener{tcpListener: overTCP, quicListener: overUDP, acceptQueue: make(chan transport.Conn)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	go l.forwardConns(overTCP)
	go l.forwardConns(overUDP)
	return l
}

func (l *mergedListener) forwardConns(from transport.Listener) {
	defer l.cancel()
	for {
		conn, err := from.Accept(l.ctx)
		if err != nil {
			return
		}
		select {
		case l.acceptQueue <- conn:
		case <-l.ctx.Done():
			return // the underlying listener closes conn when it is closed
		}
	}
}

// Accept implements transport.Listener.
func (l *mergedListener) Accept(ctx context.Context) (transport.Conn, error) {
	return accept.NextConn(ctx, l.ctx, l, l.acceptQueue)
}

// Addr implements transport.Listener.
func (l *mergedListener) Addr() string { return l.quicListener.Addr() }

// Close implements transport.Listener.
func (l *mergedListener) Close() error {
	l.cancel()
	return errors.Join(l.tcpListener.Close(), l.quicListener.Close())
}
