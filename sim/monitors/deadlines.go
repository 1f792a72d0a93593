package monitors

import (
	"maps"
	"slices"
	"time"
)

// The rules about what a node must do in time.
var (
	stalledDisksHalt      = newRule("StalledDisksHalt")
	linksFollowTheMembers = newRule("LinksFollowTheMembers")
	dialsBackOff          = newRule("DialsBackOff")
)

const (
	// lateHalt allows for slow clocks, and for the delays of threads that every run may have.
	lateHalt = 1500 * time.Millisecond
	// followWithin is how long a node may take to act on a configuration. It includes a dial that was under way.
	followWithin = 4 * time.Second
	// Pauses that double from 20 ms let about ten dials begin within rejectionsWithin. They start anew when a node forms or joins its cluster.
	maxRejections, rejectionsWithin = 40, 4 * time.Second
)

// deadlines measures the time that a process has had for its duties.
type deadlines struct {
	// storeCalls has the age of each write that is under way.
	storeCalls []*time.Duration
	// followed is the index of a configuration that the process applied at least followWithin ago. following is the next such index,
	// which it has had for followingFor.
	followed, following uint64
	followingFor        time.Duration
}

// Ran records that a node's process has run for another d, with punctual timers.
func (i *Checker) Ran(node string, d, writeDeadline time.Duration, has Hardships) {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := i.raft.nodes[node]
	if n == nil || n.start == 0 {
		return
	}
	for _, age := range n.storeCalls {
		*age += d
		i.require(stalledDisksHalt, *age <= writeDeadline+lateHalt, "%s still runs, although a write has taken %v", node, *age)
	}
	if has.Delayed {
		return
	}
	if n.following == n.followed {
		n.following, n.followingFor = n.agreed, 0
		return
	}
	n.followingFor += d
	if n.followingFor >= followWithin {
		n.followed = n.following
		i.checkConnections(n)
	}
}

// timeCall starts to measure a write. The caller calls returned when it has ended.
func (w storeWatcher) timeCall() (returned func()) {
	n, age := w.node, new(time.Duration)
	w.locked(func() { n.storeCalls = append(n.storeCalls, age) })
	return func() {
		w.locked(func() {
			n.storeCalls = slices.DeleteFunc(n.storeCalls, func(other *time.Duration) bool { return other == age })
		})
	}
}

// checkConnections checks that a node has closed its connections to removed nodes.
func (i *Checker) checkConnections(n *raftNode) {
	for _, conn := range slices.Sorted(maps.Keys(n.met)) {
		m := n.met[conn]
		select {
		case <-m.end.Closed:
		default:
			peer := m.end.PeerIdentity.Node
			i.require(linksFollowTheMembers, !m.judged || n.cluster.named[peer] >= n.followed,
				"%s keeps its connection to %s, which is not a member from entry %d on", n.name, peer, n.followed)
		}
	}
}

// checkDial checks the address at which a node introduces itself to a member.
func (i *Checker) checkDial(n *raftNode, end StreamEnd) {
	if peer := end.PeerIdentity.Node; end.Dialed != "" && n.cluster.named[peer] >= n.followed {
		i.require(linksFollowTheMembers, n.cluster.addresses[end.Dialed] >= n.followed,
			"%s dials %s at %s, which is not its address from entry %d on", n.name, peer, end.Dialed, n.followed)
	}
}

// rejected checks a node whose introduction another one has rejected.
func (i *Checker) rejected(n *raftNode, peer string) {
	now := i.now()
	recent := slices.DeleteFunc(n.rejections[peer], func(at time.Duration) bool { return now-at > rejectionsWithin })
	i.require(dialsBackOff, len(recent) < maxRejections, "%s dials %s after %d rejections within %v", n.name, peer, len(recent),
		rejectionsWithin)
	n.rejections[peer] = append(recent, now)
}
