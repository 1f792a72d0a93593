package serving

import (
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// A leader must apply its BecomeLeader entry before it timestamps entries or starts quorum checks.
var ruleLeaderWaitsForFirstCommit = newRule("LeaderWaitsForFirstCommit")

const (
	maxBootTime = bootTime(math.MaxInt64)
	// entryTrailerBytes is the length of the trailer that raftwire adds to a stored entry.
	entryTrailerBytes = 22
)

type leaderTerm struct {
	*nodeMonitor
	term uint64
	// isServing is set once the leader has applied BecomeLeader.
	isServing bool
	voterSets []voterSet
	// proposedAtByIndex records when the leader started writing each entry that it has not yet applied.
	proposedAtByIndex map[uint64]bootTime
	// lastCommitProposedAt is when the leader started writing the most recently applied entry.
	lastCommitProposedAt bootTime
	ackedSendTimeByPeer  map[string]bootTime
	// logClockStart is an upper bound on the monotonic time at which the log clock was 0. It is unset until
	// the first timestamp.
	logClockStart    time.Time
	sessionDeadlines map[uint64]*sessionDeadline
	// timeSinceUnresponsiveEntry holds the time spent committing entries since each session's
	// inactivity was last recorded.
	timeSinceUnresponsiveEntry map[uint64]time.Duration
}

// voterSet holds the voters of one configuration, and the last time a quorum check could have started
// with them.
type voterSet struct {
	voters       []string
	supersededAt bootTime
}

func newLeaderTerm(n *nodeMonitor, term uint64) *leaderTerm {
	return &leaderTerm{
		nodeMonitor: n, term: term, proposedAtByIndex: map[uint64]bootTime{}, ackedSendTimeByPeer: map[string]bootTime{},
		sessionDeadlines: map[uint64]*sessionDeadline{}, timeSinceUnresponsiveEntry: map[uint64]time.Duration{},
	}
}

func (l *leaderTerm) observeEntryWrite(e *raft.Log) {
	if e.Type == raft.LogConfiguration {
		next := voterSet{supersededAt: maxBootTime}
		for _, s := range raft.DecodeConfiguration(e.Data).Servers {
			if s.Suffrage == raft.Voter {
				next.voters = append(next.voters, string(s.ID))
			}
		}
		l.voterSets = append(l.voterSets, next)
	}
	_, isDuplicate := l.proposedAtByIndex[e.Index] // a later leader may replicate the same entry back to this node
	if e.Type != raft.LogCommand || isDuplicate || e.Index <= l.appliedIndex {
		return
	}
	l.proposedAtByIndex[e.Index] = l.now()
	entry, err := replica.DecodeEntry(e.Index, e.Term, e.Data[:len(e.Data)-entryTrailerBytes])
	if err != nil {
		return // the node halts when it applies the entry
	}
	if entry.Time != 0 {
		l.require(ruleLeaderWaitsForFirstCommit, l.isServing, "%s timestamped entry %d before applying an entry from term %d",
			l.name, e.Index, l.term)
		if origin := l.clocks.Mono.Now().Add(-time.Duration(entry.Time)); l.logClockStart.IsZero() || origin.Before(l.logClockStart) {
			l.logClockStart = origin
		}
	}
	for _, c := range entry.Commands {
		if r := engine.RequestOf(c); r != nil {
			l.resolveRequestAttempt(requestKey{uint64(r.Session), r.Sequence}, "proposes")
		}
	}
}

// supersedeOldVoterSets marks all but the latest configuration as superseded. It is called on each log
// write, by which time Raft has adopted any configuration written earlier.
func (l *leaderTerm) supersedeOldVoterSets() {
	for i := range len(l.voterSets) - 1 {
		if c := &l.voterSets[i]; c.supersededAt == maxBootTime {
			c.supersededAt = l.now()
		}
	}
}

func (l *leaderTerm) observeApplied(e *engine.Engine, a *replica.AppliedEntry, voters func() []string) {
	l.checkOverdueExpiries(e, l.proposedAtByIndex[a.Entry.Index]-l.lastCommitProposedAt)
	l.lastCommitProposedAt = l.proposedAtByIndex[a.Entry.Index]
	delete(l.proposedAtByIndex, a.Entry.Index)
	becameLeader := slices.ContainsFunc(a.Outcome.Events, func(ev engine.Event) bool { return ev.Kind == engine.EventLeadershipBegan })
	if becameLeader && !l.isServing {
		l.isServing = true
		l.voterSets = slices.Insert(l.voterSets, 0, voterSet{voters(), maxBootTime})
		l.initSessionDeadlines(e)
	}
	l.checkExpiryCommands(a)
}

// hasQuorumAckSince reports whether a majority acknowledged a quorum check or entry that started at
// or after since.
func (l *leaderTerm) hasQuorumAckSince(since bootTime) bool {
	return l.lastCommitProposedAt >= since || slices.ContainsFunc(l.voterSets, func(c voterSet) bool {
		acks := 0
		for _, voter := range c.voters {
			if voter == l.name || l.ackedSendTimeByPeer[voter] >= since {
				acks++
			}
		}
		return c.supersededAt >= since && 2*acks > len(c.voters)
	})
}

func (n *nodeMonitor) isLeaderConfirmedSince(since bootTime) bool {
	return slices.ContainsFunc(n.leaderTerms, func(l *leaderTerm) bool { return l.hasQuorumAckSince(since) })
}
