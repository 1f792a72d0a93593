package nodes

import (
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// versionCheckInterval is how often the leader polls members for their supported cluster version
// during an upgrade.
const versionCheckInterval = 5 * time.Second

// SetMaxClusterVersion makes this node act like a release that supports cluster versions only up to v. Tests and the
// simulator use it.
func (n *Node) SetMaxClusterVersion(v engine.ClusterVersion) { n.maxClusterVersion.Store(uint32(v)) }

// versionMonitor raises the cluster version while this node is the leader. It is not safe for concurrent use.
type versionMonitor struct {
	node *Node
	// next is the earliest time of the next check.
	next time.Time
	// lastReason is the last logged reason why the version could not be raised.
	lastReason string
}

// check proposes the highest cluster version that this node supports, if all other members support it too.
func (m *versionMonitor) check() {
	n := m.node
	t, now := n.tracker.Current(), n.deps.Clocks.Mono.Now()
	target := engine.ClusterVersion(n.maxClusterVersion.Load())
	if t == nil || now.Before(m.next) || n.clusterVersion() >= target {
		return
	}
	m.next = now.Add(versionCheckInterval)
	if err := n.checkMembersSupport(target); err != nil {
		if m.lastReason != err.Error() {
			m.lastReason = err.Error()
			n.deps.Logger.Info("cannot raise the cluster version yet", "target", target, "reason", err)
		}
		return
	}
	_ = t.SubmitOwn(&engine.RaiseClusterVersion{Term: t.Term(), Version: target}, ignored{}) // the next check retries
}

// checkMembersSupport returns an error unless every other member confirms that it supports v. A member
// would halt if it encountered an unsupported version in the log.
func (n *Node) checkMembersSupport(v engine.ClusterVersion) error {
	ctx, cancel := n.timeout(abilitiesTimeout)
	defer cancel()
	for _, node := range namesOf(n.Members(), n.cfg.Node) {
		var reply *lockstepv1.CapabilitiesReply
		if n.responds(node) {
			reply = n.abilitiesOf(ctx, node)
		}
		if reply == nil {
			return fmt.Errorf("%s is unreachable, so its version is unknown; start it or remove it from the cluster", node)
		}
		if engine.ClusterVersion(reply.GetMaxClusterVersion()) < v {
			return fmt.Errorf("%s is running an older version; upgrade it", node)
		}
	}
	return nil
}

func (n *Node) clusterVersion() (v engine.ClusterVersion) {
	n.replica.Read(func(e *engine.Engine) { v = e.ClusterVersion() })
	return v
}

// ignored is a propose.Completion that discards the result.
type ignored struct{}

// Decided implements propose.Completion.
func (ignored) Decided(engine.Result) {}

// Failed implements propose.Completion.
func (ignored) Failed(error) {}
