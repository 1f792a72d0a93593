package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Steady checks that a healthy majority keeps its leader. Unnecessary elections are safe, but they
// stall every client.
var Steady = Oracle{history.OracleStableLeader, "A healthy leader with a healthy majority steps down only on request. " +
	"Leadership transfers succeed in a healthy cluster.", checkSteady}

const (
	// aftermath is how long a healed impairment can still trigger an election.
	aftermath = 5 * time.Second
	// reconnecting is how long a connection can take to recover after its link heals: the maximum idle
	// timeout plus a redial.
	reconnecting = 15 * time.Second
	// takingOver is the time allowed for a new leader to start serving after it commits entries from
	// earlier terms.
	takingOver = time.Second
)

// checkSteady checks that every election has a cause and that leadership transfers succeed.
func checkSteady(log *history.Log) Assessment {
	s := steadiness{follows: map[string]bool{}}
	if log.Header().Target == history.TargetProcess {
		return s.Assessment // on a busy machine, real processes can stall without an injected fault
	}
	for _, l := range log.Lines {
		s.line(l)
	}
	return s.Assessment
}

type steadiness struct {
	Assessment
	health
	leader string
	// follows tracks members that have been in contact with this leader. Other members may still have a
	// higher term.
	follows map[string]bool
	// began is the index of the first entry since the last leader change, membership change or failed
	// transfer, or 0 if there has been none.
	began uint64
	// resumed is when entries started being applied again after the last event that could cause an election, or 0.
	resumed time.Duration
	// secure is the latest entry's event number if the leader is expected to remain stable, and otherwise 0.
	secure uint64
	// asked is the event number of a transfer that is expected to succeed, or 0. successor is its target.
	asked     uint64
	successor string
	// installingUntil is the time until which a slow snapshot can affect leadership transfers.
	installingUntil time.Duration
}

func (s *steadiness) line(l history.Line) {
	switch e := l.Event.(type) {
	case history.Entry:
		s.entry(l, e)
	case history.Impairment:
		if e.Type == history.SlowSnapshot { // a slow snapshot may make a transfer fail, but must not cause an election
			s.asked, s.installingUntil = 0, l.At+aftermath
			return
		}
	case history.Applied:
		s.follows[e.Node] = s.follows[e.Node] || s.began != 0 && e.Index >= s.began
	case history.LeaderTransfer:
		s.transfer(l, e)
	}
	before := s.members
	changed := s.health.line(l)
	reconfigured := !slices.Equal(before.Voters, s.members.Voters) || !slices.Equal(before.Nonvoters, s.members.Nonvoters)
	if !reconfigured && (changed == impairment{} || !changed.among(s.nodes())) {
		return
	}
	if changed.what != transferring {
		s.asked = 0
	}
	if reconfigured {
		clear(s.follows)
		s.began = 0
	}
	if !s.supported(l.At) {
		s.resumed, s.secure = 0, 0
	}
}

// supported reports whether the current leader is expected to remain leader.
func (s *steadiness) supported(now time.Duration) bool {
	votes, recentVotes := 0, 0
	for _, node := range s.nodes() {
		sound := s.sound(now-aftermath, s.leader, node)
		s.follows[node] = s.follows[node] || sound
		if !s.follows[node] && !s.down(node) {
			return false
		}
		switch {
		case !sound || !slices.Contains(s.members.Voters, node):
		case s.linked(now-reconnecting, s.leader, node):
			votes++
		default:
			recentVotes++
		}
	}
	// Links that healed recently may not have reconnected yet. But if all voters are healthy and the
	// leader has survived this long, it must be connected to a majority.
	return votes > len(s.members.Voters)/2 || votes > 0 && votes+recentVotes == len(s.members.Voters)
}

func (s *steadiness) entry(l history.Line, e history.Entry) {
	if s.secure != 0 {
		s.checked()
	}
	for _, c := range e.Changes {
		if c.Kind == history.ChangeLeadershipBegan {
			s.elected(l, c)
		}
	}
	s.began = cmp.Or(s.began, e.Index)
	// After a long election, the first entries applied may come from a deposed leader.
	s.resumed = cmp.Or(s.resumed, l.At)
	// An entry that commits after a later election does not show that its leader lasted until now.
	isInherited := e.Term < s.members.Term
	if !isInherited && l.At >= s.resumed+takingOver && s.supported(l.At) {
		s.secure = l.Seq
	}
}

func (s *steadiness) elected(l history.Line, c history.Change) {
	if s.secure != 0 {
		s.broke([]uint64{s.secure, l.Seq}, "%s becomes leader in term %d, although %s and a majority have been healthy for more than %v",
			c.Name, c.Term, s.leader, aftermath)
	}
	if s.asked != 0 && s.successor != "" && s.successor != c.Name {
		s.broke([]uint64{s.asked, l.Seq}, "%s becomes leader, although %s was asked to transfer to %s", c.Name, s.leader, s.successor)
	}
	s.leader = c.Name
	s.resumed, s.secure, s.asked = 0, 0, 0
	s.began = 0
	clear(s.follows)
}

func (s *steadiness) transfer(l history.Line, e history.LeaderTransfer) {
	if e.Ended {
		if s.asked != 0 && e.OldLeader == s.leader && e.Error != "" {
			s.broke([]uint64{s.asked, l.Seq}, "in a healthy cluster, %v", e)
		}
		if e.OldLeader == s.leader && e.NewLeader != "" && e.Error != "" {
			// The target skips pre-vote, so it may have a higher term now. Earlier contact does not rule that out.
			s.follows[e.NewLeader], s.began = false, 0
		}
		return
	}
	s.asked = 0
	healthy := s.secure != 0 && s.sound(l.At-aftermath, s.nodes()...) && s.linked(l.At-reconnecting, s.nodes()...)
	eligible := func(voter string) bool { return voter != e.OldLeader && (e.NewLeader == "" || e.NewLeader == voter) }
	if healthy && l.At >= s.installingUntil && e.OldLeader == s.leader && slices.ContainsFunc(s.members.Voters, eligible) {
		s.checked()
		s.asked, s.successor = l.Seq, e.NewLeader
	}
}
