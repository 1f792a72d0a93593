package simnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"lockstep/internal/testprobe"
	"lockstep/transport"
	"lockstep/transport/tcp"
)

// dialSourcePort is the source port of all outgoing connections. It is never used for lookups.
const dialSourcePort = "49152"

// Sockets returns the host's TCP sockets.
func (h *Host) Sockets() tcp.SocketProvider { return hostSockets{h} }

type hostSockets struct{ host *Host }

// Listen implements tcp.SocketProvider. The address may omit the host. If the port is 0 or empty, Listen
// selects a free port.
func (hs hostSockets) Listen(address string) (net.Listener, error) {
	h := hs.host
	host, port, _ := strings.Cut(address, ":")
	if host != "" && host != h.address {
		return nil, fmt.Errorf("%w: %q at host %s", transport.ErrInvalidAddress, address, h.name)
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
	l := &listener{addr: socketAddr{host: h, port: port}}
	l.changedCond.L = &h.net.mu
	h.listeners[port] = l
	if h.down {
		h.down = false
		for _, s := range slices.Clone(h.net.sockets) { // a reset removes its socket
			s.probeWindow()
		}
	}
	return l, nil
}

// Dial implements tcp.SocketProvider. Connecting to a paused host succeeds, since its kernel is still running.
func (hs hostSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	h, n := hs.host, hs.host.net
	host, port, _ := strings.Cut(address, ":")
	if host == "" || port == "" {
		return nil, fmt.Errorf("%w: %q is not HOST:PORT", transport.ErrInvalidAddress, address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	h.waitWhilePaused()
	peer := n.hostsByAddress[host]
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case peer == nil:
		return nil, syscall.EHOSTUNREACH
	}
	s := n.connect(socketAddr{h, dialSourcePort, h.identity}, socketAddr{host: peer, port: port})
	defer context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		s.changedCond.Broadcast()
	})()
	for !s.established && s.err == nil && ctx.Err() == nil {
		s.changedCond.Wait()
	}
	if s.established {
		return s, nil
	}
	if s.peer.established {
		testprobe.Reached(testprobe.SimnetDialCanceledAfterAccept)
	}
	s.closeSilently(context.Cause(ctx))
	return nil, s.err
}

// connect creates both sockets of a connection, sends the first packet, and returns the dialer's socket.
func (n *Net) connect(from, to socketAddr) *socket {
	n.lastConnID++
	c := &middleboxEntry{connID: n.lastConnID, lastUsedAt: n.eventQueue.Now()}
	here := &socket{net: n, middleboxEntry: c, localAddr: from, outLink: n.getOrCreateLink(from.host.name, to.host.name), isDialer: true}
	there := &socket{net: n, middleboxEntry: c, localAddr: to, outLink: n.getOrCreateLink(to.host.name, from.host.name), peer: here}
	here.peer = there
	here.changedCond.L = &n.mu
	there.changedCond.L = &n.mu
	n.sockets = append(n.sockets, here)
	here.send(segmentSyn, nil)
	return here
}

func (s *socket) handleSyn() {
	h := s.localAddr.host
	l := h.listeners[s.localAddr.port]
	if l == nil {
		s.abort()
		return
	}
	s.established, s.localAddr.identity = true, h.identity
	s.net.sockets, l.backlog = append(s.net.sockets, s), append(l.backlog, s)
	l.changedCond.Signal()
	s.send(segmentSynAck, nil)
}

// listener is a net.Listener. Its fields are guarded by net.mu.
type listener struct {
	addr        socketAddr
	backlog     []*socket
	closed      bool
	changedCond sync.Cond
}

func (l *listener) Accept() (net.Conn, error) {
	l.changedCond.L.Lock()
	defer l.changedCond.L.Unlock()
	for {
		l.addr.host.waitWhilePaused()
		switch {
		case l.closed:
			return nil, net.ErrClosed
		case len(l.backlog) > 0:
			s := l.backlog[0]
			l.backlog = l.backlog[1:]
			return s, nil
		}
		l.changedCond.Wait()
	}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.changedCond.L.Lock()
	defer l.changedCond.L.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	delete(l.addr.host.listeners, l.addr.port)
	for _, s := range l.backlog {
		s.close()
	}
	l.closed, l.backlog = true, nil
	l.changedCond.Broadcast()
}
