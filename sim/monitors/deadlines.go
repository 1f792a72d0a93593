package monitors

import (
	"maps"
	"slices"
	"time"
)

// Timing rules.
var (
	ruleStalledDiskHaltsNode       = newRule("StalledDiskHaltsNode")
	ruleConnectionsMatchMembership = newRule("ConnectionsMatchMembership")
	ruleRejectedDialsBackOff       = newRule("RejectedDialsBackOff")
)

const (
	// haltTimeoutMargin is the extra time that a node is given to halt, to allow for slow clocks
	// and scheduling delays.
	haltTimeoutMargin = 1500 * time.Millisecond
	// configChangeTimeout is the time allowed for a node to react to a configuration change, including any dial
	// in progress.
	configChangeTimeout = 4 * time.Second
	// Exponential backoff from 20 ms allows about ten dials in dialRejectionWindow. The backoff resets when
	// a node forms or joins a cluster.
	maxDialRejections, dialRejectionWindow = 40, 4 * time.Second
)

type pendingWorkAges struct {
	pendingWriteAges []*time.Duration
	// settledConfigIndex is a configuration that the node applied at least configChangeTimeout ago,
	// and must therefore have acted on. pendingConfigIndex is a newer one, which it has had
	// pendingConfigAge to act on.
	settledConfigIndex, pendingConfigIndex uint64
	pendingConfigAge                       time.Duration
}

// RecordUndelayedRunTime records that a node ran for d without timer delays.
func (chk *Checker) RecordUndelayedRunTime(node string, d, writeDeadline time.Duration, faults FaultHistory) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n := chk.raft.nodes[node]
	if n == nil || n.startCount == 0 {
		return
	}
	for _, age := range n.pendingWriteAges {
		*age += d
		chk.require(ruleStalledDiskHaltsNode, *age <= writeDeadline+haltTimeoutMargin, "%s did not halt after a write blocked for %v", node, *age)
	}
	if faults.WasDelayed {
		return
	}
	if n.pendingConfigIndex == n.settledConfigIndex {
		n.pendingConfigIndex, n.pendingConfigAge = n.appliedConfigIndex, 0
		return
	}
	n.pendingConfigAge += d
	if n.pendingConfigAge >= configChangeTimeout {
		n.settledConfigIndex = n.pendingConfigIndex
		chk.checkRemovedPeersClosed(n)
	}
}

// startWriteTimer starts timing a write. Call stop when the write completes.
func (m storeMonitor) startWriteTimer() (stop func()) {
	n, age := m.node, new(time.Duration)
	m.withLock(func() { n.pendingWriteAges = append(n.pendingWriteAges, age) })
	return func() {
		m.withLock(func() {
			n.pendingWriteAges = slices.DeleteFunc(n.pendingWriteAges, func(other *time.Duration) bool { return other == age })
		})
	}
}

func (chk *Checker) checkRemovedPeersClosed(n *raftNode) {
	for _, conn := range slices.Sorted(maps.Keys(n.handshakesByConn)) {
		m := n.handshakesByConn[conn]
		select {
		case <-m.streamEnd.ConnClosedCh:
		default:
			peer := m.streamEnd.PeerIdentity.Node
			chk.require(ruleConnectionsMatchMembership, !m.admissionChecked || n.cluster.lastConfigIndexByNode[peer] >= n.settledConfigIndex,
				"%s is still connected to %s, which is not a member as of entry %d", n.name, peer, n.settledConfigIndex)
		}
	}
}

func (chk *Checker) checkDialAddress(n *raftNode, end StreamEnd) {
	if peer := end.PeerIdentity.Node; end.DialAddress != "" && n.cluster.lastConfigIndexByNode[peer] >= n.settledConfigIndex {
		chk.require(ruleConnectionsMatchMembership, n.cluster.lastConfigIndexByAddress[end.DialAddress] >= n.settledConfigIndex,
			"%s dialed %s at %s, which is not its address as of entry %d", n.name, peer, end.DialAddress, n.settledConfigIndex)
	}
}

func (chk *Checker) checkDialBackoff(n *raftNode, peer string) {
	now := chk.now()
	recent := slices.DeleteFunc(n.dialRejectionTimes[peer], func(at time.Duration) bool { return now-at > dialRejectionWindow })
	chk.require(ruleRejectedDialsBackOff, len(recent) < maxDialRejections, "%s dialed %s after %d rejections within %v",
		n.name, peer, len(recent),
		dialRejectionWindow)
	n.dialRejectionTimes[peer] = append(recent, now)
}
