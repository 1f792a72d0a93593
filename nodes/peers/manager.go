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
	cfg        Config
	deps       Deps
	identity   Identity
	rejections rejections
	counts     counters
	shares     *fairshare.Table
	// lifetime is canceled by Close.
	lifetime context.Context
	end      context.CancelFunc
	running  sync.WaitGroup
	// readers runs the goroutines that accept and serve streams. writers runs the ones that send responses.
	readers, writers transport.WorkerPool

	mu sync.Mutex
	// heard maps cluster IDs to the highest epoch reported by peers.
	heard map[string]uint64
	// consulting is the set of peers whose member lists are currently being confirmed with other voters.
	consulting map[string]bool
	closed     bool
	handlers   map[route]Handler
	links      map[string]*link
	conns      map[Client]struct{}
	seen       seenCredentials

	randMu sync.Mutex
	rand   *rand.Rand
}

// route identifies the handler of a stream.
type route struct {
	kind    lockstepv1.Hello_Kind
	purpose transport.Purpose
}

// New returns a Manager. It does nothing until Serve or SetMembers is called. The caller must close
// it.
func New(cfg Config, deps Deps) (*Manager, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if deps.Network == nil || deps.Clocks.Mono == nil || deps.Rand == nil || deps.Logger == nil || deps.Welcome == nil {
		return nil, errors.New("peers: a dependency is missing")
	}
	if deps.Operator == nil {
		deps.Operator = func(string) bool { return false }
	}
	m := &Manager{
		cfg:        cfg,
		shares:     fairshare.New(cfg.Shares, deps.Operator),
		deps:       deps,
		heard:      make(map[string]uint64),
		consulting: make(map[string]bool),
		handlers:   make(map[route]Handler),
		links:      make(map[string]*link),
		conns:      make(map[Client]struct{}),
		rand:       deps.Rand,
		writers:    transport.WorkerPool{Yields: true},
		rejections: rejections{
			clock: deps.Clocks.Mono, logger: deps.Logger, counts: make(map[lockstepv1.Code]uint64),
		},
	}
	m.lifetime, m.end = context.WithCancel(context.Background())
	return m, nil
}

// Identify sets this node's identity. It must be called before Serve and SetMembers.
func (m *Manager) Identify(i Identity) { m.identity = i }

// Handle registers h for streams of the given kind and purpose. It must be called before Serve and
// SetMembers, and panics on duplicate registration.
func (m *Manager) Handle(kind lockstepv1.Hello_Kind, purpose transport.Purpose, h Handler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := route{kind, purpose}
	if m.handlers[at] != nil {
		panic(fmt.Sprintf("peers: duplicate handler for %s, purpose %d", kind, purpose))
	}
	m.handlers[at] = h
}

// Serve accepts connections from l until ctx is canceled or the Manager or l is closed, and then
// closes l. It only returns an error if Accept fails for another reason.
func (m *Manager) Serve(ctx context.Context, l transport.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(m.lifetime, cancel)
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
		m.accept(conn)
	}
}

// accept starts serving an incoming connection.
func (m *Manager) accept(conn transport.Conn) {
	var account *fairshare.Account
	if peer := conn.Peer(); peer.Node == "" { // nodes are exempt from connection limits
		account = m.shares.Enter(peer.Principal)
		if err := account.Take(fairshare.Connections, 1); err != nil {
			account.Leave()
			conn.Close(err.Error())
			return
		}
	} else {
		timer := m.deps.Clocks.Mono.AfterFunc(outsiderTime, func() { m.dropOutsider(conn) })
		context.AfterFunc(conn.Context(), func() { timer.Stop() })
	}
	m.serve(conn, account)
}

// serve accepts streams until conn closes. account is the client's account, or nil for a node.
func (m *Manager) serve(conn transport.Conn, account *fairshare.Account) {
	leave := func() {
		if account != nil {
			account.Add(fairshare.Connections, -1)
			account.Leave()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		leave()
		conn.Close("stopping")
		return
	}
	m.conns[conn] = struct{}{}
	m.seen.add(conn.Peer())
	m.counts.connections.Add(1)
	m.running.Add(1)
	m.acceptStreams(conn, account, func() {
		defer m.running.Done()
		leave()
		m.mu.Lock()
		delete(m.conns, conn)
		m.mu.Unlock()
		m.counts.connections.Add(-1)
	})
}

// linkTo returns the link to a node, and creates it if necessary.
func (m *Manager) linkTo(node string) (*link, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, false
	}
	l := m.links[node]
	if l == nil {
		l = newLink(m, node)
		m.links[node] = l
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
		if l, ok := m.linkTo(node); ok {
			l.setAddress(address)
		}
	}
	m.mu.Lock()
	links := maps.Clone(m.links)
	m.mu.Unlock()
	for node, l := range links {
		const why = "no longer a member"
		_, listed := members[node]
		nonMember, conn := m.identity.NonMember(node), l.current()
		switch {
		case !listed && (l.member() || nonMember):
			m.mu.Lock()
			delete(m.links, node)
			m.mu.Unlock()
			l.close(why)
		case nonMember && conn != nil:
			conn.Close(why)
		}
	}
}

// DropRevoked closes all connections whose certificates have been revoked. It must be called after
// each revocation.
func (m *Manager) DropRevoked() {
	for _, conn := range m.accepted() {
		if err := m.revoked(conn.Peer()); err != nil {
			m.deps.Logger.Warn("closing connection with revoked credentials",
				"peer", conn.Peer().Principal, "address", conn.Peer().Address, "reason", err)
			conn.Close(err.Error())
		}
	}
}

// accepted returns all served connections, sorted by address for determinism.
func (m *Manager) accepted() []Client {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Keys(m.conns), func(a, b Client) int { return strings.Compare(a.Peer().Address, b.Peer().Address) })
}

// revoked calls Deps.Revoked if it is set.
func (m *Manager) revoked(peer transport.Peer) error {
	if m.deps.Revoked == nil {
		return nil
	}
	return m.deps.Revoked(peer)
}

// Retry immediately dials all nodes that are not connected, since they may accept this node now.
func (m *Manager) Retry() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		l.dialNow()
	}
}

// Open opens a stream to another node. hello may be nil; Open fills in its version, cluster, epoch,
// kind, agent, from_node and to_node fields. If a dial is in progress, Open waits until it finishes or
// ctx is canceled. If the last dial failed, it returns ErrNotConnected immediately. If the peer
// rejects the stream, the first Read returns the rejection.
func (m *Manager) Open(
	ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.Purpose, hello *lockstepv1.Hello,
) (*Outbound, error) {
	l, err := m.known(node)
	if err != nil {
		return nil, err
	}
	conn, err := l.await(ctx, false /* throughFailures */)
	if err != nil {
		return nil, err
	}
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, fmt.Errorf("peers: failed to open stream to %s: %w", node, err)
	}
	stop := context.AfterFunc(ctx, stream.Reset) // the write blocks if an unresponsive node's socket is full
	err = send(stream, m.hello(node, kind, hello))
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		stream.Reset()
		return nil, fmt.Errorf("peers: failed to open stream to %s: %w", node, err)
	}
	m.counts.opens.Add(1)
	return &Outbound{Stream: stream, Node: node, link: l, conn: conn, frames: transport.NewFrameReader(stream, transport.MaxFrame)}, nil
}

// Await blocks until node is connected or ctx is canceled. Unlike Open, it keeps waiting if a dial fails.
func (m *Manager) Await(ctx context.Context, node string) error {
	l, err := m.known(node)
	if err != nil {
		return err
	}
	_, err = l.await(ctx, true /* throughFailures */)
	return err
}

func (m *Manager) known(node string) (*link, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch l := m.links[node]; {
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
	links, conns := m.links, m.conns
	m.links, m.conns = make(map[string]*link), make(map[Client]struct{})
	m.mu.Unlock()
	m.end()
	for _, l := range links {
		l.close("stopping")
	}
	for conn := range conns {
		conn.Close("stopping")
	}
	m.readers.Close()
	m.writers.Close()
	m.running.Wait()
}

// jitter returns a random duration between d/2 and d.
func (m *Manager) jitter(d time.Duration) time.Duration {
	m.randMu.Lock()
	defer m.randMu.Unlock()
	return d/2 + time.Duration(m.rand.Int64N(int64(d/2)+1))
}
