package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// Manager accepts connections and streams, and keeps one connection to each
// other node. It is safe for concurrent use.
type Manager struct {
	cfg              Config
	deps             Deps
	identity         IdentityManager
	rejectionTracker streamRejectionTracker
	counters         statsCounters
	usageTable       *fairshare.UsageTable
	// lifetimeCtx is canceled by Close.
	lifetimeCtx    context.Context
	cancelLifetime context.CancelFunc
	goroutineWG    sync.WaitGroup
	// readerPool runs the goroutines that accept and serve streams. writerPool runs the ones that send
	// responses.
	readerPool, writerPool transport.WorkerPool

	mu                  sync.Mutex
	peerEpochsByCluster map[string]uint64
	// peersBeingVerified is the set of peers whose member lists are currently being confirmed with other voters.
	peersBeingVerified map[string]bool
	closed             bool
	streamHandlers     map[handlerKey]StreamHandler
	linksByNode        map[string]*peerLink
	conns              map[ClientConn]struct{}
	seenCredentials    seenCredentials

	randMu sync.Mutex
	rand   *rand.Rand
}

type handlerKey struct {
	kind    lockstepv1.Hello_Kind
	purpose transport.StreamPurpose
}

// New returns a Manager. It does nothing until Serve or SetMembers is called. The caller must close
// it.
func New(cfg Config, deps Deps) (*Manager, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if deps.Network == nil || deps.Clocks.Mono == nil || deps.Rand == nil || deps.Logger == nil || deps.NewWelcome == nil {
		return nil, errors.New("peers: a dependency is missing")
	}
	if deps.IsOperator == nil {
		deps.IsOperator = func(string) bool { return false }
	}
	m := &Manager{
		cfg:                 cfg,
		usageTable:          fairshare.New(cfg.FairShareLimits, deps.IsOperator),
		deps:                deps,
		peerEpochsByCluster: make(map[string]uint64),
		peersBeingVerified:  make(map[string]bool),
		streamHandlers:      make(map[handlerKey]StreamHandler),
		linksByNode:         make(map[string]*peerLink),
		conns:               make(map[ClientConn]struct{}),
		rand:                deps.Rand,
		writerPool:          transport.WorkerPool{YieldBeforeWork: true},
		rejectionTracker: streamRejectionTracker{
			clock: deps.Clocks.Mono, logger: deps.Logger, countsByCode: make(map[lockstepv1.Code]uint64),
		},
	}
	m.lifetimeCtx, m.cancelLifetime = context.WithCancel(context.Background())
	return m, nil
}

// SetIdentity sets this node's identity. It must be called before Serve and SetMembers.
func (m *Manager) SetIdentity(i IdentityManager) { m.identity = i }

// RegisterHandler registers h for streams of the given kind and purpose. It must be called before Serve and
// SetMembers, and panics on duplicate registration.
func (m *Manager) RegisterHandler(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, h StreamHandler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := handlerKey{kind, purpose}
	if m.streamHandlers[key] != nil {
		panic(fmt.Sprintf("peers: duplicate handler for %s, purpose %d", kind, purpose))
	}
	m.streamHandlers[key] = h
}

// Serve accepts connections from l until ctx is canceled or the Manager or l is closed, and then
// closes l. It only returns an error if Accept fails for another reason.
func (m *Manager) Serve(ctx context.Context, l transport.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(m.lifetimeCtx, cancel)
	defer stop()
	defer l.Close()
	for {
		conn, err := l.Accept(ctx)
		switch {
		case ctx.Err() != nil || errors.Is(err, transport.ErrClosed):
			return nil
		case err != nil:
			return fmt.Errorf("peers: accept: %w", err)
		}
		m.acceptConn(conn)
	}
}

func (m *Manager) acceptConn(conn transport.Conn) {
	var account *fairshare.Account
	if peer := conn.Peer(); peer.Node == "" { // nodes are exempt from connection limits
		account = m.usageTable.RefAccount(peer.Principal)
		if err := account.Allocate(fairshare.ResourceConnections, 1); err != nil {
			account.Unref()
			conn.Close(err.Error())
			return
		}
	} else {
		timer := m.deps.Clocks.Mono.AfterFunc(nonMemberConnTimeout, func() { m.closeIfNonMember(conn) })
		context.AfterFunc(conn.Context(), func() { timer.Stop() })
	}
	m.serveConn(conn, account)
}

// serveConn accepts streams until conn closes. account is the client's account, or nil for a node.
func (m *Manager) serveConn(conn transport.Conn, account *fairshare.Account) {
	release := func() {
		if account != nil {
			account.AdjustUsage(fairshare.ResourceConnections, -1)
			account.Unref()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		release()
		conn.Close("stopping")
		return
	}
	m.conns[conn] = struct{}{}
	m.seenCredentials.add(conn.Peer())
	m.counters.connections.Add(1)
	m.goroutineWG.Add(1)
	m.acceptStreams(conn, account, func() {
		defer m.goroutineWG.Done()
		release()
		m.mu.Lock()
		delete(m.conns, conn)
		m.mu.Unlock()
		m.counters.connections.Add(-1)
	})
}

func (m *Manager) getOrCreateLink(node string) (*peerLink, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, false
	}
	l := m.linksByNode[node]
	if l == nil {
		l = newLink(m, node)
		m.linksByNode[node] = l
	}
	return l, true
}

// SetMembers updates the map of member IDs to addresses, ignoring this node's entry. It closes
// connections to nodes that are no longer listed or are otherwise known not to be members.
func (m *Manager) SetMembers(members map[string]string) {
	for node, address := range members {
		if node == m.cfg.Node {
			continue
		}
		if l, ok := m.getOrCreateLink(node); ok {
			l.setAddress(address)
		}
	}
	m.mu.Lock()
	links := maps.Clone(m.linksByNode)
	m.mu.Unlock()
	for node, l := range links {
		const reason = "no longer a member"
		_, listed := members[node]
		nonMember, conn := m.identity.IsNonMember(node), l.currentConn()
		switch {
		case !listed && (l.isMember() || nonMember):
			m.mu.Lock()
			delete(m.linksByNode, node)
			m.mu.Unlock()
			l.close(reason)
		case nonMember && conn != nil:
			conn.Close(reason)
		}
	}
}

// DisconnectRevoked closes all connections whose certificates have been revoked. It must be called after
// each revocation.
func (m *Manager) DisconnectRevoked() {
	for _, conn := range m.sortedConns() {
		if err := m.revocationReason(conn.Peer()); err != nil {
			m.deps.Logger.Warn("closing connection with revoked credentials",
				"peer", conn.Peer().Principal, "address", conn.Peer().Address, "reason", err)
			conn.Close(err.Error())
		}
	}
}

// sortedConns returns all served connections, sorted by address for determinism.
func (m *Manager) sortedConns() []ClientConn {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Keys(m.conns), func(a, b ClientConn) int { return strings.Compare(a.Peer().Address, b.Peer().Address) })
}

// revocationReason calls Deps.RevocationReason if it is set.
func (m *Manager) revocationReason(peer transport.Peer) error {
	if m.deps.RevocationReason == nil {
		return nil
	}
	return m.deps.RevocationReason(peer)
}

// RedialNow immediately dials all nodes that are not connected, since they may accept this node now.
func (m *Manager) RedialNow() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.linksByNode {
		l.dialNow()
	}
}

// OpenStream opens a stream to another node. hello may be nil; OpenStream fills in its version, cluster, epoch,
// kind, agent, from_node and to_node fields. If a dial is in progress, it waits until it finishes or
// ctx is canceled. If the last dial failed, it returns ErrNotConnected immediately. If the peer
// rejects the stream, the first Read returns the rejection.
func (m *Manager) OpenStream(
	ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
) (*OutboundStream, error) {
	l, err := m.findLink(node)
	if err != nil {
		return nil, err
	}
	conn, err := l.awaitConn(ctx, false /* throughFailures */)
	if err != nil {
		return nil, err
	}
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, fmt.Errorf("peers: failed to open stream to %s: %w", node, err)
	}
	stop := context.AfterFunc(ctx, stream.Reset) // the write blocks if an unresponsive node's socket is full
	err = writeMessage(stream, m.newHello(node, kind, hello))
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		stream.Reset()
		return nil, fmt.Errorf("peers: failed to open stream to %s: %w", node, err)
	}
	m.counters.openedStreams.Add(1)
	return &OutboundStream{
		Stream: stream, Node: node, link: l, conn: conn, frameReader: transport.NewFrameReader(stream, transport.MaxFrameSize),
	}, nil
}

// AwaitConnected blocks until node is connected or ctx is canceled. Unlike OpenStream, it keeps
// waiting if a dial fails.
func (m *Manager) AwaitConnected(ctx context.Context, node string) error {
	l, err := m.findLink(node)
	if err != nil {
		return err
	}
	_, err = l.awaitConn(ctx, true /* throughFailures */)
	return err
}

func (m *Manager) findLink(node string) (*peerLink, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch l := m.linksByNode[node]; {
	case m.closed:
		return nil, ErrClosed
	case l == nil:
		return nil, fmt.Errorf("%w: %q", ErrUnknownNode, node)
	default:
		return l, nil
	}
}

// Close closes all connections, cancels dials and stops Serve. It waits for the Manager's goroutines
// to exit, but not for handlers.
func (m *Manager) Close() {
	m.mu.Lock()
	m.closed = true
	links, conns := m.linksByNode, m.conns
	m.linksByNode, m.conns = make(map[string]*peerLink), make(map[ClientConn]struct{})
	m.mu.Unlock()
	m.cancelLifetime()
	for _, l := range links {
		l.close("stopping")
	}
	for conn := range conns {
		conn.Close("stopping")
	}
	m.readerPool.Close()
	m.writerPool.Close()
	m.goroutineWG.Wait()
}

// jitter returns a random duration between d/2 and d.
func (m *Manager) jitter(d time.Duration) time.Duration {
	m.randMu.Lock()
	defer m.randMu.Unlock()
	return d/2 + time.Duration(m.rand.Int64N(int64(d/2)+1))
}
