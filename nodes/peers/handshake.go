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

const handshakeStreamPurpose = transport.PurposeHeartbeat

// performHandshake exchanges handshakes on an outgoing connection. Both nodes must accept before the
// connection is used for anything else.
func (l *peerLink) performHandshake(ctx context.Context, conn transport.Conn) error {
	welcome, err := l.manager.exchangeHandshakes(ctx, conn, l.peerID, l.manager.identity.NewHandshake(l.peerID))
	if err != nil {
		return err
	}
	hs, rejected := welcome.GetHandshake(), welcome.GetProblem()
	if hs == nil {
		if rejected.GetCode() == lockstepv1.Code_CODE_INCOMPATIBLE_VERSION {
			// Reword, since the peer's "this node" would be misleading in our log.
			rejected = newProblem(rejected.GetCode(), "%s does not support protocol version %d: %s",
				l.peerID, ProtocolVersion, versionMismatchAdvice(nil))
		}
		l.manager.identity.RecordRejectionByPeer(rejected)
		return &RejectedError{Node: l.peerID, Problem: rejected}
	}
	l.manager.verifyMemberList(ctx, l.peerID, hs)
	own := l.manager.identity.AdmitPeer(l.peerID, hs)
	if own == nil {
		l.manager.observeEpoch(welcome.GetClusterId(), welcome.GetEpoch())
	}
	if rejected == nil || own.GetDiskRejected() { // the opinion of a stale disk would mislead the operator
		rejected = own
	}
	if rejected != nil {
		return &RejectedError{Node: l.peerID, Problem: rejected}
	}
	l.recordAcceptedProcess(hs)
	return nil
}

func (m *Manager) exchangeHandshakes(
	ctx context.Context, conn transport.Conn, node string, handshake *lockstepv1.PeerHandshake,
) (*lockstepv1.Welcome, error) {
	ctx, cancel := m.withTimeout(ctx, helloTimeout)
	defer cancel()
	hello := m.newHello(node, lockstepv1.Hello_KIND_PEER, &lockstepv1.Hello{Handshake: handshake})
	welcome, err := SendHello(ctx, conn, handshakeStreamPurpose, hello)
	if err != nil {
		return nil, fmt.Errorf("peers: handshake with %s failed: %w", node, err)
	}
	if welcome.GetHandshake() == nil && welcome.GetProblem() == nil {
		return nil, errors.New("peers: " + node + " sent no introduction in the handshake")
	}
	return welcome, nil
}

// serveHandshake handles an incoming handshake. An empty handshake is a probe that only
// requests this node's identity.
func (m *Manager) serveHandshake(ctx context.Context, in *InboundStream) {
	node, hs := in.Peer.Node, in.Hello.GetHandshake()
	if hs.GetDiskId() == "" {
		m.sendWelcomeAndClose(in, nil, m.identity.NewHandshake(node))
		return
	}
	m.identity.ObserveHandshake(node, hs)
	m.verifyMemberList(ctx, node, hs)
	rejected, own := m.admitHandshake(ctx, in, hs)
	m.sendWelcomeAndClose(in, rejected, own)
	if rejected != nil {
		if m.identity.IsNonMember(node) {
			m.reportNonMember(in.Peer, rejected)
		}
		in.Conn.Close(rejected.GetDetail()) // the other node has read the reason
	}
}

// admitHandshake validates an incoming handshake. It returns the reason for rejecting the connection, if
// any, and this node's own handshake.
func (m *Manager) admitHandshake(
	ctx context.Context, in *InboundStream, hs *lockstepv1.PeerHandshake,
) (rejected *lockstepv1.Problem, own *lockstepv1.PeerHandshake) {
	node := in.Peer.Node
	if m.identity.IsNonMember(node) {
		return m.identity.AdmitPeer(node, hs), m.identity.NewHandshake(node)
	}
	l, open := m.getOrCreateLink(node)
	if !open {
		return newProblem(lockstepv1.Code_CODE_STOPPING, "%s is stopping", m.cfg.Node), nil
	}
	if other := l.checkDuplicateProcess(ctx, in.Peer, hs); other != nil {
		return other, nil
	}
	rejected = m.identity.AdmitPeer(node, hs)
	if rejected == nil {
		l.recordAcceptedProcess(hs)
		m.observeEpoch(hs.GetClusterId(), in.Hello.GetEpoch())
		if !l.adoptConn(in.Conn, node < m.cfg.Node /* dialedByLower */) {
			rejected = newProblem(lockstepv1.Code_CODE_NOT_JOINED, "%s and %s are already connected", node, m.cfg.Node)
		}
	}
	return rejected, m.identity.NewHandshake(node)
}

// verifyMemberList asks other voters to confirm the member list in a peer's handshake, if necessary. It does
// nothing if a check for the same peer is already running.
func (m *Manager) verifyMemberList(ctx context.Context, node string, hs *lockstepv1.PeerHandshake) {
	witnesses := m.identity.MembershipWitnesses(node, hs)
	if witnesses == nil {
		return
	}
	m.mu.Lock()
	busy := m.peersBeingVerified[node]
	m.peersBeingVerified[node] = true
	m.mu.Unlock()
	if busy {
		return
	}
	m.identity.ConfirmMembership(node, hs, m.ProbeNodes(ctx, witnesses))
	m.mu.Lock()
	delete(m.peersBeingVerified, node)
	m.mu.Unlock()
}

func (m *Manager) hasCompletedHandshake(conn transport.Conn) bool {
	m.mu.Lock()
	l := m.linksByNode[conn.Peer().Node]
	m.mu.Unlock()
	return l != nil && l.currentConn() == conn
}

// checkDuplicateProcess checks that no other process is using the same disk identity before a new
// process is accepted. A node running on a copied data directory would not honor the original's
// votes and acknowledgments.
//
// It probes the node's registered address, where the original should be running. The new process is
// accepted if the address stays unresponsive for a while and the previous process does not reconnect.
// A response from a different disk is ignored unless that process was already accepted, in which case
// the Raft configuration determines which disk is valid.
func (l *peerLink) checkDuplicateProcess(ctx context.Context, from transport.Peer, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	l.mu.Lock()
	known, address := l.acceptedProcessID, l.address
	if known == hs.GetProcessId() {
		l.unverifiedProcessID = 0
	}
	l.mu.Unlock()
	for _, m := range hs.GetMembers() {
		if address == "" && m.GetNode() == l.peerID {
			address = m.GetAddress() // SetMembers has not been called with this node yet
		}
	}
	if known == hs.GetProcessId() || address == "" {
		return nil
	}
	probeCtx, cancel := l.manager.withTimeout(ctx, dialTimeout/2)
	defer cancel()
	found := l.probeIdentity(probeCtx, address)
	connected := l.currentConn() != nil
	if found.GetDiskId() != hs.GetDiskId() && hs.GetClusterId() != "" && (!connected || found.GetProcessId() != known) {
		found = nil // the original may still come back, for example once its disk is mounted
	}
	switch {
	case ctx.Err() != nil, found == nil && (connected || !l.unverifiedProcessTimedOut(hs.GetProcessId())):
		return newProblem(lockstepv1.Code_CODE_NO_LEADER,
			"no process with this disk is responding at %s, the address of %s; %s is waiting a few seconds to rule out a duplicate",
			address, l.peerID, l.manager.cfg.Node)
	case found.GetDiskId() == hs.GetDiskId() && found.GetProcessId() != hs.GetProcessId():
		testprobe.Reached(testprobe.PeersRejectedClonedDisk)
		if report := l.manager.deps.OnDuplicateProcess; report != nil {
			report(l.peerID, hs.GetProcessId(), peerHost(from))
		}
		return newProblem(lockstepv1.Code_CODE_NOT_JOINED, "%s is already running at %s with the same disk ID: "+
			"one of the two data directories is a copy of the other; stop this process and delete its data directory", l.peerID, address)
	}
	return nil
}

// recordAcceptedProcess records the peer's process ID as accepted. Any other process that is
// waiting to be accepted has to start over.
func (l *peerLink) recordAcceptedProcess(hs *lockstepv1.PeerHandshake) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acceptedProcessID, l.unverifiedProcessID = hs.GetProcessId(), 0
}

// unverifiedProcessTimedOut reports whether the given process has been the only one claiming to be this
// peer for at least twice dialTimeout.
func (l *peerLink) unverifiedProcessTimedOut(process uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.manager.deps.Clocks.Mono.Now()
	if l.unverifiedProcessID != process {
		l.unverifiedProcessID, l.unverifiedSince = process, now
	}
	return now.Sub(l.unverifiedSince) >= 2*dialTimeout
}

// probeIdentity probes address and returns the node's handshake, or nil if there is no response.
func (l *peerLink) probeIdentity(ctx context.Context, address string) *lockstepv1.PeerHandshake {
	conn, err := l.manager.deps.Network.Dial(ctx, address)
	if err != nil {
		return nil
	}
	defer conn.Close("probe finished")
	if conn.Peer().Node != l.peerID {
		return nil
	}
	welcome, err := l.manager.exchangeHandshakes(ctx, conn, l.peerID, new(lockstepv1.PeerHandshake))
	if err != nil {
		return nil
	}
	return welcome.GetHandshake()
}

// HasSecondInstanceAt reports whether a second instance of the node is running at the given address. The caller
// must have just checked that the known instance is still responding.
func (m *Manager) HasSecondInstanceAt(ctx context.Context, node, address string) bool {
	var known uint64
	m.mu.Lock()
	l := m.linksByNode[node]
	m.mu.Unlock()
	switch {
	case node == m.cfg.Node:
		l, known = newLink(m, node), m.identity.NewHandshake(node).GetProcessId()
	case l == nil:
		return false
	default:
		l.mu.Lock()
		known = l.acceptedProcessID
		l.mu.Unlock()
	}
	ctx, cancel := m.withTimeout(ctx, dialTimeout/2)
	defer cancel()
	found := l.probeIdentity(ctx, address).GetProcessId()
	return known != 0 && found != 0 && found != known
}

// ProbeNodes probes the given nodes in parallel and returns the handshakes of those that respond.
func (m *Manager) ProbeNodes(ctx context.Context, addresses map[string]string) map[string]*lockstepv1.PeerHandshake {
	return m.ProbeNodesWithTimeout(ctx, addresses, dialTimeout/2)
}

// ProbeNodesWithTimeout is like ProbeNodes, with the given timeout.
func (m *Manager) ProbeNodesWithTimeout(
	ctx context.Context, addresses map[string]string, timeout time.Duration,
) map[string]*lockstepv1.PeerHandshake {
	ctx, cancel := m.withTimeout(ctx, timeout)
	defer cancel()
	type response struct {
		node string
		hs   *lockstepv1.PeerHandshake
	}
	found := make(chan response, len(addresses))
	for _, node := range slices.Sorted(maps.Keys(addresses)) {
		go func() { found <- response{node, newLink(m, node).probeIdentity(ctx, addresses[node])} }()
	}
	responses := make(map[string]*lockstepv1.PeerHandshake)
	for range addresses {
		if a := <-found; a.hs != nil {
			responses[a.node] = a.hs
		}
	}
	return responses
}

func (m *Manager) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(ctx, m.deps.Clocks.Mono, d, context.Canceled)
}
