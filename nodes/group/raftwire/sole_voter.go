package raftwire

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// deferredElectionTimeout is a timeout that never expires. Raft has no other way to postpone its first election.
const deferredElectionTimeout = 100 * 365 * 24 * time.Hour

// isSoleVoterOnDisk reports whether the stored configuration has no other voter. It is called before Raft starts.
func (r *Raft) isSoleVoterOnDisk() bool {
	latest := r.log.configTracker.startupScanConfig // from the newest snapshot
	last, _ := r.log.LastIndex()
	for index := last; index > r.snapshots.lastSnapshotPosition().index; index-- {
		e, err := readEntry(r.log.inner, index)
		if err != nil {
			return false // Raft reads the same entry next, which halts the node
		}
		if e.Type == raft.LogConfiguration {
			latest = raft.DecodeConfiguration(e.Data)
			break
		}
	}
	return r.isSoleVoterIn(latest)
}

func (r *Raft) isSoleVoterIn(config raft.Configuration) bool {
	voters := slices.DeleteFunc(decodeServers(config), func(s Server) bool { return !s.IsVoter })
	return len(voters) == 1 && voters[0].Node == r.cfg.Node
}

// recordReceivedConfig defers elections while a follower's log names it as the only voter (rule U21). Leaders never
// demote themselves, so such a configuration is from the past, and the node is catching up on a new disk.
func (r *Raft) recordReceivedConfig(config raft.Configuration) {
	running := r.log.configTracker.raft.Load()
	if running != nil && running.State() != raft.Leader && running.CurrentTerm() > 1 { // the first term is the bootstrap
		r.setElectionDeferred(r.isSoleVoterIn(config))
	}
}

func (r *Raft) recordReceivedSnapshot() {
	if snapshots, _ := r.snapshots.List(); len(snapshots) > 0 {
		r.recordReceivedConfig(snapshots[0].Configuration)
	}
}

// AllowElections starts the election that Deps.DeferSoleVoterElection has postponed, if any.
func (r *Raft) AllowElections() { r.setElectionDeferred(false) }

func (r *Raft) setElectionDeferred(isDeferred bool) {
	timer := r.transport.dispatcher.electionTimer
	timer.mu.Lock()
	defer timer.mu.Unlock()
	if timer.isDeferred.Swap(isDeferred) != isDeferred {
		timer.setTimeout(r.cfg.ElectionTimeout)
		r.notifyLeaderChange() // no leader is reported while elections are deferred
	}
}
