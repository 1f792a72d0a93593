package simnet

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"lockstep/internal/testprobe"
	"lockstep/transport"
	"lockstep/transport/tcp"
)

// dialingPort is the source port of all outgoing connections. It is never used for lookups.
const dialingPort = "49152"

// Sockets returns the host's TCP sockets.
func (h *Host) Sockets() tcp.Sockets { return ports{h} }

type ports struct{ host *Host }

// Listen implements tcp.Sockets. The address may omit the host. If the port is 0 or empty, Listen
// selects a free port.
func (p ports) Listen(address string) (net.Listener, error) {
	h := p.host
	host, port, _ := strings.Cut(address, ":")
	if host != "" && host != h.address {
		return nil, fmt.Errorf("%w: %q at host %s", transport.ErrAddress, address, h.name)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for search := port == "" || port == "0"; search; search = h.listeners[port] != nil {
		h.lastPort++
		port = strconv.Itoa(h.lastPort)
	}
	if h.listeners[port] != nil {
		return nil, syscall.EADDRINUSE
	}
	l := &listener{at: endpoint{host: h, port: port}}
	l.changed.L = &h.net.mu
	h.listeners[port], h.down = l, false
	return l, nil
}

// Dial implements tcp.Sockets. Connecting to a paused host succeeds, since its kernel is still running.
func (p ports) Dial(ctx context.Context, address string) (net.Conn, error) {
	h, n := p.host, p.host.net
	host, port, _ := strings.Cut(address, ":")
	if host == "" || port == "" {
		return nil, fmt.Errorf("%w: %q is not HOST:PORT", transport.ErrAddress, address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	h.run()
	peer := n.byAddress[host]
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case peer == nil:
		return nil, syscall.EHOSTUNREACH
	}
	s := n.connect(endpoint{h, dialingPort, h.who}, endpoint{host: peer, port: port})
	defer context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		s.changed.Broadcast()
	})()
	for !s.established && s.err == nil && ctx.Err() == nil {
		s.changed.Wait()
	}
	if s.established {
		return s, nil
	}
	if s.remote.established {
		testprobe.Reached(testprobe.SimnetDialCanceledAfterAccept)
	}
	s.closeSilently(context.Cause(ctx))
	return nil, s.err
}

// connect creates both sockets of a connection, sends the first packet, and returns the dialer's socket.
func (n *Net) connect(from, to endpoint) *socket {
	n.lastConn++
	c := &conn{number: n.lastConn, lastUsed: n.agenda.Now()}
	here := &socket{net: n, conn: c, local: from, out: n.link(from.host.name, to.host.name), dialed: true}
	there := &socket{net: n, conn: c, local: to, out: n.link(to.host.name, from.host.name), remote: here}
	here.remote = there
	here.changed.L = &n.mu
	there.changed.L = &n.mu
	n.sockets = append(n.sockets, here)
	here.send(segmentSyn, nil)
	return here
}

// admit handles an incoming SYN.
func (s *socket) admit() {
	h := s.local.host
	l := h.listeners[s.local.port]
	if l == nil {
		s.abort()
		return
	}
	s.established, s.local.who = true, h.who
	s.net.sockets, l.backlog = append(s.net.sockets, s), append(l.backlog, s)
	l.changed.Signal()
	s.send(segmentSynAck, nil)
}

// listener is a net.Listener. Its fields are guarded by net.mu.
type listener struct {
	at      endpoint
	backlog []*socket
	closed  bool
	changed sync.Cond
}

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for {
		l.at.host.run()
		switch {
		case l.closed:
			return nil, net.ErrClosed
		case len(l.backlog) > 0:
			s := l.backlog[0]
			l.backlog = l.backlog[1:]
			return s, nil
		}
		l.changed.Wait()
	}
}

func (l *listener) Addr() net.Addr { return l.at }

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	delete(l.at.host.listeners, l.at.port)
	for _, s := range l.backlog {
		s.close()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
}
