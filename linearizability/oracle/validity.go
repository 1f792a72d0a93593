package oracle

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// Validity checks exclusion by validity. At no instant of true time may two clients consider
// incompatible grants valid. No client may consider a grant valid that the log has ended, except
// after an operator broke it without asking the holder. If a run's clocks are worse than the bound,
// overlaps are counted but are not violations.
var Validity = Oracle{"VALIDITY", "No two clients consider incompatible valid grants at one instant, " +
	"and nobody considers a grant valid that is over.", checkValidity}

// checkValidity looks for overlaps.
func checkValidity(log *history.Log) Judgement {
	var v Judgement
	bound := log.Header().DriftPercent <= log.Header().RatePercent
	for _, o := range overlaps(log, &v) {
		if bound {
			v.broke(o.seqs(), "%s between events %d and %d", o, o.from, o.to)
		}
	}
	if bound {
		afterTheEnd(log, &v)
	}
	return v
}

// Overlaps counts the pairs of incompatible grants whose validity overlaps, whether or not clock
// rates were within the bound.
func Overlaps(log *history.Log) int { return len(overlaps(log, new(Judgement))) }

// Valid is a period in which a client certainly considered a grant valid: from event First to event
// Last, both of which say so.
type Valid struct {
	Client                string
	Path                  string
	Session, Owner, Token uint64
	Mode                  history.Mode
	First, Last           uint64
}

// Validities returns the periods of validity in a history, ordered by path and beginning.
func Validities(log *history.Log) []Valid {
	var all []Valid
	for _, b := range validities(log) {
		all = append(all, Valid{b.client, b.path, b.session, b.owner, b.token, b.mode, b.first, b.last})
	}
	return all
}

// grantID identifies a grant by its owner and token.
type grantID struct {
	session, owner, token uint64
	path                  string
}

// interval is a period in which a client certainly considered a grant valid in one mode, from the
// first to the last event that says so. A token names one grant, so a client that considers it
// valid at both events has committed itself for the whole time between. This also holds if the mode
// was weaker in between, because of a conversion that had no effect.
type interval struct {
	grantID
	// origin is the grant's first token, before any conversion.
	origin      uint64
	client      string
	mode        history.Mode
	first, last uint64
}

func (b *interval) String() string {
	return b.client + " (" + b.mode.String() + ", token " + number(b.token) + ")"
}

func (b *interval) holding() holding { return holding{b.path, b.mode} }

type overlap struct {
	a, b     *interval
	from, to uint64
}

// String names the two clients and their grants.
func (o overlap) String() string {
	if o.a.path == o.b.path {
		return fmt.Sprintf("%s: %s and %s both consider it valid", o.a.path, o.a, o.b)
	}
	return fmt.Sprintf("%s considers valid in %s and %s in %s, one of which covers the other", o.a, o.a.path, o.b, o.b.path)
}

func (o overlap) seqs() []uint64 {
	seqs := []uint64{o.a.first, o.a.last, o.b.first, o.b.last}
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

// validities returns the intervals of a history, ordered by path and beginning.
func validities(log *history.Log) []*interval {
	type key struct {
		grantID
		client string
		mode   history.Mode
	}
	known := map[key]*interval{}
	origins := map[uint64]uint64{}
	var all []*interval
	broken := map[grantID]bool{}
	note := func(seq uint64, client string, p grantID, mode history.Mode) {
		if broken[p] {
			return // the operator accepted that only fencing protects the resource
		}
		k := key{p, client, mode}
		b := known[k]
		if b == nil {
			b = &interval{grantID: p, client: client, mode: mode, first: seq}
			known[k] = b
			all = append(all, b)
		}
		b.last = seq
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				switch {
				case c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken:
					broken[grantID{c.Session, c.Owner, c.Token, c.Path}] = true
				case c.Kind == history.ChangeConverted:
					origins[c.Token] = cmp.Or(origins[c.Previous], c.Previous)
				}
			}
		case history.Valid:
			if e.Held {
				note(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		case history.Act:
			if e.Valid {
				note(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		}
	}
	for _, b := range all {
		b.origin = cmp.Or(origins[b.token], b.token)
	}
	slices.SortStableFunc(all, func(a, b *interval) int {
		return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(a.first, b.first))
	})
	return all
}

// overlaps finds overlapping intervals on locks that can conflict.
func overlaps(log *history.Log, v *Judgement) []overlap {
	type member struct {
		*interval
		part string
	}
	hierarchy := hierarchyOf(log)
	var all []member
	for _, b := range validities(log) {
		// Hierarchy changes only while nothing is held, so it is constant during an interval.
		all = append(all, member{b, hierarchy.partOf(b.path, b.first)})
	}
	slices.SortStableFunc(all, func(a, b member) int {
		return cmp.Or(cmp.Compare(a.part, b.part), cmp.Compare(a.first, b.first))
	})
	var found []overlap
	var open []member
	for _, b := range all {
		open = slices.DeleteFunc(open, func(o member) bool { return o.part != b.part || o.last < b.first })
		v.checked()
		for _, o := range open {
			// An owner's grants do not conflict with each other, nor with those of a process that
			// has taken over its session.
			one := o.session == b.session && o.owner == b.owner && (o.origin == b.origin || o.client == b.client || o.path != b.path)
			if !one && o.holding().excludes(b.holding()) {
				found = append(found, overlap{o.interval, b.interval, b.first, min(o.last, b.last)})
			}
		}
		open = append(open, b)
	}
	return found
}

// afterTheEnd finds grants that a client considered valid after the log had ended them.
func afterTheEnd(log *history.Log, v *Judgement) {
	type end struct {
		seq    uint64
		reason history.EndReason
	}
	ends := map[grantID]end{}
	told := map[grantID]bool{}
	look := func(seq uint64, client string, p grantID) {
		v.checked()
		if e, over := ends[p]; over && !told[p] {
			told[p] = true
			v.broke([]uint64{e.seq, seq}, "%s: %s considers token valid %d although the grant has ended: %v", p.path, client, p.token, e.reason)
		}
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				// The holder of a broken grant learns of it later. A grant that outlives its
				// session has no owner.
				if c.Kind == history.ChangeGrantEnded && c.Reason != history.EndBroken || c.Kind == history.ChangeLeftBehind {
					ends[grantID{c.Session, c.Owner, c.Token, c.Path}] = end{l.Seq, c.Reason}
				}
			}
		case history.Valid:
			if e.Held {
				look(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		case history.Act:
			if e.Valid {
				look(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		}
	}
}
