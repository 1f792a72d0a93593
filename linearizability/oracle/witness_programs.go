package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/redismodel"
)

var (
	// inDoubt matches Redis errors that leave the outcome unknown.
	inDoubt = regexp.MustCompile(`may have taken effect|^ERR the keys were changed`)
	// circumstantial matches errors caused by leader changes, permissions, limits or revocations rather
	// than by key state.
	circumstantial = regexp.MustCompile(
		`^(LOADING|TRYAGAIN|NOPERM|NOAUTH|NOSCRIPT|ERR the (quota|limit|grant is being revoked|key has expired|key cannot be overwritten))`)
)

// program tracks a sequence of Redis commands sent by one history.OpProgram call.
type program struct {
	*operation
	statements []history.Statement
	paths      []string
	// began and term are the log time and term at the start of the call.
	began time.Duration
	term  uint64
	// moments lists the key states and commits during the operation, in log order.
	moments []*moment
}

type moment struct {
	redismodel.Moment
	// commit is the program's command that modified these states, or nil.
	commit  *execution
	changes []history.KeyChange
}

// programWitness tracks Redis programs.
type programWitness struct {
	// all indexes programs by operation number. open indexes the pending ones by worker.
	all  map[uint64]*program
	open map[string]*program
}

func (w *witness) programCalled(op *operation) {
	p := &program{operation: op, statements: op.call.Program.Items(), began: w.model.Now(), term: w.term()}
	p.paths = redismodel.Paths(op.call.Path, p.statements)
	w.programs.all[op.call.Op], w.programs.open[op.call.Worker] = p, p
	w.recordMoments()
}

// term returns the term of the last entry.
func (w *witness) term() uint64 {
	if len(w.entries) == 0 {
		return 0
	}
	return w.entries[len(w.entries)-1].line.Event.(history.Entry).Term
}

func (p *program) newMoment() *moment {
	return &moment{Moment: redismodel.Moment{States: map[string]history.KeyState{}, Earliest: p.began, Latest: math.MaxInt64}}
}

// recordMoments records the current key states for each pending program.
func (w *witness) recordMoments() {
	for _, p := range w.programs.open {
		m := p.newMoment()
		for _, path := range p.paths {
			m.States[path] = w.model.Key(path)
		}
		if n := len(p.moments); n == 0 || !p.moments[n-1].covers(m) {
			p.moments = append(p.moments, m)
		}
	}
}

// covers reports whether any read that is valid at next is also valid at m. A moment that was recorded for a
// log command ends at that command's time, so it does not cover later reads of a TTL.
func (m *moment) covers(next *moment) bool {
	return m.commit == nil && m.Latest >= next.Latest && maps.Equal(m.States, next.States)
}

// programExecuted records a log command that the gateway issued for a Redis program. Only the keys in the
// command's preconditions are recorded, so a reply that depends on other keys cannot be matched to it.
func (w *witness) programExecuted(p *program, x *execution) {
	retry := slices.ContainsFunc(p.moments, func(m *moment) bool {
		return m.commit != nil && m.commit.command.SecretHash == x.command.SecretHash
	})
	if retry || !x.result.Changed && p.ended != 0 {
		return
	}
	m, changes := p.newMoment(), x.command.Keys.Items()
	m.Tokens = map[string]uint64{}
	for i, state := range x.result.Keys.Items() {
		k := changes[i]
		m.States[k.Path], m.Tokens[k.Path] = state, state.Token
		if x.result.Changed {
			m.commit, m.changes = x, changes
			m.States[k.Path] = history.KeyState{
				Token: k.ExpectedToken, ExpiresAt: k.ExpectedExpiry, Blocked: k.ExpectedBlocked, Data: w.keys.values[k.ExpectedToken],
			}
		}
	}
	if w.term() == p.term { // the clock of an earlier leader may have been ahead
		m.Latest = x.result.Time
	}
	if x.command.Principal != cmp.Or(w.aclHistory.principals[p.call.Client], x.command.Principal) {
		w.broke([]uint64{p.seq, x.seq}, "%s, and entry %d executes it for %s", p.call, x.index, x.command.Principal)
	}
	p.moments = append(p.moments, m)
}

// programsAreSerial checks that each program's commands took effect atomically, in order and at most once.
func (w *witness) programsAreSerial() {
	if w.diverged {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(w.programs.all)) {
		p := w.programs.all[number]
		s := placement{program: p, replies: p.result.Replies.Items(), tried: map[string]bool{}}
		if i := slices.IndexFunc(s.replies, func(r history.Reply) bool { return inDoubt.MatchString(r.Failure()) }); i >= 0 {
			s.replies = s.replies[:i] // later commands may have overtaken this one
		}
		w.responses += len(s.replies)
		w.checked()
		if s.place(0, 0, redismodel.Conn{DB: p.call.Path}) {
			continue
		}
		seqs := []uint64{p.seq, cmp.Or(p.ended, p.seq)}
		var commits []history.List[history.KeyChange]
		for _, m := range p.moments {
			if m.commit != nil {
				seqs, commits = append(seqs, m.commit.seq), append(commits, m.commit.command.Keys)
			}
		}
		slices.Sort(seqs)
		w.broke(slices.Compact(seqs), "the log does not explain the program of %s beyond %d commands: %s has the replies %s and the commits %v",
			p.call.Worker, s.furthest, p.call.Program, p.result.Replies, commits)
	}
}

// placement searches for a linearization point for each command in a program.
type placement struct {
	*program
	// replies contains the replies to the first commands. The remaining commands have unknown outcomes.
	replies  []history.Reply
	tried    map[string]bool
	furthest int
}

// place reports whether each of statements[next:] can be given a linearization point in moments[at:]
// such that every commit corresponds to a command.
func (s *placement) place(next, at int, c redismodel.Conn) bool {
	state := fmt.Sprint(next, at, c)
	if s.tried[state] {
		return false
	}
	s.tried[state] = true
	s.furthest = max(s.furthest, next)
	switch {
	case next < len(s.statements) && s.placeWithoutChange(next, at, c):
		return true
	case at == len(s.moments):
		return next == len(s.statements)
	case s.moments[at].commit == nil, next > len(s.replies) && s.takesBack(at):
		if s.place(next, at+1, c) {
			return true
		}
	}
	return s.placeCommit(next, at, c)
}

func (s *placement) placeWithoutChange(next, at int, c redismodel.Conn) bool {
	switch {
	case next >= len(s.replies):
		c.Skip(s.statements[next])
	case circumstantial.MatchString(s.replies[next].Failure()):
		c.Reject(s.statements[next])
	case at == len(s.moments) || s.moments[at].commit != nil:
		return false
	default:
		keys := redismodel.At(&s.moments[at].Moment)
		if !c.Execute(keys, s.statements[next]).Allows(s.replies[next]) || !keys.Amount(nil) {
			return false
		}
	}
	return s.place(next+1, at, c)
}

// placeCommit matches a commit to one or more commands. Pipelined commands can share a commit.
func (s *placement) placeCommit(next, at int, c redismodel.Conn) bool {
	m := s.moments[at]
	keys := redismodel.At(&m.Moment)
	for i := next; i < len(s.statements) && m.commit != nil; i++ {
		reply := c.Execute(keys, s.statements[i])
		if i < len(s.replies) && (!reply.Allows(s.replies[i]) || m.commit.seq > s.ended) {
			return false
		}
		if keys.Amount(m.changes) && s.place(i+1, at+1, c) {
			return true
		}
	}
	return false
}

// takesBack reports whether a commit undoes an earlier one, which happens when a polling client disconnects.
func (s *placement) takesBack(at int) bool {
	return slices.ContainsFunc(s.moments[:at], func(m *moment) bool {
		return m.commit != nil && m.commit.undoneBy(&s.moments[at].commit.command)
	})
}
