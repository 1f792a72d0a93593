package nodes

import (
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// clusterVersionCheckInterval is how often the leader polls members for their supported cluster version
// during an upgrade.
const clusterVersionCheckInterval = 5 * time.Second

// SetMaxClusterVersion makes this node act like a release that supports cluster versions only up to v. Tests and the
// simulator use it.
func (n *Node) SetMaxClusterVersion(v engine.ClusterVersion) { n.maxClusterVersion.Store(uint32(v)) }

// clusterVersionUpgrader raises the cluster version while this node is the leader. It is not safe
// for concurrent use.
type clusterVersionUpgrader struct {
	node             *Node
	nextCheckAt      time.Time
	lastLoggedReason string
}

// maybeRaiseVersion proposes the highest cluster version that this node supports, if all other
// members support it too.
func (u *clusterVersionUpgrader) maybeRaiseVersion() {
	n := u.node
	current, now := n.leaderTracker.Current(), n.deps.Clocks.Mono.Now()
	target := engine.ClusterVersion(n.maxClusterVersion.Load())
	if current == nil || now.Before(u.nextCheckAt) || n.clusterVersion() >= target {
		return
	}
	u.nextCheckAt = now.Add(clusterVersionCheckInterval)
	if err := n.checkMembersSupportVersion(target); err != nil {
		if u.lastLoggedReason != err.Error() {
			u.lastLoggedReason = err.Error()
			n.deps.Logger.Info("cannot raise the cluster version yet", "target", target, "reason", err)
		}
		return
	}
	_ = current.SubmitInternal(&engine.RaiseClusterVersion{Term: current.Term(), Version: target}, noopCompletion{}) // the next check retries
}

// checkMembersSupportVersion returns an error unless every other member confirms that it supports v. A member
// would halt if it encountered an unsupported version in the log.
func (n *Node) checkMembersSupportVersion(v engine.ClusterVersion) error {
	ctx, cancel := n.newTimeoutContext(capabilitiesTimeout)
	defer cancel()
	for _, node := range memberNamesExcept(n.Members(), n.cfg.Node) {
		var reply *lockstepv1.CapabilitiesReply
		if n.isResponsive(node) {
			reply = n.fetchCapabilities(ctx, node)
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
	n.replica.WithReadLock(func(e *engine.Engine) { v = e.ClusterVersion() })
	return v
}

type noopCompletion struct{}

// OnResult implements propose.Completion.
func (noopCompletion) OnResult(engine.Result) {}

// OnFailure implements propose.Completion.
func (noopCompletion) OnFailure(error) {}
