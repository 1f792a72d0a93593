package nodes

import (
	"context"
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// calm reports whether the node's loops have nothing to do before Raft has news: there is a leader, and no change is under way.
func (n *Node) calm(raft *raftwire.Raft) bool {
	leader, _ := raft.Leader()
	changes := func(m raftwire.Server) bool {
		return m.Joining || m.Disk == "" || m.Replaces != "" || m.Node == leader && !m.Voter
	}
	return leader != "" && raft.CommitIndex() == raft.LastIndex() && !slices.ContainsFunc(raft.Members(), changes) &&
		n.identity.Load().Ready() && n.clusterVersion() >= engine.MaxClusterVersion
}

// pace times a loop that looks for work. It lets the loop sleep while the node is calm, because most of what an idle node costs is
// waking up.
type pace struct {
	node *Node
	raft *raftwire.Raft
	// every is the time between two looks while there may be work. A value on hurry, which may be nil, causes a look at once.
	every time.Duration
	hurry <-chan struct{}
	// news was taken a whole pause before the last look. If it is still open, that look has seen everything.
	news <-chan struct{}
	// spent shortens the next sleep of a calm node, which otherwise lasts for rememberEvery.
	spent time.Duration
}

// wait returns when the next look is due, or false when ctx ends.
func (p *pace) wait(ctx context.Context) bool {
	if p.news == p.raft.Changed() && p.node.calm(p.raft) {
		p.sleep(ctx, rememberEvery-p.spent, p.news)
	} else {
		p.news = p.raft.Changed()
		p.sleep(ctx, p.every, nil /* news */)
	}
	return ctx.Err() == nil
}

func (p *pace) sleep(ctx context.Context, d time.Duration, news <-chan struct{}) {
	timer := p.node.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-p.hurry:
		p.news = nil
	case <-news:
	case <-timer.Chan():
	}
}
