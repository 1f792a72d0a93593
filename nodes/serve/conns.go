package serve

import (
	"maps"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/leadership"
	"lockstep/transport"
)

// connKey identifies a client connection, either direct or relayed by another node.
type connKey struct {
	directConn transport.Conn // nil for relayed and gateway clients
	// For a relayed client, connID was assigned by relayNode. For a gateway client, only connID is set.
	relayNode string
	connID    uint64
	// principal ensures that clients with different principals never share a clientConn.
	principal string
}

// clientConn holds the session bindings shared by all streams on a client connection. Session IDs are
// guessable, so a connection must present a session's secret before using it.
//
// Only the leader verifies secrets and stores bindings, and they are discarded when it loses
// leadership. A relaying node does not track them.
type clientConn struct {
	key          connKey
	localID      uint64 // connection ID sent to the leader when relaying requests
	isRelayed    bool
	usageAccount *fairshare.Account
	peer         transport.Peer

	mu sync.Mutex
	// leadershipAtBind identifies the leader term for which the bindings are valid.
	leadershipAtBind *leadership.Leadership
	boundSessions    map[engine.SessionID]*sessionBinding
	pruneThreshold   int
	removed          bool
	requestRate      movingRate
	streamCount      int // guarded by connRegistry.mu

	cleanupOnce sync.Once
	accessCache atomic.Pointer[cachedAccess]
}

// minBindingsToPrune is the number of bindings at which a connection first drops those of closed sessions. They count toward
// the fair share limit until then, so this many on every allowed connection must stay well below that limit.
const minBindingsToPrune = 16

// sessionBinding records that a client is allowed to use a session.
type sessionBinding struct {
	requestRate movingRate
}

// bindSession records that the client has presented the session's secret. The binding is only valid during
// the given leadership term.
func (c *clientConn) bindSession(e *engine.Engine, current *leadership.Leadership, id engine.SessionID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removed {
		return // the connection has already closed
	}
	if c.leadershipAtBind != current {
		if c.leadershipAtBind != nil && current.Term() < c.leadershipAtBind.Term() {
			return // no longer the leader
		}
		c.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, -int64(len(c.boundSessions)))
		c.leadershipAtBind, c.boundSessions = current, map[engine.SessionID]*sessionBinding{}
	}
	if len(c.boundSessions) >= max(c.pruneThreshold, minBindingsToPrune) { // keep long-lived connections from accumulating closed sessions
		before := len(c.boundSessions)
		maps.DeleteFunc(c.boundSessions, func(id engine.SessionID, _ *sessionBinding) bool {
			_, found := e.Session(id)
			return !found
		})
		c.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, int64(len(c.boundSessions)-before))
		c.pruneThreshold = 2 * len(c.boundSessions)
	}
	if c.boundSessions[id] == nil {
		c.boundSessions[id] = new(sessionBinding)
		c.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, 1)
	}
}

func (c *clientConn) isSessionBound(current *leadership.Leadership, id engine.SessionID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.boundSessions[id] != nil && c.leadershipAtBind == current
}

// countRequest counts a request for a bound session, or for the connection as a whole if id is 0.
func (c *clientConn) countRequest(id engine.SessionID, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b, bound := c.boundSessions[id]; bound {
		b.requestRate.add(rateIncrementPerEvent, now)
	} else if id == 0 {
		c.requestRate.add(rateIncrementPerEvent, now)
	}
}

// sessionRequestRate returns a session's request rate per second.
func (c *clientConn) sessionRequestRate(id engine.SessionID, now time.Time) float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.boundSessions[id]; b != nil {
		return b.requestRate.valueAt(now)
	}
	return 0
}

type connRegistry struct {
	mu         sync.Mutex
	openConns  map[connKey]*clientConn
	lastConnID uint64
	// closedConnRequestRates holds the decaying request rate of each principal's closed connections.
	closedConnRequestRates map[string]principalLoad
}

// refConn returns the connection that a stream belongs to, and creates it if necessary. The caller must
// call unrefConn.
func (r *connRegistry) refConn(key connKey, client transport.Peer, account *fairshare.Account) *clientConn {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.openConns[key]
	if c == nil {
		r.lastConnID++
		c = &clientConn{key: key, localID: r.lastConnID, isRelayed: key.relayNode != "", peer: client, usageAccount: account}
		r.openConns[key] = c
	}
	c.streamCount++
	return c
}

func (r *connRegistry) unrefConn(c *clientConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.streamCount--
	// A direct connection keeps its bindings until it closes. Relayed and gateway connections are
	// removed with their last stream or caller.
	if c.streamCount == 0 && (c.key.directConn == nil || c.key.directConn.Context().Err() != nil) {
		r.remove(c)
	}
}

func (r *connRegistry) removeIfUnused(c *clientConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.streamCount == 0 {
		r.remove(c)
	}
}

// remove unregisters a connection and releases its session bindings. It is idempotent.
func (r *connRegistry) remove(c *clientConn) {
	delete(r.openConns, c.key)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, -int64(len(c.boundSessions)))
	c.boundSessions = nil
	if !c.removed {
		r.recordClosedConnRate(c)
	}
	c.removed = true
}

// recordClosedConnRate adds a closed connection's request rate to the total for its principal. It also removes the
// totals for idle principals.
func (r *connRegistry) recordClosedConnRate(c *clientConn) {
	at := c.requestRate.updatedAt
	if c.requestRate.perSecond == 0 {
		return
	}
	maps.DeleteFunc(r.closedConnRequestRates,
		func(_ string, l principalLoad) bool { return l.totalRate.valueAt(at) < rateIncrementPerEvent/10 })
	if r.closedConnRequestRates == nil {
		r.closedConnRequestRates = map[string]principalLoad{}
	}
	sum := r.closedConnRequestRates[c.key.principal]
	sum.add(c.requestRate.perSecond, c.peer.Address, at)
	r.closedConnRequestRates[c.key.principal] = sum
}

func (r *connRegistry) countConns() (direct, relayed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.openConns {
		if c.isRelayed {
			relayed++
		}
	}
	return len(r.openConns) - relayed, relayed
}

// loadLevel returns the value for Welcome.load_level. It is sent to every client, so it is deliberately too
// coarse to reveal other clients' activity.
func (r *connRegistry) loadLevel() uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return uint32(bits.Len(uint(len(r.openConns) / 2)))
}

func (r *connRegistry) loadsByPrincipal(now time.Time) map[string]principalLoad {
	r.mu.Lock()
	defer r.mu.Unlock()
	sums := maps.Clone(r.closedConnRequestRates)
	if sums == nil {
		sums = map[string]principalLoad{}
	}
	for _, c := range r.openConns {
		c.mu.Lock()
		perSecond := c.requestRate.valueAt(now)
		c.mu.Unlock()
		sum := sums[c.key.principal]
		sum.add(perSecond, c.peer.Address, now)
		sums[c.key.principal] = sum
	}
	return sums
}
