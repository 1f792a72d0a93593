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
var leadsAfterItsFirstCommit = newRule("LeadsAfterItsFirstCommit")

const (
	never = instant(math.MaxInt64)
	// trailerBytes is the length of the trailer that raftwire adds to a stored entry.
	trailerBytes = 22
)

// leadership tracks one term in which a process was the leader.
type leadership struct {
	*node
	term uint64
	// serves is set once the leader has applied BecomeLeader.
	serves         bool
	configurations []configuration
	// proposed records when the leader started writing each entry that it has not yet applied.
	proposed map[uint64]instant
	// committed is when the leader started writing the most recently applied entry.
	committed instant
	// confirmed holds the send time of the last request that each peer acknowledged in this term.
	confirmed map[string]instant
	// logOrigin is an upper bound on the monotonic time at which the log clock was 0. It is unset until
	// the first timestamp.
	logOrigin time.Time
	promises  map[uint64]*promise
	// undecided holds the time spent committing entries since each session's inactivity was last recorded.
	undecided map[uint64]time.Duration
}

// configuration is a voter set and the last time a quorum check could have started with it.
type configuration struct {
	voters []string
	until  instant
}

func newLeadership(n *node, term uint64) *leadership {
	return &leadership{
		node: n, term: term, proposed: map[uint64]instant{}, confirmed: map[string]instant{},
		promises: map[uint64]*promise{}, undecided: map[uint64]time.Duration{},
	}
}

func (l *leadership) storing(e *raft.Log) {
	if e.Type == raft.LogConfiguration {
		next := configuration{until: never}
		for _, s := range raft.DecodeConfiguration(e.Data).Servers {
			if s.Suffrage == raft.Voter {
				next.voters = append(next.voters, string(s.ID))
			}
		}
		l.configurations = append(l.configurations, next)
	}
	_, again := l.proposed[e.Index] // a later leader may replicate the same entry back to this node
	if e.Type != raft.LogCommand || again || e.Index <= l.applied {
		return
	}
	l.proposed[e.Index] = l.now()
	entry, err := replica.DecodeEntry(e.Index, e.Term, e.Data[:len(e.Data)-trailerBytes])
	if err != nil {
		return // the node halts when it applies the entry
	}
	if entry.Time != 0 {
		l.require(leadsAfterItsFirstCommit, l.serves, "%s timestamped entry %d before applying an entry from term %d", l.name, e.Index, l.term)
		if origin := l.clocks.Mono.Now().Add(-time.Duration(entry.Time)); l.logOrigin.IsZero() || origin.Before(l.logOrigin) {
			l.logOrigin = origin
		}
	}
	for _, c := range entry.Commands {
		if r := engine.RequestOf(c); r != nil {
			l.spend(requestKey{uint64(r.Session), r.Sequence}, "proposes")
		}
	}
}

// adoptConfiguration marks all but the latest configuration as superseded. It is called on each log
// write, by which time Raft has adopted any configuration written earlier.
func (l *leadership) adoptConfiguration() {
	for i := range len(l.configurations) - 1 {
		if c := &l.configurations[i]; c.until == never {
			c.until = l.now()
		}
	}
}

func (l *leadership) apply(e *engine.Engine, a *replica.AppliedEntry, voters func() []string) {
	l.checkUndecided(e, l.proposed[a.Entry.Index]-l.committed)
	l.committed = l.proposed[a.Entry.Index]
	delete(l.proposed, a.Entry.Index)
	began := slices.ContainsFunc(a.Outcome.Events, func(ev engine.Event) bool { return ev.Kind == engine.EventLeadershipBegan })
	if began && !l.serves {
		l.serves = true
		l.configurations = slices.Insert(l.configurations, 0, configuration{voters(), never})
		l.inheritSessions(e)
	}
	l.checkDecisions(a)
}

// provedSince reports whether a majority acknowledged a quorum check or entry that started at or after since.
func (l *leadership) provedSince(since instant) bool {
	return l.committed >= since || slices.ContainsFunc(l.configurations, func(c configuration) bool {
		yes := 0
		for _, voter := range c.voters {
			if voter == l.name || l.confirmed[voter] >= since {
				yes++
			}
		}
		return c.until >= since && 2*yes > len(c.voters)
	})
}

// ledSince reports whether a majority has confirmed the node's leadership at or after the given time.
func (n *node) ledSince(since instant) bool {
	return slices.ContainsFunc(n.leaderships, func(l *leadership) bool { return l.provedSince(since) })
}
