package serve

import (
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/diagnosis"
)

const (
	// applyResolution is the precision of applyTimes. It bounds the number of samples.
	applyResolution = 100 * time.Millisecond
	// lagInterval is the pause between a lagging node's checks with the leader.
	lagInterval = 500 * time.Millisecond
	// lagWait is how long RefreshLag waits for the leader. It is well below the usual probe timeout of 1 s.
	lagWait = 250 * time.Millisecond
)

// Lag describes how far a node is behind the leader.
type Lag struct {
	// Entries is the number of committed entries not yet applied. It does not grow while the node is partitioned.
	Entries uint64
	// Time is how long ago the node last confirmed that it was up to date. If it never has, Time is its uptime.
	Time time.Duration
}

// Lag asks the leader how far this node is behind. It returns within two seconds.
func (s *Server) Lag() Lag {
	_ = s.prove()
	return s.knownLag()
}

// knownLag returns the lag as of the last ReadIndex. Raft's commit index is not enough, because a
// follower caps it at the last entry received.
func (s *Server) knownLag() Lag {
	since, _ := s.fresh.last()
	committed := max(s.lag.leaderCommit(), s.raft.CommitIndex())
	lag := Lag{Entries: committed - min(committed, s.replica.Index()), Time: s.clocks.Boot() - time.Duration(s.started)}
	if !since.mono.IsZero() {
		lag.Time = s.since(since)
	}
	return lag
}

func (s *Server) describeLag(st *lockstepv1.Status) {
	lag := s.knownLag()
	st.LagEntries = lag.Entries
	if !st.GetQuorum() {
		st.LagTimeNs = int64(lag.Time)
	}
}

// applyTimes remembers when this node applied its recent entries. The leader's record lets a single
// request determine whether a follower is lagging, even if the log has long idle periods.
type applyTimes struct {
	mu sync.Mutex
	// recent holds the samples of the last diagnosis.MaxLag, oldest first. overdue is the index of the
	// last sample before those.
	recent  []applySample
	overdue uint64
}

// applySample records that an index was applied no later than at.
type applySample struct {
	index uint64
	at    time.Time
}

func (a *applyTimes) recordIndex(index uint64, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if last := len(a.recent) - 1; last >= 0 && now.Before(a.recent[last].at) {
		a.recent[last].index = index
		return
	}
	a.pruneSamples(now)
	a.recent = append(a.recent, applySample{index, now.Add(applyResolution)})
}

// overdueIndex returns the last index that was applied at least diagnosis.MaxLag ago, or 0.
func (a *applyTimes) overdueIndex(now time.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pruneSamples(now)
	return a.overdue
}

func (a *applyTimes) pruneSamples(now time.Time) {
	for len(a.recent) > 0 && now.Sub(a.recent[0].at) >= diagnosis.MaxLag {
		a.overdue, a.recent = a.recent[0].index, a.recent[1:]
	}
}

// lagState holds what the leader's read indexes have shown about this node.
type lagState struct {
	mu sync.Mutex
	// committed is the highest read index that a leader has reported, whether this node has reached it or not.
	committed uint64
	// overdueAt is when the node was last found below the leader's overdue index, and entries is how far
	// behind it was. Both are only valid while isLagging is set.
	isLagging bool
	overdueAt time.Time
	entries   uint64
	// isPolling is set while pollLag is running.
	isPolling bool
}

// noteReadIndex compares the applied index with the leader's. A node stops lagging once it has stayed
// within the limit for diagnosis.MaxLag, so that it does not flap near the limit.
func (l *lagState) noteReadIndex(leader *lockstepv1.ReadIndexReply, applied uint64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.committed = max(l.committed, leader.GetIndex(), leader.GetLagThresholdIndex())
	if applied < leader.GetLagThresholdIndex() {
		l.isLagging, l.overdueAt, l.entries = true, now, l.committed-applied
	} else if now.Sub(l.overdueAt) >= diagnosis.MaxLag {
		l.isLagging = false
	}
}

// noteCaughtUp records that the node reached a read index promptly, so it is nowhere near the limit.
func (l *lagState) noteCaughtUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isLagging = false
}

func (l *lagState) leaderCommit() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.committed
}

// lagging reports whether the node is lagging, and by how many entries.
func (l *lagState) lagging() (entries uint64, isLagging bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries, l.isLagging
}

// checkLag processes a read index from the leader.
func (s *Server) checkLag(leader *lockstepv1.ReadIndexReply) {
	s.lag.noteReadIndex(leader, s.replica.Index(), s.clocks.Mono.Now())
	s.lag.mu.Lock()
	defer s.lag.mu.Unlock()
	if s.lag.isLagging && !s.lag.isPolling {
		s.lag.isPolling = true
		go s.pollLag()
	}
}

// pollLag checks with the leader until the node stops lagging, so that the problem does not outlast its
// cause when probes are rare.
func (s *Server) pollLag() {
	for isLagging := true; isLagging; {
		s.await(s.stopped, lagInterval)
		select {
		case <-s.stopped:
			return
		default:
		}
		_ = s.prove()
		s.lag.mu.Lock()
		isLagging = s.lag.isLagging
		s.lag.isPolling = isLagging
		s.lag.mu.Unlock()
	}
}

// CaughtUp reports whether this node has been up to date at some point since it started.
func (s *Server) CaughtUp() bool {
	since, _ := s.fresh.last()
	return !since.mono.IsZero()
}

// RefreshLag requests the leader's read index, unless the node was recently up to date or is known to be
// lagging. It waits for up to 250 ms, or two seconds if the node has not caught up since it started.
func (s *Server) RefreshLag() {
	since, _ := s.fresh.last()
	_, isLagging := s.lag.lagging()
	switch {
	case since.mono.IsZero():
		_ = s.prove()
	case s.counted && !isLagging && s.since(since) > diagnosis.MaxLag:
		s.await(s.startProof().done, lagWait)
	}
}
