package nodes

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

// These constants keep leadership from flapping when all disks are slow.
const (
	// resignDiskSpeedRatio is how many times faster the other voters' disks must be for the leader to step down.
	resignDiskSpeedRatio = 3
	// slowWriteReportWindow is how long a node keeps reporting a slow write to its peers.
	slowWriteReportWindow = 10 * time.Second
)

// runSlowLeaderMonitor makes the leader step down if a write takes too long or its commits stay slow,
// provided that the other voters have fast disks. It runs until ctx is canceled.
func (n *Node) runSlowLeaderMonitor(ctx context.Context, raft *raftwire.Raft) {
	var recheck <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-raft.OverdueWriteCh():
		case <-recheck:
		case <-raft.SlowCommitCh():
			if raft.IsLeader() {
				// The followers of a slow leader are usually behind. Exclude only those that may need a snapshot.
				minIndex := max(raft.CommitIndex(), n.cfg.TrailingLogs) - n.cfg.TrailingLogs
				n.resignIfPeersAreFaster(raft, n.cfg.HeartbeatTimeout, minIndex, func(log *slog.Logger) {
					log.Warn("stepping down as leader because commits are slow; check this node's network and CPU")
				})
			}
			continue
		}
		recheck = nil
		if raft.IsWriteOverdue() && raft.IsLeader() {
			took := raft.EstimatedWriteTime(0 /* no earlier outliers */)
			n.resignIfPeersAreFaster(raft, took, raft.CommitIndex(), func(log *slog.Logger) {
				log.Warn("stepping down as leader because the local disk is slow", "write", took)
			})
			recheck = n.deps.Clocks.Mono.After(n.cfg.HeartbeatTimeout / 2)
		}
	}
}

// resignIfPeersAreFaster polls the other voters' write latency, and steps down if a majority of all voters
// have stored minIndex and write at least resignDiskSpeedRatio times faster than took. It then calls explain.
func (n *Node) resignIfPeersAreFaster(raft *raftwire.Raft, took time.Duration, minIndex uint64, explain func(*slog.Logger)) {
	term, voters := raft.Term(), raft.Voters()
	var fasterVoters atomic.Int64
	for _, v := range voters {
		if v.Node == n.cfg.Node {
			continue
		}
		n.requestLeaderView(v.Node, func(view *lockstepv1.LeaderProbeReply) {
			if view.GetTerm() != term || view.GetLastIndex() < minIndex || resignDiskSpeedRatio*time.Duration(view.GetSlowWriteNs()) > took {
				return
			}
			count := int(fasterVoters.Add(1))
			if count == len(voters)/2+1 && raft.Term() == term {
				raft.Resign(term)
				explain(n.deps.Logger.With("term", term))
			}
		})
	}
}
