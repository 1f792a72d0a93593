package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

// Cluster is a connection to a single cluster. Unlike a [Client], it does not route requests. Lists
// and watches include only the paths that the cluster owns, and requests for other paths fail with
// [ReasonMoved]. It is safe for concurrent use and is closed along with its Client.
type Cluster struct {
	apiHandle[internalAPI]

	// isStandalone is set if the cluster is not managed by a Client's router. Its requests fail with
	// ReasonMoving instead of waiting for a move to finish, and reportHealth and belongsToSameClient are nil.
	isStandalone bool
	// reportHealth periodically reports whether the cluster is unresponsive.
	reportHealth func(unresponsive bool)
	// belongsToSameClient reports whether another cluster belongs to the same Client.
	belongsToSameClient func(*Cluster) bool

	health clusterHealth
	// routeTableReloadSem serializes the router's reads of this cluster's table.
	routeTableReloadSem chan struct{}
	isFederated         atomic.Bool
	// expectedFederation, if set, is the federation that nodes must belong to. This guards against a cluster
	// that lost its table and would serve every path.
	expectedFederation string

	// isLoggingLongWait is set while logLongWait is running.
	isLoggingLongWait atomic.Bool
	rateLimitPollers  rateLimitPollers
	// recipeStates holds the results of internalAPI.RecipeState, by type.
	recipeStates sync.Map

	cfg  clientapi.Config
	deps clientapi.Deps
	rng  *lockedRand
	// metrics is shared across clusters.
	metrics *clientMetrics
	log     *slog.Logger
	// links holds Config.Connections links for sessions. If Config.NearestReads is set, it also holds
	// readLink, which is last.
	links []*clusterLink
	// readLink carries watches and stale reads. It is links[0] unless Config.NearestReads is set.
	readLink *clusterLink

	ctx    context.Context
	cancel context.CancelCauseFunc
	// linkCtx outlives ctx while a closed client still has locks to release.
	linkCtx     context.Context
	cancelLinks context.CancelCauseFunc
	// goroutines counts the client's goroutines that Close waits for.
	goroutines sync.WaitGroup
	// releaseDepsOnce ensures that Deps.OnClosed is called once.
	releaseDepsOnce sync.Once
	// defaultSession is used by Acquire and Do.
	defaultSession defaultSession
	// lastOwnerID is the last owner ID assigned. It is shared across clusters so that IDs are never reused.
	lastOwnerID *atomic.Uint64
	// lastCallID is the most recently assigned call number. The observer uses these numbers to identify calls.
	lastCallID atomic.Uint64

	mu sync.Mutex
	// endpoints comes from the Config or the most recent call to Deps.LoadEndpoints.
	endpoints []string
	// routeTableAddresses holds the cluster's addresses from the routing table.
	routeTableAddresses []string
	name                string
	// clusterID is the first cluster ID reported by a node.
	clusterID string
	epoch     uint64
	// isEpochConfirmed is set once the cluster is known to have served in this epoch. Until then, the epoch could
	// come from a node that was restored by mistake.
	isEpochConfirmed bool
	leader           *lockstepv1.Member
	members          []*lockstepv1.Member
	// suspectLeaderAddr is the leader's address when a connection was last lost. See markLeaderSuspect.
	suspectLeaderAddr string
	// lastMembersWithLeader is the last member list received from a node that had a leader. It is
	// kept because a removed node may report an outdated list.
	lastMembersWithLeader []*lockstepv1.Member
	linkCursor            int
}

// newCluster returns a standalone cluster. It does not connect until start is called.
func newCluster(cfg clientapi.Config, deps clientapi.Deps) *Cluster {
	c := &Cluster{
		cfg: cfg, deps: deps, rng: &lockedRand{source: deps.Rand}, log: deps.Logger, name: cfg.Cluster, endpoints: cfg.Endpoints,
		isStandalone: true, routeTableReloadSem: make(chan struct{}, 1), lastOwnerID: new(atomic.Uint64),
	}
	c.apiHandle = clientapi.NewInternalAPIHandle(internalAPI{target: c, cluster: c})
	c.defaultSession.sem = make(chan struct{}, 1)
	c.lastOwnerID.Store(uint64(firstAutoOwnerID) - 1)
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.linkCtx, c.cancelLinks = context.WithCancelCause(context.Background())
	for i := range cfg.Connections {
		c.links = append(c.links, newClusterLink(c, i))
	}
	c.readLink = c.links[0]
	if cfg.NearestReads {
		c.readLink = newClusterLink(c, len(c.links))
		c.readLink.prefersNearest = true
		c.links = append(c.links, c.readLink)
	}
	return c
}

func (c *Cluster) start() {
	for _, l := range c.links {
		l.start()
	}
}

func (c *Cluster) close() {
	c.finishClose(c.beginClose((*Grant).blocksSessionEnd))
	c.releaseDeps()
}

// beginClose invalidates all grants, waits up to the stop margin for the matching ones, and ends all
// calls and watches. It returns the sessions that stay connected because they still have locks.
func (c *Cluster) beginClose(isAwaited func(*Grant) bool) (draining []*Session) {
	c.defaultSession.close(c)
	for _, s := range c.closeSessions() {
		s.awaitClose(isAwaited)
	}
	c.cancel(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
	for _, l := range c.links {
		l.close()
	}
	return c.closeSessions() // includes any that were opened during the wait
}

// closeSessions starts closing all sessions, and returns those that are still connected.
func (c *Cluster) closeSessions() (draining []*Session) {
	for _, l := range c.links {
		for _, s := range l.listSessions() {
			if s.beginClose() {
				draining = append(draining, s)
			}
		}
	}
	return draining
}

// finishClose waits for the sessions that beginClose returned, and disconnects.
func (c *Cluster) finishClose(draining []*Session) {
	for _, s := range draining {
		<-s.ctx.Done()
	}
	c.cancelLinks(context.Cause(c.ctx))
	c.goroutines.Wait()
}

func (c *Cluster) releaseDeps() {
	if c.deps.OnClosed != nil {
		c.releaseDepsOnce.Do(c.deps.OnClosed)
	}
}

// Name returns the name of the cluster.
func (c *Cluster) Name() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.name
}

// Epoch returns the cluster's epoch, as last reported by a node.
func (c *Cluster) Epoch() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.epoch
}

// Members returns the members of the cluster, as last reported by a node.
func (c *Cluster) Members() []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	members := make([]Member, len(c.members))
	for i, m := range c.members {
		members[i] = member(m)
	}
	return members
}

// Endpoints returns the addresses that the client was given for this cluster.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.currentEndpoints()) }

func (c *Cluster) newOwner() OwnerID { return OwnerID(c.lastOwnerID.Add(1)) }

func (c *Cluster) readClocks() validity.ClockReading {
	k := c.deps.Clocks
	return validity.ClockReading{Mono: k.Mono.Now(), Boot: k.Boot(), Wall: k.Wall()}
}

func (c *Cluster) clock() clockwork.Clock { return c.deps.Clocks.Mono }

func (c *Cluster) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return clockwork.WithTimeout(ctx, c.clock(), d)
}

// backOff backs off after attempt n. It returns false if ctx is done.
func (c *Cluster) backOff(ctx context.Context, n int) bool { return c.sleep(ctx, c.backoffDelay(n)) }

// sleep waits for d. It returns false if ctx is done.
func (c *Cluster) sleep(ctx context.Context, d time.Duration) bool {
	timer := c.clock().NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *Cluster) backoffDelay(n int) time.Duration {
	return jitteredBackoff(n, c.cfg.BackoffMin, c.cfg.BackoffMax, c.rng.int64N)
}

// busyBackoffDelay returns the extra delay after n dial rounds in which a node reported overload. It is not
// applied to timeouts, so that the client recovers quickly from a partition.
func (c *Cluster) busyBackoffDelay(n int) time.Duration {
	return jitteredBackoff(n, c.cfg.BackoffMax/4, 8*c.cfg.BackoffMax, c.rng.int64N)
}

func (c *Cluster) recordLeader(leader *lockstepv1.Member) {
	if leader.GetAddress() == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = leader
}

// markLeaderSuspect moves the last known leader to the end of the dial order after a lost connection. It has
// probably died or been replaced, and dialing it first would add dialHedgeDelay to the outage.
func (c *Cluster) markLeaderSuspect(lost *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspectLeaderAddr = lost.welcome.GetLeader().GetAddress()
}

// clearLeaderSuspicion moves the last known leader back to the front of the dial order.
func (c *Cluster) clearLeaderSuspicion() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspectLeaderAddr = ""
}

// dialCandidates returns the addresses to dial. The leader is first (see markLeaderSuspect), followed by the
// other members and endpoints in random order. Config.PreferEndpoints moves the endpoints to the
// front. avoid is excluded unless it is the only address.
func (c *Cluster) dialCandidates(avoid string) []string {
	c.mu.Lock()
	endpoints := c.endpoints
	addresses := slices.Clone(endpoints)
	for _, m := range slices.Concat(c.members, c.lastMembersWithLeader) {
		addresses = append(addresses, m.GetAddress())
	}
	leader, doubted := c.leader.GetAddress(), c.suspectLeaderAddr
	c.mu.Unlock()
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(a string) bool { return a == "" || a == leader })
	c.rng.shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	switch leader {
	case "":
	case doubted:
		addresses = append(addresses, leader)
	default:
		addresses = slices.Insert(addresses, 0, leader)
	}
	if c.cfg.OnlyEndpoints {
		addresses = slices.DeleteFunc(addresses, func(a string) bool { return !slices.Contains(endpoints, a) })
	}
	if c.cfg.PreferEndpoints {
		slices.SortStableFunc(addresses, func(a, b string) int { return endpointRank(endpoints, a) - endpointRank(endpoints, b) })
	}
	addresses = c.appendTableAddresses(addresses)
	if others := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return a == avoid }); len(others) > 0 {
		return others
	}
	return addresses
}

// mayDial reports whether the client is allowed to dial an advertised address.
func (c *Cluster) mayDial(address string) bool {
	return address != "" && (!c.cfg.OnlyEndpoints || slices.Contains(c.currentEndpoints(), address))
}

// prefetchDNSLocked resolves all node names in advance, so that failover does not wait for DNS.
func (c *Cluster) prefetchDNSLocked() {
	network, ok := c.deps.Network.(transport.DNSPrefetcher)
	if !ok {
		return
	}
	addresses := slices.Clone(c.endpoints)
	for _, m := range c.members {
		addresses = append(addresses, m.GetAddress())
	}
	network.Prefetch(addresses)
}

func (c *Cluster) currentEndpoints() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endpoints
}

// reloadEndpoints refreshes the endpoints after all known addresses have failed.
func (c *Cluster) reloadEndpoints() {
	if c.deps.LoadEndpoints == nil {
		return
	}
	now, before := c.deps.LoadEndpoints(), c.currentEndpoints()
	if len(now) == 0 || slices.Equal(now, before) {
		return
	}
	c.log.Warn("configured endpoints changed", "endpoints", now, "before", before)
	c.mu.Lock()
	c.endpoints = now
	c.mu.Unlock()
}

// endpointRank returns 0 for an endpoint, and 1 for any other address.
func endpointRank(endpoints []string, address string) int {
	if slices.Contains(endpoints, address) {
		return 0
	}
	return 1
}

func (c *Cluster) leastLoadedLink() *clusterLink {
	best, fewest := c.links[0], -1
	c.mu.Lock()
	c.linkCursor++
	start := c.linkCursor
	c.mu.Unlock()
	for i := range c.cfg.Connections {
		l := c.links[(start+i)%c.cfg.Connections]
		if n := l.sessionCount(); fewest < 0 || n < fewest {
			best, fewest = l, n
		}
	}
	return best
}

func (c *Cluster) configuredClusters() []clientapi.ConfiguredCluster {
	if c.deps.LoadClusters == nil {
		return nil
	}
	return c.deps.LoadClusters()
}

// findConfiguredCluster returns the named cluster's configuration, or the zero value if there is none.
func (c *Cluster) findConfiguredCluster(name string) clientapi.ConfiguredCluster {
	for _, cluster := range c.configuredClusters() {
		if cluster.Name == name {
			return cluster
		}
	}
	return clientapi.ConfiguredCluster{}
}

// dialCluster connects to another cluster in the background, using c's network and settings. An empty
// name accepts any cluster. The result is standalone and must be closed before c.
func (c *Cluster) dialCluster(name string, addresses []string) (*Cluster, error) {
	other, err := c.newSiblingCluster(name, addresses)
	if err != nil {
		return nil, err
	}
	other.start()
	return other, nil
}

// newSiblingCluster is like dialCluster, but does not start the cluster.
func (c *Cluster) newSiblingCluster(name string, addresses []string) (*Cluster, error) {
	cfg, deps := c.cfg, c.deps
	cfg.Cluster = name
	var configured clientapi.ConfiguredCluster
	if name == c.Name() {
		cfg.Endpoints = c.appendTableAddresses(slices.Clone(c.currentEndpoints()))
	} else {
		configured = c.findConfiguredCluster(name)
		cfg.Endpoints = configured.Endpoints
		cfg.OnlyEndpoints, cfg.PreferEndpoints = configured.OnlyEndpoints, false
		deps.LoadEndpoints = func() []string { return c.findConfiguredCluster(name).Endpoints }
	}
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = addresses
	}
	if err := validateConfig(cfg); err != nil {
		return nil, err
	}
	deps.Rand = rand.New(c.rng)
	deps.Logger = c.log.With("cluster", name)
	deps.OnClosed = nil
	if configured.OpenNetwork != nil {
		var err error
		deps.Network, deps.OnClosed, err = configured.OpenNetwork()
		if err != nil {
			return nil, err
		}
	}
	if deps.Observer != nil {
		deps.Observer = deps.Observer.ForCluster(name)
	}
	other := newCluster(cfg, deps)
	other.routeTableAddresses, other.metrics = addresses, c.metrics
	return other, nil
}

// appendTableAddresses appends any additional addresses from the routing table, in case the cluster was restored
// elsewhere.
func (c *Cluster) appendTableAddresses(addresses []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range c.routeTableAddresses {
		if !c.cfg.OnlyEndpoints && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
