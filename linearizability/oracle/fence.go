package oracle

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// Fence checks fencing tokens. Tokens must increase with every grant, and a grant's floor must be at least the
// token of every earlier conflicting grant. A resource must reject tokens at or below the highest floor it has
// seen. Together, these rules prevent a stale holder from writing after its successor has.
//
// If the history has no log entries, Fence checks the grants returned to callers.
var Fence = Oracle{history.OracleFencing, "Tokens increase with every grant and are never reused. " +
	"Floors cover all earlier conflicting grants, and fenced resources reject stale tokens.", checkFence}

// checkFence checks the tokens in log entries, call results and resource writes.
func checkFence(log *history.Log) Assessment {
	f := fences{
		last: map[string]map[history.Mode]grantRecord{}, floors: map[string]seenFloor{},
		writes: map[string]map[history.Mode]write{}, calls: map[uint64]history.Line{}, hierarchy: newHierarchy(),
	}
	f.logged, f.keys = hasLog(log), keysOf(log)
	counters := map[string]*counter{}
	for _, l := range log.Lines {
		if counters[l.Cluster] == nil {
			counters[l.Cluster] = &counter{granted: map[uint64]grantRecord{}, firsts: map[uint64]uint64{}}
		}
		f.counter = counters[l.Cluster]
		switch e := l.Event.(type) {
		case history.Entry:
			f.hierarchy.entry(l.Seq, e)
			at := atOnce(e)
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
					f.grant(l.Seq, c, at[c.Token])
				}
			}
		case history.Epoch:
			f.epoch(l.Seq, e)
		case history.Call:
			f.called(l, e)
		case history.Return:
			f.returned(l, e)
		case history.ResourceWrite:
			f.act(l.Seq, e)
		}
	}
	return f.Assessment
}

type fences struct {
	Assessment
	hierarchy *hierarchy
	keys      keyLeases
	// logged means that the history contains the log, so that every grant is known.
	logged bool
	// counter tracks tokens for the current event's cluster.
	*counter
	// latest contains the grants from the most recent request. If the request had several locks, first
	// is the token of its first grant.
	latest []grantRecord
	first  uint64
	// last holds the last grant of each mode on each path.
	last   map[string]map[history.Mode]grantRecord
	floors map[string]seenFloor
	// writes contains the accepted write with the highest token for each path and mode.
	writes map[string]map[history.Mode]write
	calls  map[uint64]history.Line
	// told records each increase in the highest token returned to any caller.
	told []seenFloor
}

// counter tracks the tokens issued by one cluster.
type counter struct {
	highest grantRecord
	granted map[uint64]grantRecord
	// firsts maps each token to the first token granted to the same request.
	firsts map[uint64]uint64
	// earlier is the highest token that an earlier epoch may have issued.
	earlier seenFloor
}

type grantRecord struct {
	seq    uint64
	change history.Change
}

type seenFloor struct{ seq, floor uint64 }

// write holds the sequence number and fencing token of a write that a resource accepted.
type write struct{ seq, token uint64 }

// atOnce maps each token in an entry to the first token granted to the same request. Grants are
// grouped by response or by waiter ID.
func atOnce(e history.Entry) map[uint64]uint64 {
	first, ofWaiter := map[uint64]uint64{}, map[uint64]uint64{}
	for _, r := range e.Results {
		if (r.Kind == history.ResultGranted || hasGrants(r)) && r.AdditionalGrants != "" {
			for _, g := range r.Grants() {
				first[g.Token] = r.Grant.Token
			}
		}
	}
	for _, c := range e.Changes {
		if c.Kind == history.ChangeGranted && c.Waiter != 0 {
			if ofWaiter[c.Waiter] == 0 {
				ofWaiter[c.Waiter] = c.Token
			}
			first[c.Token] = ofWaiter[c.Waiter]
		}
	}
	return first
}

// grant checks that tokens strictly increase and that the floor is below the new token. first is the
// first token granted to the same request, or 0 for a single-lock request.
func (f *fences) grant(seq uint64, c history.Change, first uint64) {
	f.checked()
	if c.Token <= f.highest.change.Token {
		f.broke([]uint64{f.highest.seq, seq}, "%s is granted with token %d after %s was granted with token %d",
			c.Path, c.Token, f.highest.change.Path, f.highest.change.Token)
	} else {
		f.highest = grantRecord{seq, c}
	}
	if c.Floor >= c.Token {
		f.broke([]uint64{seq}, "%s is granted with token %d, which is not above its floor %d", c.Path, c.Token, c.Floor)
	}
	if c.Floor < f.earlier.floor {
		f.broke([]uint64{f.earlier.seq, seq},
			"%s is granted with floor %d, which does not exclude the tokens of earlier epochs up to %d", c.Path, c.Floor, f.earlier.floor)
	}
	f.granted[c.Token] = grantRecord{seq, c}
	if first == 0 || first != f.first {
		f.past()
	}
	f.floorIsAbovePast(seq, c)
	f.firsts[c.Token] = cmp.Or(first, c.Token)
	f.latest, f.first = append(f.latest, grantRecord{seq, c}), first
}

// epoch checks that a new epoch's first token exceeds all earlier tokens.
func (f *fences) epoch(seq uint64, e history.Epoch) {
	f.checked()
	if last := f.highest; e.FirstToken <= last.change.Token {
		f.broke([]uint64{last.seq, seq}, "epoch %d begins with token %d after %s had been granted with token %d",
			e.Number, e.FirstToken, last.change.Path, last.change.Token)
	}
	f.earlier = seenFloor{seq, e.FirstToken - 1}
}

// past moves the previous request's grants from f.latest to f.last. This happens only when the next
// request is granted, because grants from the same request do not conflict with each other.
func (f *fences) past() {
	for _, g := range f.latest {
		if f.last[g.change.Path] == nil {
			f.last[g.change.Path] = map[history.Mode]grantRecord{}
		}
		f.last[g.change.Path][g.change.Mode] = g
	}
	f.latest = f.latest[:0]
}

// floorIsAbovePast checks that a grant's floor is at least the token of every earlier conflicting
// grant. With hierarchical locking, this includes grants on ancestors and descendants.
func (f *fences) floorIsAbovePast(seq uint64, c history.Change) {
	paths := []string{c.Path}
	if f.hierarchy.covers(c.Path, seq-1) && f.hierarchy.covers(c.Path, seq) { // hierarchical locking was on before and after the entry
		paths = slices.Sorted(maps.Keys(f.last))
	}
	granted := pathMode{c.Path, c.Mode}
	for _, path := range paths {
		for mode := history.IntentShared; mode <= history.Permit; mode++ {
			before, is := f.last[path][mode]
			if is && path == c.Path && before.change.Token >= c.Token && f.highest.change == c { // another cluster has granted it
				f.broke([]uint64{before.seq, seq}, "%s is granted with token %d after token %d", path, c.Token, before.change.Token)
			}
			if !is || !granted.excludes(pathMode{path, mode}) {
				continue
			}
			f.checked()
			if before.change.Token > c.Floor {
				f.broke([]uint64{before.seq, seq}, "%s is granted %v with floor %d, below token %d of an earlier conflicting grant on %s",
					c.Path, c.Mode, c.Floor, before.change.Token, path)
			}
		}
	}
}

// called saves an acquire or convert call until it returns.
func (f *fences) called(l history.Line, c history.Call) {
	if c.Operation == history.OpAcquire || c.Operation == history.OpTry || c.Operation == history.OpConvert {
		f.calls[c.Op] = l
	}
}

// returned checks that a new token exceeds every token returned before the call started.
func (f *fences) returned(l history.Line, r history.Return) {
	call, is := f.calls[r.Op]
	if !is || r.Outcome != history.OutcomeOK {
		return
	}
	for i, c := range call.Event.(history.Call).Parts() {
		told := r.Part(i)
		f.checkLockResult(l.Seq, call.Seq, c, told)
		if !f.logged {
			f.firsts[told.Token] = r.Token
		}
	}
}

// checkLockResult checks the result for a single lock.
func (f *fences) checkLockResult(seq, called uint64, c history.Call, r history.Return) {
	change := history.Change{
		Path: c.Path, Session: c.Session, Owner: c.Owner, Mode: c.Mode, Token: r.Token, Floor: r.Floor,
	}
	g, known := f.granted[r.Token]
	f.checked()
	switch {
	case r.Floor >= r.Token:
		f.broke([]uint64{seq}, "%s acquired %s with token %d, which is not above its floor %d", c.Worker, c.Path, r.Token, r.Floor)
	case known && (g.change.Path != c.Path || g.change.Session != cmp.Or(c.Session, r.Session)):
		f.broke([]uint64{g.seq, seq}, "%s acquired %s with token %d, which session %d was granted on %s",
			c.Worker, c.Path, r.Token, g.change.Session, g.change.Path)
	case !known && !f.logged:
		if before := f.maxTokenBefore(called); before.floor >= r.Token {
			f.broke([]uint64{before.seq, called, seq}, "%s acquired %s with token %d, after token %d had been reported",
				c.Worker, c.Path, r.Token, before.floor)
		}
		f.granted[r.Token] = grantRecord{seq, change}
	}
	if n := len(f.told); n == 0 || f.told[n-1].floor < r.Token {
		f.told = append(f.told, seenFloor{seq, r.Token})
	}
}

// maxTokenBefore returns the highest token returned to any caller before event seq.
func (f *fences) maxTokenBefore(seq uint64) seenFloor {
	for i := len(f.told) - 1; i >= 0; i-- {
		if f.told[i].seq < seq {
			return f.told[i]
		}
	}
	return seenFloor{}
}

// act checks that resources reject stale writes and that holders use the tokens they were granted.
func (f *fences) act(seq uint64, a history.ResourceWrite) {
	to := a.ResourcePath()
	seen := f.floors[to]
	f.checked()
	switch {
	case a.Accepted && a.Token <= seen.floor:
		f.broke([]uint64{seen.seq, seq}, "resource %s accepts token %d from %s, having seen floor %d",
			to, a.Token, a.Client, seen.floor)
	case !a.Accepted && a.Token > seen.floor && a.Token > a.Floor:
		f.broke([]uint64{seq}, "resource %s rejects token %d from %s, having seen no floor above %d",
			to, a.Token, a.Client, seen.floor)
	case a.Accepted:
		f.pastIsShutOut(seq, a)
	}
	if a.Floor > seen.floor {
		f.floors[to] = seenFloor{seq, a.Floor}
	}
	g, known := f.granted[a.Token]
	switch {
	case !known && f.logged:
		f.broke([]uint64{seq}, "%s acts on %s with token %d, which the log has not granted", a.Client, a.Path, a.Token)
	case known && (g.change.Path != a.Path || f.keys.floorOf(g.change) != a.Floor):
		f.broke([]uint64{g.seq, seq}, "%s acts on %s with token %d and floor %d, which was granted on %s with floor %d",
			a.Client, a.Path, a.Token, a.Floor, g.change.Path, g.change.Floor)
	}
}

// pastIsShutOut checks that a stale holder cannot write after a later conflicting holder has. It compares tokens
// and ignores floors. Grants from the same request are exempt because they share an owner.
func (f *fences) pastIsShutOut(seq uint64, a history.ResourceWrite) {
	to := a.ResourcePath()
	if f.writes[to] == nil {
		f.writes[to] = map[history.Mode]write{}
	}
	for mode := history.IntentShared; mode <= history.Permit; mode++ {
		later, is := f.writes[to][mode]
		if !is || history.Compatible(mode, a.Mode) {
			continue
		}
		f.checked()
		if later.token > a.Token && (f.firsts[a.Token] == 0 || f.firsts[later.token] != f.firsts[a.Token]) {
			f.broke([]uint64{later.seq, seq}, "resource %s accepts token %d from %s, after a later holder, %v with token %d, had written",
				to, a.Token, a.Client, mode, later.token)
		}
	}
	if before, is := f.writes[to][a.Mode]; !is || before.token < a.Token {
		f.writes[to][a.Mode] = write{seq, a.Token}
	}
}
