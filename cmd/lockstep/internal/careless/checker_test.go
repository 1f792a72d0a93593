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

// incarnation represents one lifetime of a cluster, which starts when it is bootstrapped or restored
// and ends when its data is replaced.
type incarnation struct {
	cluster, origin string
	number          int
	// table is the latest routing table. It remains available after the nodes stop.
	table atomic.Pointer[routes.Table]

	// The checker's mutex guards changes to the remaining fields.

	// retired is set once the nodes and lock holders have stopped permanently. Until then, the
	// incarnation owns its ranges even if it is powered off or has lost its disks.
	retired bool
	index   uint64
	drain   engine.ActiveDrain
	// lastToken is the most recently granted token.
	lastToken client.Token
	// revoked holds the credentials that the incarnation must reject while it is a member.
	revoked map[credential]bool
}

func (in *incarnation) String() string { return fmt.Sprintf("%s#%d", in.cluster, in.number) }

// isMember reports whether the incarnation is active and not removed.
func (in *incarnation) isMember() bool {
	table := in.table.Load()
	return !in.retired && table != nil && table.Active && !table.IsClusterRemoved()
}

func (in *incarnation) serves(path string) bool {
	table := in.table.Load()
	return table != nil && table.ServesPath(path)
}

func (in *incarnation) drains(path string) bool {
	return in.drain.DrainNumber != 0 && in.table.Load().Routes.RangeContains(in.drain.Range, path)
}

// lockState is the observed state of a path.
type lockState struct {
	// owner is the last incarnation that served the path.
	owner  *incarnation
	holder *client.Grant
	token  client.Token
	// value is the last acknowledged write. Holders write their tokens, so values only increase.
	value client.Token
}

// checker sees every log entry of every incarnation, and every grant that a client receives.
type checker struct {
	*report
	// outages counts the events that can delay a request.
	outages atomic.Int64

	mu           sync.Mutex
	incarnations []*incarnation
	locks        map[string]*lockState
}

func newChecker(r *report) *checker {
	c := &checker{report: r, locks: map[string]*lockState{}}
	for _, path := range paths {
		c.locks[path] = new(lockState)
	}
	return c
}

func (c *checker) newIncarnation(cluster, origin string) *incarnation {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &incarnation{cluster: cluster, origin: origin, number: len(c.incarnations) + 1, revoked: map[credential]bool{}}
	c.incarnations = append(c.incarnations, in)
	return in
}

// retire retires an incarnation and returns the paths that it was the last to own.
func (c *checker) retire(in *incarnation) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	in.retired = true
	return filter(paths, func(path string) bool { return c.locks[path].owner == in })
}

func (c *checker) checkEntry(in *incarnation, e *engine.Engine, events []engine.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in.retired || e.Index() <= in.index {
		return
	}
	wasMember, sameDrain := in.isMember(), in.drain.DrainNumber == e.ActiveDrain().DrainNumber
	in.index, in.drain = e.Index(), e.ActiveDrain()
	in.table.Store(e.Routes())
	switch {
	case in.isMember() && !wasMember:
		c.noteActivation(in)
	case wasMember && !e.Routes().Active:
		c.failf("repair", "%v was deactivated although no activation has replaced it", in)
	}
	for _, path := range filter(paths, in.serves) {
		c.checkOwner(in, path)
	}
	for _, event := range events {
		if event.Kind != engine.EventGranted || !slices.Contains(paths, event.Path) {
			continue
		}
		in.lastToken = client.Token(event.Token)
		if sameDrain && in.drains(event.Path) {
			c.failf("waiters", "%v granted %s during a drain", in, event.Path)
		}
		if e.Routes() != nil && c.locks[event.Path].owner != in {
			c.failf("one-owner", "%v granted %s, which belongs to %v", in, event.Path, c.locks[event.Path].owner)
		}
	}
}

func (c *checker) noteActivation(in *incarnation) {
	c.logf("  %v is active", in)
	c.reach(in.origin + " activated")
	others := filter(c.incarnations, func(other *incarnation) bool { return other != in && other.isMember() })
	if len(others) > 0 { // the other members' password limits override the restored ones
		maps.DeleteFunc(in.revoked, func(c credential, _ bool) bool { return c.limited })
	}
	for _, other := range others {
		maps.Copy(in.revoked, other.revoked)
	}
	for _, l := range c.locks { // its earlier clients now use the federation
		l.token = max(l.token, in.lastToken)
	}
}

func (c *checker) checkOwner(in *incarnation, path string) {
	l := c.locks[path]
	switch {
	case l.owner == in:
		return
	case l.owner == nil:
	case l.owner.retired:
		l.value = 0 // a value may only be lost in this case
	case l.owner.serves(path):
		c.failf("one-owner", "%v serves %s, but %v or its holders may still be using it", in, path, l.owner)
	}
	c.logf("  %v owns %s", in, path)
	l.owner = in
}

func (c *checker) checkGrant(g *client.Grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.locks[g.Path()]
	if l.holder != nil && l.holder.Held() {
		c.failf("one-holder", "%v and %v are both held", l.holder, g)
	}
	if g.Token() <= l.token {
		c.failf("tokens", "%s has token %d after %d", g.Path(), g.Token(), l.token)
	}
	l.holder, l.token = g, g.Token()
}

// update applies change to a path's state.
func (c *checker) update(path string, change func(*lockState)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.locks[path])
}

func (c *checker) stateOf(path string) (state lockState) {
	c.update(path, func(l *lockState) { state = *l })
	return state
}

func (c *checker) isDraining(path string) (draining bool) {
	c.update(path, func(l *lockState) { draining = l.owner.drains(path) })
	return draining
}

func (c *checker) expectRevoked(in *incarnation, revoked map[credential]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(in.revoked, revoked)
}

func (c *checker) revokedAt(in *incarnation) map[credential]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(in.revoked)
}
