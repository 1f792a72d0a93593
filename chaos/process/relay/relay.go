package relay

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// Relay forwards traffic between processes, which it identifies by source IP address. Each server
// process is reached through a proxy address. Relay is safe for concurrent use.
type Relay struct {
	queue *deliveryQueue
	clock clockwork.Clock
	wg    sync.WaitGroup

	mu              sync.Mutex
	rng             *rand.Rand
	defaultQuality  LinkQuality
	namesByIP       map[netip.Addr]string
	links           map[linkKey]*directedLink
	proxies         []*serverProxy
	tcpStreams      map[*tcpStream]bool
	blockedProtocol Protocol
	closed          bool
}

// Protocol is a network protocol that can be blocked.
type Protocol string

// Protocols accepted by BlockProtocol.
const (
	UDP Protocol = "UDP"
	TCP Protocol = "TCP"
)

type linkKey struct{ from, to string }

// serverProxy is a process's proxy address and the UDP flows that use it.
type serverProxy struct {
	relay       *Relay
	serverName  string
	udpSocket   *net.UDPConn
	tcpListener *net.TCPListener
	serverAddr  *net.UDPAddr

	flowsByPeer map[netip.AddrPort]*udpFlow // guarded by relay.mu
}

// udpFlow connects one peer to the process behind a proxy. It has a dedicated socket so that responses
// can be routed back to that peer.
type udpFlow struct {
	flowState
	socket *net.UDPConn
}

type flowState struct {
	peerName string
	// guarded by relay.mu
	blockedUntil time.Time
}

const (
	maxPacketBytes    = 64 << 10
	socketBufferBytes = 4 << 20
)

// New returns a relay that applies base to all links by default. The caller must close it.
func New(base LinkQuality, rng *rand.Rand) *Relay {
	clock := clockwork.NewRealClock()
	r := &Relay{
		queue: newDeliveryQueue(clock), clock: clock, rng: rng, defaultQuality: base,
		namesByIP: map[netip.Addr]string{}, links: map[linkKey]*directedLink{}, tcpStreams: map[*tcpStream]bool{},
	}
	r.wg.Go(r.queue.run)
	return r
}

// RegisterProcess registers a process's source IP address.
func (r *Relay) RegisterProcess(name string, ip netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.namesByIP[ip] = name
}

// StartProxy forwards UDP and TCP traffic from proxyAddr to the named process at serverAddr.
func (r *Relay) StartProxy(name, proxyAddr, serverAddr string) error {
	address, err := net.ResolveUDPAddr("udp", proxyAddr)
	if err != nil {
		return fmt.Errorf("relay: %w", err)
	}
	proxy := &serverProxy{relay: r, serverName: name, flowsByPeer: map[netip.AddrPort]*udpFlow{}}
	proxy.serverAddr, err = net.ResolveUDPAddr("udp", serverAddr)
	if err != nil {
		return fmt.Errorf("relay: %w", err)
	}
	proxy.udpSocket, err = net.ListenUDP("udp", address)
	if err != nil {
		return fmt.Errorf("relay: %w", err)
	}
	proxy.tcpListener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address.AddrPort()))
	if err != nil {
		proxy.udpSocket.Close()
		return fmt.Errorf("relay: %w", err)
	}
	_ = proxy.udpSocket.SetReadBuffer(socketBufferBytes) // best effort
	r.mu.Lock()
	defer r.mu.Unlock()
	r.proxies = append(r.proxies, proxy)
	r.wg.Go(func() { readPackets(proxy.udpSocket, proxy.forwardPacket) })
	r.wg.Go(proxy.acceptLoop)
	return nil
}

// findOrCreateLinkLocked returns the link from one process to another, creating it if necessary. The caller must hold mu.
func (r *Relay) findOrCreateLinkLocked(from, to string) *directedLink {
	key := linkKey{from, to}
	if r.links[key] == nil {
		r.links[key] = &directedLink{quality: r.defaultQuality}
	}
	return r.links[key]
}

// CutLink blocks traffic in one direction until RestoreLink is called.
func (r *Relay) CutLink(from, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.findOrCreateLinkLocked(from, to).isCut = true
}

// RestoreLink restores a direction that was cut.
func (r *Relay) RestoreLink(from, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.findOrCreateLinkLocked(from, to).isCut = false
}

// CutFlows temporarily blocks all existing flows and connections to the named process, in both
// directions. It calls howLong for each one and returns the number blocked.
func (r *Relay) CutFlows(name string, howLong func() time.Duration) (count int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, proxy := range r.proxies {
		if proxy.serverName != name {
			continue
		}
		for _, flow := range proxy.flowsByPeer {
			flow.blockedUntil = r.clock.Now().Add(howLong())
			count++
		}
	}
	for s := range r.tcpStreams {
		if s.proxy.serverName == name {
			s.blockedUntil = r.clock.Now().Add(howLong())
			count++
		}
	}
	return count
}

// ResetConnections resets the TCP connections between two processes.
func (r *Relay) ResetConnections(a, b string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.tcpStreams {
		if s.peerName == a && s.proxy.serverName == b || s.peerName == b && s.proxy.serverName == a {
			s.resetBothSides()
		}
	}
}

// BlockProtocol silently drops all traffic for one protocol, like a firewall, and unblocks the other.
func (r *Relay) BlockProtocol(p Protocol) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blockedProtocol = p
}

// isTrafficAllowedLocked reports whether BlockProtocol and CutFlows allow the traffic.
func (r *Relay) isTrafficAllowedLocked(p Protocol, state *flowState) bool {
	return r.blockedProtocol != p && !r.clock.Now().Before(state.blockedUntil)
}

// IsPartitioned reports whether at least one direction between two processes is cut.
func (r *Relay) IsPartitioned(a, b string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.findOrCreateLinkLocked(a, b).isCut || r.findOrCreateLinkLocked(b, a).isCut
}

// SetLinkQuality sets the impairments for subsequent traffic from one process to another.
func (r *Relay) SetLinkQuality(from, to string, q LinkQuality) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.findOrCreateLinkLocked(from, to).quality = q
}

// Close closes all sockets.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	close(r.queue.stopCh)
	for s := range r.tcpStreams {
		s.resetBothSides()
	}
	for _, proxy := range r.proxies {
		proxy.udpSocket.Close()
		proxy.tcpListener.Close()
		for _, flow := range proxy.flowsByPeer {
			flow.socket.Close()
		}
	}
	r.mu.Unlock()
	r.wg.Wait()
}

func (r *Relay) relayPacket(flow *udpFlow, from, to string, size int, deliver func()) {
	r.mu.Lock()
	now := r.clock.Now()
	var arrivals []time.Time
	if r.isTrafficAllowedLocked(UDP, &flow.flowState) {
		arrivals = r.findOrCreateLinkLocked(from, to).schedulePacket(now, size, r.rng)
	}
	r.mu.Unlock()
	for _, at := range arrivals {
		if at.After(now) {
			r.queue.schedule(at, deliver)
		} else {
			deliver()
		}
	}
}

// readPackets calls handle with each packet that arrives at a socket, until the socket is closed.
// handle may keep the data.
func readPackets(socket *net.UDPConn, handle func(data []byte, from netip.AddrPort)) {
	buffer := make([]byte, maxPacketBytes)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil { // errors occur while the process is down
			handle(bytes.Clone(buffer[:n]), from)
		}
	}
}

func (p *serverProxy) forwardPacket(data []byte, peer netip.AddrPort) {
	if flow := p.findOrCreateFlow(netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port())); flow != nil {
		// dropped if the process is down
		p.relay.relayPacket(flow, flow.peerName, p.serverName, len(data), func() { _, _ = flow.socket.Write(data) })
	}
}

// findOrCreateFlow returns the flow of a peer, or nil if the peer is unknown or the relay is closed.
func (p *serverProxy) findOrCreateFlow(peer netip.AddrPort) *udpFlow {
	r := p.relay
	r.mu.Lock()
	defer r.mu.Unlock()
	name, ok := r.namesByIP[peer.Addr()]
	if !ok || r.closed {
		return nil
	}
	if flow := p.flowsByPeer[peer]; flow != nil {
		return flow
	}
	socket, err := net.DialUDP("udp", nil, p.serverAddr)
	if err != nil {
		return nil // as if the packet were lost
	}
	_ = socket.SetReadBuffer(socketBufferBytes) // best effort
	flow := &udpFlow{flowState: flowState{peerName: name}, socket: socket}
	p.flowsByPeer[peer] = flow
	onResponse := func(data []byte, _ netip.AddrPort) {
		r.relayPacket(flow, p.serverName, name, len(data), func() { _, _ = p.udpSocket.WriteToUDPAddrPort(data, peer) })
	}
	r.wg.Go(func() { readPackets(socket, onResponse) })
	return flow
}
