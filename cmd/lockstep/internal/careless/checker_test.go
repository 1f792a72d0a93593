package careless

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/engine"
)

// clusterIncarnation represents one lifetime of a cluster, which starts when it is bootstrapped or restored
// and ends when its data is replaced.
type clusterIncarnation struct {
	clusterName, originKind string
	sequenceNumber          int
	// routingTable is the latest routing table. It remains available after the nodes stop.
	routingTable atomic.Pointer[routes.Table]

	// The checker's mutex guards changes to the remaining fields.

	// retired is set once the nodes and lock holders have stopped permanently. Until then, the
	// incarnation owns its ranges even if it is powered off or has lost its disks.
	retired      bool
	appliedIndex uint64
	activeDrain  engine.ActiveDrain
	lastToken    client.Token
	// revokedCredentials holds the credentials that the incarnation must reject while it is a member.
	revokedCredentials map[credential]bool
}

func (inc *clusterIncarnation) String() string {
	return fmt.Sprintf("%s#%d", inc.clusterName, inc.sequenceNumber)
}

func (inc *clusterIncarnation) isActiveMember() bool {
	table := inc.routingTable.Load()
	return !inc.retired && table != nil && table.Active && !table.IsClusterRemoved()
}

func (inc *clusterIncarnation) servesPath(path string) bool {
	table := inc.routingTable.Load()
	return table != nil && table.ServesPath(path)
}

func (inc *clusterIncarnation) isDrainingPath(path string) bool {
	return inc.activeDrain.DrainNumber != 0 && inc.routingTable.Load().Routes.RangeContains(inc.activeDrain.Range, path)
}

type lockState struct {
	// lastOwner is the last incarnation that served the path.
	lastOwner *clusterIncarnation
	lastGrant *client.Grant
	lastToken client.Token
	// lastWrittenValue is the last acknowledged write. Holders write their tokens, so values only increase.
	lastWrittenValue client.Token
}

// safetyChecker sees every log entry of every incarnation, and every grant that a client receives.
type safetyChecker struct {
	*runReport
	// outageCount counts the events that can delay a request.
	outageCount atomic.Int64

	mu           sync.Mutex
	incarnations []*clusterIncarnation
	locksByPath  map[string]*lockState
}

func newSafetyChecker(r *runReport) *safetyChecker {
	c := &safetyChecker{runReport: r, locksByPath: map[string]*lockState{}}
	for _, path := range lockPaths {
		c.locksByPath[path] = new(lockState)
	}
	return c
}

func (c *safetyChecker) newIncarnation(cluster, origin string) *clusterIncarnation {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &clusterIncarnation{
		clusterName: cluster, originKind: origin, sequenceNumber: len(c.incarnations) + 1, revokedCredentials: map[credential]bool{},
	}
	c.incarnations = append(c.incarnations, in)
	return in
}

// retireIncarnation retires an incarnation and returns the paths that it was the last to own.
func (c *safetyChecker) retireIncarnation(inc *clusterIncarnation) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	inc.retired = true
	return filter(lockPaths, func(path string) bool { return c.locksByPath[path].lastOwner == inc })
}

func (c *safetyChecker) checkLogEntry(inc *clusterIncarnation, e *engine.Engine, events []engine.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if inc.retired || e.Index() <= inc.appliedIndex {
		return
	}
	wasMember, sameDrain := inc.isActiveMember(), inc.activeDrain.DrainNumber == e.ActiveDrain().DrainNumber
	inc.appliedIndex, inc.activeDrain = e.Index(), e.ActiveDrain()
	inc.routingTable.Store(e.Routes())
	switch {
	case inc.isActiveMember() && !wasMember:
		c.recordActivation(inc)
	case wasMember && !e.Routes().Active:
		c.failf("repair", "%v was deactivated although no activation has replaced it", inc)
	}
	for _, path := range filter(lockPaths, inc.servesPath) {
		c.checkSingleOwner(inc, path)
	}
	for _, event := range events {
		if event.Kind != engine.EventGranted || !slices.Contains(lockPaths, event.Path) {
			continue
		}
		inc.lastToken = client.Token(event.Token)
		if sameDrain && inc.isDrainingPath(event.Path) {
			c.failf("waiters", "%v granted %s during a drain", inc, event.Path)
		}
		if e.Routes() != nil && c.locksByPath[event.Path].lastOwner != inc {
			c.failf("one-owner", "%v granted %s, which belongs to %v", inc, event.Path, c.locksByPath[event.Path].lastOwner)
		}
	}
}

func (c *safetyChecker) recordActivation(inc *clusterIncarnation) {
	c.logf("  %v is active", inc)
	c.markReached(inc.originKind + " activated")
	others := filter(c.incarnations, func(other *clusterIncarnation) bool { return other != inc && other.isActiveMember() })
	if len(others) > 0 { // the other members' password limits override the restored ones
		maps.DeleteFunc(inc.revokedCredentials, func(c credential, _ bool) bool { return c.isNetworkRestricted })
	}
	for _, other := range others {
		maps.Copy(inc.revokedCredentials, other.revokedCredentials)
	}
	for _, l := range c.locksByPath { // its earlier clients now use the federation
		l.lastToken = max(l.lastToken, inc.lastToken)
	}
}

func (c *safetyChecker) checkSingleOwner(inc *clusterIncarnation, path string) {
	l := c.locksByPath[path]
	switch {
	case l.lastOwner == inc:
		return
	case l.lastOwner == nil:
	case l.lastOwner.retired:
		l.lastWrittenValue = 0 // a value may only be lost in this case
	case l.lastOwner.servesPath(path):
		c.failf("one-owner", "%v serves %s, but %v or its holders may still be using it", inc, path, l.lastOwner)
	}
	c.logf("  %v owns %s", inc, path)
	l.lastOwner = inc
}

func (c *safetyChecker) checkGrant(g *client.Grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.locksByPath[g.Path()]
	if l.lastGrant != nil && l.lastGrant.Held() {
		c.failf("one-holder", "%v and %v are both held", l.lastGrant, g)
	}
	if g.Token() <= l.lastToken {
		c.failf("tokens", "%s has token %d after %d", g.Path(), g.Token(), l.lastToken)
	}
	l.lastGrant, l.lastToken = g, g.Token()
}

func (c *safetyChecker) updateLockState(path string, change func(*lockState)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.locksByPath[path])
}

func (c *safetyChecker) currentLockState(path string) (state lockState) {
	c.updateLockState(path, func(l *lockState) { state = *l })
	return state
}

func (c *safetyChecker) isDraining(path string) (draining bool) {
	c.updateLockState(path, func(l *lockState) { draining = l.lastOwner.isDrainingPath(path) })
	return draining
}

func (c *safetyChecker) expectRevoked(inc *clusterIncarnation, revoked map[credential]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(inc.revokedCredentials, revoked)
}

func (c *safetyChecker) expectedRevocations(inc *clusterIncarnation) map[credential]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(inc.revokedCredentials)
}
