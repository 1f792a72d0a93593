package serve

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Lag is how far the state of a node is behind that of its cluster.
type Lag struct {
	// Entries is the number of committed entries that the node has not applied. It does not grow while the node is cut off.
	Entries uint64
	// Time is the time since the node last proved that it was up to date, or since it started.
	Time time.Duration
}

// Lag asks the leader how far this node is behind. It returns within two seconds.
func (s *Server) Lag() Lag {
	s.prove()
	return s.knownLag()
}

// knownLag returns the lag according to the last proof. Raft's commit index alone would not do: on a follower, it never exceeds
// the entries that have arrived.
func (s *Server) knownLag() Lag {
	s.fresh.mu.Lock()
	since, committed := s.fresh.since, s.fresh.committed
	s.fresh.mu.Unlock()
	committed = max(committed, s.raft.CommitIndex())
	lag := Lag{Entries: committed - min(committed, s.replica.Index()), Time: s.clocks.Boot() - time.Duration(s.started)}
	if !since.mono.IsZero() {
		lag.Time = s.since(since)
	}
	return lag
}

func (s *Server) describeLag(st *lockstepv1.Status) {
	lag := s.knownLag()
	st.Lag = lag.Entries
	if !st.GetQuorum() {
		st.LagNs = int64(lag.Time)
	}
}

func (f *freshness) noteCommitted(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.committed = max(f.committed, index)
}
