package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// introductions is the stream type used to exchange introductions.
const introductions = transport.PurposeHeartbeat

// introduce exchanges introductions on an outgoing connection. Both nodes must accept before the
// connection is used for anything else.
func (l *link) introduce(ctx context.Context, conn transport.Conn) error {
	welcome, err := l.m.exchange(ctx, conn, l.node, l.m.identity.Introduce(l.node))
	if err != nil {
		return err
	}
	intro, rejected := welcome.GetHandshake(), welcome.GetProblem()
	if intro == nil {
		if rejected.GetCode() == lockstepv1.Code_CODE_INCOMPATIBLE_VERSION {
			// Reword, since the peer's "this node" would be misleading in our log.
			rejected = problem(rejected.GetCode(), "%s does not support protocol version %d: %s", l.node, Version, versionAdvice(nil))
		}
		l.m.identity.Rejected(rejected)
		return &RejectedError{Node: l.node, Problem: rejected}
	}
	l.m.consult(ctx, l.node, intro)
	own := l.m.identity.Admit(l.node, intro)
	if own == nil {
		l.m.observeEpoch(welcome.GetClusterId(), welcome.GetEpoch())
	}
	if rejected == nil {
		rejected = own
	}
	if rejected != nil {
		return &RejectedError{Node: l.node, Problem: rejected}
	}
	l.admitted(intro)
	return nil
}

// exchange sends an introduction and reads the response.
func (m *Manager) exchange(
	ctx context.Context, conn transport.Conn, node string, introduction *lockstepv1.PeerHandshake,
) (*lockstepv1.Welcome, error) {
	ctx, cancel := m.within(ctx, helloTimeout)
	defer cancel()
	hello := m.hello(node, lockstepv1.Hello_KIND_PEER, &lockstepv1.Hello{Handshake: introduction})
	welcome, err := SendHello(ctx, conn, introductions, hello)
	if err != nil {
		return nil, fmt.Errorf("peers: handshake with %s failed: %w", node, err)
	}
	if welcome.GetHandshake() == nil && welcome.GetProblem() == nil {
		return nil, errors.New("peers: " + node + " sent no introduction in the handshake")
	}
	return welcome, nil
}

// serveIntroduction handles an incoming introduction. An empty introduction is a probe that only
// requests this node's identity.
func (m *Manager) serveIntroduction(ctx context.Context, in *Inbound) {
	node, intro := in.Peer.Node, in.Hello.GetHandshake()
	if intro.GetDiskId() == "" {
		m.respondAndClose(in, nil, m.identity.Introduce(node))
		return
	}
	m.consult(ctx, node, intro)
	rejected, own := m.receive(ctx, in, intro)
	m.respondAndClose(in, rejected, own)
	if rejected != nil {
		if m.identity.NonMember(node) {
			m.outsider(in.Peer, rejected)
		}
		in.Conn.Close(rejected.GetDetail()) // the other node has read the reason
	}
}

// receive validates an incoming introduction. It returns the reason for rejecting the connection, if
// any, and this node's own introduction.
func (m *Manager) receive(
	ctx context.Context, in *Inbound, intro *lockstepv1.PeerHandshake,
) (rejected *lockstepv1.Problem, own *lockstepv1.PeerHandshake) {
	node := in.Peer.Node
	if m.identity.NonMember(node) {
		return m.identity.Admit(node, intro), m.identity.Introduce(node)
	}
	l, open := m.linkTo(node)
	if !open {
		return problem(lockstepv1.Code_CODE_STOPPING, "%s is stopping", m.cfg.Node), nil
	}
	if other := l.checkDuplicate(ctx, in.Peer, intro); other != nil {
		return other, nil
	}
	rejected = m.identity.Admit(node, intro)
	if rejected == nil {
		l.admitted(intro)
		m.observeEpoch(intro.GetClusterId(), in.Hello.GetEpoch())
		if !l.adopt(in.Conn, node < m.cfg.Node /* dialedByLower */) {
			rejected = problem(lockstepv1.Code_CODE_NOT_JOINED, "%s and %s are already connected", node, m.cfg.Node)
		}
	}
	return rejected, m.identity.Introduce(node)
}

// consult asks other voters to confirm the member list in a peer's introduction, if necessary. It does
// nothing if a check for the same peer is already running.
func (m *Manager) consult(ctx context.Context, node string, intro *lockstepv1.PeerHandshake) {
	ask := m.identity.Witnesses(node, intro)
	if ask == nil {
		return
	}
	m.mu.Lock()
	busy := m.consulting[node]
	m.consulting[node] = true
	m.mu.Unlock()
	if busy {
		return
	}
	m.identity.Confirm(node, intro, m.IntroductionsAt(ctx, ask))
	m.mu.Lock()
	delete(m.consulting, node)
	m.mu.Unlock()
}

// introduced reports whether the peer has sent its introduction on conn.
func (m *Manager) introduced(conn transport.Conn) bool {
	m.mu.Lock()
	l := m.links[conn.Peer().Node]
	m.mu.Unlock()
	return l != nil && l.current() == conn
}

// checkDuplicate checks that no other process is using the same disk identity before a new process is accepted.
// A node running on a copied data directory would not honor the original's votes and acknowledgments.
//
// It probes the node's registered address, where the original should be running. The new process is
// accepted if the address stays unresponsive for a while and the previous process does not reconnect.
// A response from a different disk is ignored unless that process was already accepted, in which case
// the Raft configuration determines which disk is valid.
func (l *link) checkDuplicate(ctx context.Context, from transport.Peer, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	l.mu.Lock()
	known, address := l.process, l.address
	if known == intro.GetProcessId() {
		l.newcomer = 0
	}
	l.mu.Unlock()
	for _, m := range intro.GetMembers() {
		if address == "" && m.GetNode() == l.node {
			address = m.GetAddress() // SetMembers has not been called with this node yet
		}
	}
	if known == intro.GetProcessId() || address == "" {
		return nil
	}
	asking, cancel := l.m.within(ctx, dialTimeout/2)
	defer cancel()
	found := l.probeIdentity(asking, address)
	connected := l.current() != nil
	if found.GetDiskId() != intro.GetDiskId() && intro.GetClusterId() != "" && (!connected || found.GetProcessId() != known) {
		found = nil // the original may still come back, for example once its disk is mounted
	}
	switch {
	case ctx.Err() != nil, found == nil && (connected || !l.alone(intro.GetProcessId())):
		return problem(lockstepv1.Code_CODE_NO_LEADER,
			"no process with this disk is responding at %s, the address of %s; %s is waiting a few seconds to rule out a duplicate",
			address, l.node, l.m.cfg.Node)
	case found.GetDiskId() == intro.GetDiskId() && found.GetProcessId() != intro.GetProcessId():
		testprobe.Reached(testprobe.PeersFoundACopy)
		if report := l.m.deps.SecondProcess; report != nil {
			report(l.node, intro.GetProcessId(), hostOf(from))
		}
		return problem(lockstepv1.Code_CODE_NOT_JOINED, "%s is already running at %s with the same disk ID: "+
			"one of the two data directories is a copy of the other; stop this process and delete its data directory", l.node, address)
	}
	return nil
}

// admitted records the peer's process ID as accepted. Any other process that is waiting to be accepted
// has to start over.
func (l *link) admitted(intro *lockstepv1.PeerHandshake) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.process, l.newcomer = intro.GetProcessId(), 0
}

// alone reports whether the given process has been the only one claiming to be this peer for at least
// twice dialTimeout.
func (l *link) alone(process uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.m.deps.Clocks.Mono.Now()
	if l.newcomer != process {
		l.newcomer, l.asked = process, now
	}
	return now.Sub(l.asked) >= 2*dialTimeout
}

// probeIdentity probes address and returns the node's introduction, or nil if there is no response.
func (l *link) probeIdentity(ctx context.Context, address string) *lockstepv1.PeerHandshake {
	conn, err := l.m.deps.Network.Dial(ctx, address)
	if err != nil {
		return nil
	}
	defer conn.Close("probe finished")
	if conn.Peer().Node != l.node {
		return nil
	}
	welcome, err := l.m.exchange(ctx, conn, l.node, new(lockstepv1.PeerHandshake))
	if err != nil {
		return nil
	}
	return welcome.GetHandshake()
}

// RunsAt reports whether a second instance of the node is running at the given address. The caller
// must have just checked that the known instance is still responding.
func (m *Manager) RunsAt(ctx context.Context, node, address string) bool {
	var known uint64
	m.mu.Lock()
	l := m.links[node]
	m.mu.Unlock()
	switch {
	case node == m.cfg.Node:
		l, known = newLink(m, node), m.identity.Introduce(node).GetProcessId()
	case l == nil:
		return false
	default:
		l.mu.Lock()
		known = l.process
		l.mu.Unlock()
	}
	ctx, cancel := m.within(ctx, dialTimeout/2)
	defer cancel()
	found := l.probeIdentity(ctx, address).GetProcessId()
	return known != 0 && found != 0 && found != known
}

// IntroductionsAt probes the given nodes in parallel and returns the introductions of those that respond.
func (m *Manager) IntroductionsAt(ctx context.Context, addresses map[string]string) map[string]*lockstepv1.PeerHandshake {
	return m.IntroductionsWithin(ctx, addresses, dialTimeout/2)
}

// IntroductionsWithin is like IntroductionsAt, with the given timeout.
func (m *Manager) IntroductionsWithin(
	ctx context.Context, addresses map[string]string, timeout time.Duration,
) map[string]*lockstepv1.PeerHandshake {
	ctx, cancel := m.within(ctx, timeout)
	defer cancel()
	type response struct {
		node  string
		intro *lockstepv1.PeerHandshake
	}
	found := make(chan response, len(addresses))
	for _, node := range slices.Sorted(maps.Keys(addresses)) {
		go func() { found <- response{node, newLink(m, node).probeIdentity(ctx, addresses[node])} }()
	}
	responses := make(map[string]*lockstepv1.PeerHandshake)
	for range addresses {
		if a := <-found; a.intro != nil {
			responses[a.node] = a.intro
		}
	}
	return responses
}

// within returns a context that is canceled after d on the node's clock.
func (m *Manager) within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(ctx, m.deps.Clocks.Mono, d, context.Canceled)
}
