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
	voters := slices.DeleteFunc(decodeServers(latest), func(s Server) bool { return !s.IsVoter })
	return len(voters) == 1 && voters[0].Node == r.cfg.Node
}

// AllowElections starts the election that Deps.DeferSoleVoterElection has postponed, if any.
func (r *Raft) AllowElections() {
	if r.isElectionDeferred.Swap(false) {
		r.transport.dispatcher.electionTimer.setTimeout(r.cfg.ElectionTimeout)
	}
}
