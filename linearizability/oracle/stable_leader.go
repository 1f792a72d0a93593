package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// StableLeader checks that a healthy majority keeps its leader. Unnecessary elections are safe, but they
// stall every client.
var StableLeader = Oracle{history.OracleStableLeader, "A healthy leader with a healthy majority steps down only on request. " +
	"Leadership transfers succeed in a healthy cluster.", checkStableLeader}

const (
	// postFaultElectionWindow is how long a healed impairment can still trigger an election.
	postFaultElectionWindow = 5 * time.Second
	// maxReconnectTime is how long a connection can take to recover after its link heals: the maximum idle
	// timeout plus a redial.
	maxReconnectTime = 15 * time.Second
	// maxTakeoverTime is the time allowed for a new leader to start serving after it commits entries from
	// earlier terms.
	maxTakeoverTime = time.Second
)

// checkStableLeader checks that every election has a cause and that leadership transfers succeed.
func checkStableLeader(log *history.Log) Assessment {
	s := stableLeaderChecker{knownFollowers: map[string]bool{}}
	if log.Header().Target == history.TargetProcess {
		return s.Assessment // on a busy machine, real processes can stall without an injected fault
	}
	for _, l := range log.Lines {
		s.handleEvent(l)
	}
	return s.Assessment
}

type stableLeaderChecker struct {
	Assessment
	healthTracker
	leader string
	// knownFollowers tracks members that have been in contact with this leader. Other members may still have a
	// higher term.
	knownFollowers map[string]bool
	// stableSinceIndex is the index of the first entry since the last leader change, membership change or failed
	// transfer, or 0 if there has been none.
	stableSinceIndex uint64
	// applyResumedAt is when entries started being applied again after the last event that could
	// cause an election, or 0.
	applyResumedAt time.Duration
	// lastStableEntrySeq is the latest entry's event number if the leader is expected to remain
	// stable, and otherwise 0.
	lastStableEntrySeq uint64
	// transferSeq is the event number of a transfer that is expected to succeed, or 0.
	transferSeq    uint64
	transferTarget string
	// slowSnapshotUntil is the time until which a slow snapshot can affect leadership transfers.
	slowSnapshotUntil time.Duration
}

func (s *stableLeaderChecker) handleEvent(l history.Line) {
	switch e := l.Event.(type) {
	case history.Entry:
		s.handleEntry(l, e)
	case history.Impairment:
		if e.Type == history.ImpairmentSlowSnapshot { // a slow snapshot may make a transfer fail, but must not cause an election
			s.transferSeq, s.slowSnapshotUntil = 0, l.At+postFaultElectionWindow
			return
		}
	case history.Applied:
		s.knownFollowers[e.Node] = s.knownFollowers[e.Node] || s.stableSinceIndex != 0 && e.Index >= s.stableSinceIndex
	case history.LeaderTransfer:
		s.checkTransfer(l, e)
	}
	oldMembers := s.members
	changed := s.trackHealth(l)
	reconfigured := !slices.Equal(oldMembers.Voters, s.members.Voters) || !slices.Equal(oldMembers.Nonvoters, s.members.Nonvoters)
	if !reconfigured && (changed == impairmentKey{} || !changed.affectsAny(s.memberNames())) {
		return
	}
	if changed.kind != impairmentTransfer {
		s.transferSeq = 0
	}
	if reconfigured {
		clear(s.knownFollowers)
		s.stableSinceIndex = 0
	}
	if !s.leaderShouldRemain(l.At) {
		s.applyResumedAt, s.lastStableEntrySeq = 0, 0
	}
}

func (s *stableLeaderChecker) leaderShouldRemain(now time.Duration) bool {
	votes, recentVotes := 0, 0
	for _, node := range s.memberNames() {
		isHealthy := s.healthySince(now-postFaultElectionWindow, s.leader, node)
		s.knownFollowers[node] = s.knownFollowers[node] || isHealthy
		if !s.knownFollowers[node] && !s.isDown(node) {
			return false
		}
		switch {
		case !isHealthy || !slices.Contains(s.members.Voters, node):
		case s.linksHealthySince(now-maxReconnectTime, s.leader, node):
			votes++
		default:
			recentVotes++
		}
	}
	// Links that healed recently may not have reconnected yet. But if all voters are healthy and the
	// leader has survived this long, it must be connected to a majority.
	return votes > len(s.members.Voters)/2 || votes > 0 && votes+recentVotes == len(s.members.Voters)
}

func (s *stableLeaderChecker) handleEntry(l history.Line, e history.Entry) {
	if s.lastStableEntrySeq != 0 {
		s.countCheck()
	}
	for _, c := range e.Changes {
		if c.Kind == history.ChangeLeadershipBegan {
			s.checkElection(l, c)
		}
	}
	s.stableSinceIndex = cmp.Or(s.stableSinceIndex, e.Index)
	// After a long election, the first entries applied may come from a deposed leader.
	s.applyResumedAt = cmp.Or(s.applyResumedAt, l.At)
	// An entry that commits after a later election does not show that its leader lasted until now.
	isInherited := e.Term < s.members.Term
	if !isInherited && l.At >= s.applyResumedAt+maxTakeoverTime && s.leaderShouldRemain(l.At) {
		s.lastStableEntrySeq = l.Seq
	}
}

func (s *stableLeaderChecker) checkElection(l history.Line, c history.Change) {
	if s.lastStableEntrySeq != 0 {
		s.reportViolation([]uint64{s.lastStableEntrySeq, l.Seq},
			"%s becomes leader in term %d, although %s and a majority have been healthy for more than %v",
			c.Name, c.Term, s.leader, postFaultElectionWindow)
	}
	if s.transferSeq != 0 && s.transferTarget != "" && s.transferTarget != c.Name {
		s.reportViolation([]uint64{s.transferSeq, l.Seq},
			"%s becomes leader, although %s was asked to transfer to %s", c.Name, s.leader, s.transferTarget)
	}
	s.leader = c.Name
	s.applyResumedAt, s.lastStableEntrySeq, s.transferSeq = 0, 0, 0
	s.stableSinceIndex = 0
	clear(s.knownFollowers)
}

func (s *stableLeaderChecker) checkTransfer(l history.Line, e history.LeaderTransfer) {
	if e.Ended {
		if s.transferSeq != 0 && e.OldLeader == s.leader && e.Error != "" {
			s.reportViolation([]uint64{s.transferSeq, l.Seq}, "in a healthy cluster, %v", e)
		}
		if e.OldLeader == s.leader && e.NewLeader != "" && e.Error != "" {
			// The target skips pre-vote, so it may have a higher term now. Earlier contact does not rule that out.
			s.knownFollowers[e.NewLeader], s.stableSinceIndex = false, 0
		}
		return
	}
	s.transferSeq = 0
	isHealthy := s.lastStableEntrySeq != 0 && s.healthySince(l.At-postFaultElectionWindow, s.memberNames()...) &&
		s.linksHealthySince(l.At-maxReconnectTime, s.memberNames()...)
	isEligible := func(voter string) bool { return voter != e.OldLeader && (e.NewLeader == "" || e.NewLeader == voter) }
	if isHealthy && l.At >= s.slowSnapshotUntil && e.OldLeader == s.leader && slices.ContainsFunc(s.members.Voters, isEligible) {
		s.countCheck()
		s.transferSeq, s.transferTarget = l.Seq, e.NewLeader
	}
}
