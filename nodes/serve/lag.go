package serve

import (
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/diagnosis"
)

const (
	// applyTimeResolution is the precision of applyTimeHistory. It bounds the number of samples.
	applyTimeResolution = 100 * time.Millisecond
	lagPollInterval     = 500 * time.Millisecond
	// lagRefreshTimeout is how long RefreshLag waits for the leader. It is well below the usual
	// probe timeout of 1 s.
	lagRefreshTimeout = 250 * time.Millisecond
)

// ReplicationLag describes how far a node is behind the leader.
type ReplicationLag struct {
	// EntriesBehind is the number of committed entries not yet applied. It does not grow while the
	// node is partitioned.
	EntriesBehind uint64
	// SinceUpToDate is how long ago the node last confirmed that it was up to date. If it never
	// has, this is its uptime.
	SinceUpToDate time.Duration
}

// Lag asks the leader how far this node is behind. It returns within two seconds.
func (s *Server) Lag() ReplicationLag {
	_ = s.syncWithLeader()
	return s.lastKnownLag()
}

// lastKnownLag returns the lag as of the last ReadIndex. Raft's commit index is not enough, because a
// follower caps it at the last entry received.
func (s *Server) lastKnownLag() ReplicationLag {
	syncedAt, _ := s.freshnessTracker.lastSync()
	committed := max(s.lagTracker.highestLeaderCommit(), s.raft.CommitIndex())
	lag := ReplicationLag{
		EntriesBehind: committed - min(committed, s.replica.AppliedIndex()), SinceUpToDate: s.clocks.Boot() - time.Duration(s.startBootTimeNs),
	}
	if !syncedAt.monoTime.IsZero() {
		lag.SinceUpToDate = s.elapsedSince(syncedAt)
	}
	return lag
}

func (s *Server) addLagToStatus(st *lockstepv1.Status) {
	lag := s.lastKnownLag()
	st.LagEntries = lag.EntriesBehind
	if !st.GetQuorum() {
		st.LagTimeNs = int64(lag.SinceUpToDate)
	}
}

// applyTimeHistory remembers when this node applied its recent entries. The leader's record lets a single
// request determine whether a follower is lagging, even if the log has long idle periods.
type applyTimeHistory struct {
	mu sync.Mutex
	// recentSamples covers the last diagnosis.MaxApplyLag, oldest first. lastPrunedIndex is the index of
	// the last sample before those.
	recentSamples   []applyTimeSample
	lastPrunedIndex uint64
}

// applyTimeSample records that an index was applied no later than observedAt.
type applyTimeSample struct {
	index      uint64
	observedAt time.Time
}

func (a *applyTimeHistory) recordIndex(index uint64, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if last := len(a.recentSamples) - 1; last >= 0 && now.Before(a.recentSamples[last].observedAt) {
		a.recentSamples[last].index = index
		return
	}
	a.pruneSamples(now)
	a.recentSamples = append(a.recentSamples, applyTimeSample{index, now.Add(applyTimeResolution)})
}

// lagThresholdIndex returns the last index that was applied at least diagnosis.MaxApplyLag ago, or 0.
func (a *applyTimeHistory) lagThresholdIndex(now time.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pruneSamples(now)
	return a.lastPrunedIndex
}

func (a *applyTimeHistory) pruneSamples(now time.Time) {
	for len(a.recentSamples) > 0 && now.Sub(a.recentSamples[0].observedAt) >= diagnosis.MaxApplyLag {
		a.lastPrunedIndex, a.recentSamples = a.recentSamples[0].index, a.recentSamples[1:]
	}
}

type replicationLagTracker struct {
	mu sync.Mutex
	// leaderCommitIndex is the highest read index that a leader has reported, whether this node has
	// reached it or not.
	leaderCommitIndex uint64
	// lastLaggingAt is when the node was last found below the leader's overdue index, and entriesBehind is how far
	// behind it was. Both are only valid while isLagging is set.
	isLagging     bool
	lastLaggingAt time.Time
	entriesBehind uint64
	// isPolling is set while pollLag is running.
	isPolling bool
}

// recordReadIndex compares the applied index with the leader's. A node stops lagging once it has stayed
// within the limit for diagnosis.MaxApplyLag, so that it does not flap near the limit.
func (l *replicationLagTracker) recordReadIndex(leader *lockstepv1.ReadIndexReply, applied uint64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderCommitIndex = max(l.leaderCommitIndex, leader.GetIndex(), leader.GetLagThresholdIndex())
	if applied < leader.GetLagThresholdIndex() {
		l.isLagging, l.lastLaggingAt, l.entriesBehind = true, now, l.leaderCommitIndex-applied
	} else if now.Sub(l.lastLaggingAt) >= diagnosis.MaxApplyLag {
		l.isLagging = false
	}
}

// recordCaughtUp records that the node reached a read index promptly, so it is nowhere near the limit.
func (l *replicationLagTracker) recordCaughtUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isLagging = false
}

func (l *replicationLagTracker) highestLeaderCommit() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leaderCommitIndex
}

func (l *replicationLagTracker) currentLag() (entries uint64, isLagging bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entriesBehind, l.isLagging
}

func (s *Server) updateLag(leader *lockstepv1.ReadIndexReply) {
	s.lagTracker.recordReadIndex(leader, s.replica.AppliedIndex(), s.clocks.Mono.Now())
	s.lagTracker.mu.Lock()
	defer s.lagTracker.mu.Unlock()
	if s.lagTracker.isLagging && !s.lagTracker.isPolling {
		s.lagTracker.isPolling = true
		go s.pollLag()
	}
}

// pollLag checks with the leader until the node stops lagging, so that the problem does not outlast its
// cause when probes are rare.
func (s *Server) pollLag() {
	for isLagging := true; isLagging; {
		s.waitWithTimeout(s.stopCh, lagPollInterval)
		select {
		case <-s.stopCh:
			return
		default:
		}
		_ = s.syncWithLeader()
		s.lagTracker.mu.Lock()
		isLagging = s.lagTracker.isLagging
		s.lagTracker.isPolling = isLagging
		s.lagTracker.mu.Unlock()
	}
}

// HasCaughtUp reports whether this node has been up to date at some point since it started.
func (s *Server) HasCaughtUp() bool {
	syncedAt, _ := s.freshnessTracker.lastSync()
	return !syncedAt.monoTime.IsZero()
}

// RefreshLag requests the leader's read index, unless the node was recently up to date or is known to be
// lagging. It waits for up to 250 ms, or two seconds if the node has not caught up since it started.
func (s *Server) RefreshLag() {
	syncedAt, _ := s.freshnessTracker.lastSync()
	_, isLagging := s.lagTracker.currentLag()
	switch {
	case syncedAt.monoTime.IsZero():
		_ = s.syncWithLeader()
	case s.includeStatusCounts && !isLagging && s.elapsedSince(syncedAt) > diagnosis.MaxApplyLag:
		s.waitWithTimeout(s.startReadIndexRound().done, lagRefreshTimeout)
	}
}
