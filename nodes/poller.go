package nodes

import (
	"context"
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// quiescent reports whether the node's loops have nothing to do until Raft reports a change: there is a leader, and no change is under way.
func (n *Node) quiescent(raft *raftwire.Raft) bool {
	leader, _ := raft.Leader()
	changes := func(m raftwire.Server) bool {
		return m.Joining || m.Disk == "" || m.Replaces != "" || m.Node == leader && !m.Voter
	}
	return leader != "" && raft.CommitIndex() == raft.LastIndex() && !slices.ContainsFunc(raft.Members(), changes) &&
		n.identity.Load().Ready() && n.clusterVersion() >= engine.MaxClusterVersion
}

// poller times a loop that looks for work. It lets the loop sleep while the node is quiescent, because most of what an idle node costs is
// waking up.
type poller struct {
	node *Node
	raft *raftwire.Raft
	// interval is the time between two checks while there may be work. A value on wake, which may be nil, causes an immediate check.
	interval time.Duration
	wake     <-chan struct{}
	// changed was taken a whole pause before the last check. If it is still open, that check has seen everything.
	changed <-chan struct{}
	// spent shortens the next sleep of a quiescent node, which otherwise lasts for identitySaveInterval.
	spent time.Duration
}

// wait returns when the next check is due, or false when ctx ends.
func (p *poller) wait(ctx context.Context) bool {
	if p.changed == p.raft.Changed() && p.node.quiescent(p.raft) {
		p.sleep(ctx, identitySaveInterval-p.spent, p.changed)
	} else {
		p.changed = p.raft.Changed()
		p.sleep(ctx, p.interval, nil /* news */)
	}
	return ctx.Err() == nil
}

func (p *poller) sleep(ctx context.Context, d time.Duration, changed <-chan struct{}) {
	timer := p.node.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-p.wake:
		p.changed = nil
	case <-changed:
	case <-timer.Chan():
	}
}
