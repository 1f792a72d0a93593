package nodes

import (
	"context"
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// isQuiescent reports whether the background loops can sleep until Raft reports a change. This requires
// a leader and no pending changes.
func (n *Node) isQuiescent(raft *raftwire.Raft) bool {
	leader, _ := raft.Leader()
	isChanging := func(m raftwire.Server) bool {
		return m.IsJoining || m.DiskID == "" || m.ReplacesNode != "" || m.Node == leader && !m.IsVoter
	}
	return leader != "" && raft.CommitIndex() == raft.LastIndex() && !slices.ContainsFunc(raft.Members(), isChanging) &&
		n.identity.Load().HasJoined() && n.clusterVersion() >= engine.MaxClusterVersion
}

// backgroundLoopPacer paces a background loop. It sleeps longer while the node is quiescent, because wakeups
// dominate the CPU usage of an idle node.
type backgroundLoopPacer struct {
	node *Node
	raft *raftwire.Raft
	// activeInterval is the polling interval while there may be work to do. The optional wakeCh
	// triggers an immediate check.
	activeInterval time.Duration
	wakeCh         <-chan struct{}
	// raftChangedCh is the channel that Raft.NextStateChangeCh returned one interval before the
	// last check. If it is still open, Raft's state has not changed since then.
	raftChangedCh <-chan struct{}
	// sinceIdentitySave is the time since the identity state was last saved. An idle node sleeps for the remainder
	// of identitySaveInterval.
	sinceIdentitySave time.Duration
}

// waitForNextPoll blocks until the next poll is due. It returns false if ctx is done.
func (p *backgroundLoopPacer) waitForNextPoll(ctx context.Context) bool {
	if p.raftChangedCh == p.raft.NextStateChangeCh() && p.node.isQuiescent(p.raft) {
		p.sleep(ctx, identitySaveInterval-p.sinceIdentitySave, p.raftChangedCh)
	} else {
		p.raftChangedCh = p.raft.NextStateChangeCh()
		p.sleep(ctx, p.activeInterval, nil /* changed */)
	}
	return ctx.Err() == nil
}

func (p *backgroundLoopPacer) sleep(ctx context.Context, d time.Duration, changed <-chan struct{}) {
	timer := p.node.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-p.wakeCh:
		p.raftChangedCh = nil
	case <-changed:
	case <-timer.Chan():
	}
}
