package oracle

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// Validity checks mutual exclusion as seen by clients. Two clients must never consider conflicting grants valid
// at the same time. A client also must not consider a grant valid after it has ended, unless it was
// force-released. If clock drift exceeds the allowed bound, overlaps are counted but not reported as violations.
var Validity = Oracle{history.OracleExclusion, "No two clients consider incompatible grants valid at the same instant, " +
	"and no client considers a grant valid after it has ended.", checkValidity}

func checkValidity(log *history.Log) Assessment {
	var v Assessment
	bound := log.Header().DriftPercent <= log.Header().MaxDriftPercent
	for _, o := range overlaps(log, &v) {
		if bound {
			v.broke(o.seqs(), "%s between events %d and %d", o, o.from, o.to)
		}
	}
	checkUseAfterEnd(log, &v, bound)
	checkUseAfterForceRelease(log, &v)
	if bound {
		checkLeaseValidity(log, &v)
	}
	return v
}

// checkValidityAcross checks mutual exclusion within each cluster of a federation, and then across clusters.
func checkValidityAcross(log *history.Log) Assessment {
	v := forEachLog(Validity).Check(log)
	if v.Broken == 0 && log.Header().DriftPercent <= log.Header().MaxDriftPercent {
		for _, o := range overlaps(log, &v) {
			v.broke(o.seqs(), "%s between events %d and %d", o, o.from, o.to)
		}
	}
	return v
}

// Overlaps counts the pairs of incompatible grants whose validity overlaps, whether or not clock
// rates were within the bound.
func Overlaps(log *history.Log) int { return len(overlaps(log, new(Assessment))) }

// grantID identifies a grant by its owner and token.
type grantID struct {
	Session, Owner, Token uint64
	Path                  string
}

// Valid is the interval between the first and last events at which a client reported a grant as valid
// in a given mode. Tokens are unique, so the grant must have been held throughout, even if a failed
// conversion temporarily weakened the reported mode.
type Valid struct {
	grantID
	cluster     string
	Client      string
	Mode        history.Mode
	First, Last uint64
}

// String describes the client and its grant.
func (b *Valid) String() string {
	return fmt.Sprintf("%s (%v, token %d)", b.Client, b.Mode, b.Token)
}

func (b *Valid) holding() pathMode { return pathMode{b.Path, b.Mode} }

type overlap struct {
	a, b     *Valid
	from, to uint64
}

// String describes the two clients and their grants.
func (o overlap) String() string {
	if o.a.Path == o.b.Path {
		return fmt.Sprintf("%s: %s and %s both consider it valid", o.a.Path, o.a, o.b)
	}
	return fmt.Sprintf("%s on %s and %s on %s both consider their conflicting grants valid", o.a, o.a.Path, o.b, o.b.Path)
}

func (o overlap) seqs() []uint64 {
	seqs := []uint64{o.a.First, o.a.Last, o.b.First, o.b.Last}
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

// Validities returns a history's validity intervals, sorted by path and start time.
func Validities(log *history.Log) []*Valid {
	type key struct {
		grantID
		client string
		mode   history.Mode
	}
	known := map[key]*Valid{}
	lost := lostGrantsOf(log)
	var all []*Valid
	broken, keys := map[grantID]bool{}, keysOf(log)
	note := func(seq uint64, cluster, client string, p grantID, mode history.Mode) {
		p = keys.complete(p)
		if broken[p] || lost.before(seq, p.Path, p.Token) {
			return // the operator accepted that only fencing protects the resource
		}
		k := key{p, client, mode}
		b := known[k]
		if b == nil {
			b = &Valid{grantID: p, Client: client, Mode: mode, First: seq, cluster: cluster}
			known[k] = b
			all = append(all, b)
		}
		b.Last = seq
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken {
					broken[grantID{c.Session, c.Owner, c.Token, c.Path}] = true
				}
			}
		case history.ValidityCheck:
			if e.Held {
				note(l.Seq, l.Cluster, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		case history.ResourceWrite:
			if e.GrantValid {
				note(l.Seq, l.Cluster, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *Valid) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.First, b.First))
	})
	return all
}

// overlaps returns the pairs of conflicting grants that clients considered valid at the same time.
func overlaps(log *history.Log, v *Assessment) []overlap {
	type member struct {
		*Valid
		part string
	}
	hierarchy := hierarchyOf(log)
	var all []member
	for _, b := range Validities(log) {
		// The hierarchy setting can only change while no locks are held, so it is constant while a grant is valid.
		all = append(all, member{b, hierarchy.partOf(b.Path, b.First)})
	}
	slices.SortStableFunc(all, func(a, b member) int {
		return cmp.Or(cmp.Compare(a.part, b.part), cmp.Compare(a.First, b.First))
	})
	var found []overlap
	var open []member
	for _, b := range all {
		open = slices.DeleteFunc(open, func(o member) bool { return o.part != b.part || o.Last < b.First })
		v.checked()
		for _, o := range open {
			// An owner's grants do not conflict with each other, even if several processes share a lease.
			one := o.Session == b.Session && o.Owner == b.Owner && (o.Token == b.Token || o.Client == b.Client || o.Path != b.Path)
			if (!one || o.cluster != b.cluster) && o.holding().excludes(b.holding()) {
				found = append(found, overlap{o.Valid, b.Valid, b.First, min(o.Last, b.Last)})
			}
		}
		open = append(open, b)
	}
	return found
}

// checkUseAfterEnd finds grants that a client considered valid after they ended. If clock drift exceeds the
// bound, it checks only releases, which do not depend on clocks.
func checkUseAfterEnd(log *history.Log, v *Assessment, bound bool) {
	type end struct {
		seq    uint64
		reason history.EndReason
	}
	ends := map[grantID]end{}
	told, keys := map[grantID]bool{}, keysOf(log)
	look := func(seq uint64, client string, p grantID) {
		v.checked()
		p = keys.complete(p)
		if e, over := ends[p]; over && !told[p] && (bound || e.reason == history.EndReleased) {
			told[p] = true
			v.broke([]uint64{e.seq, seq}, "%s: %s considers token %d valid although the grant has ended: %v", p.Path, client, p.Token, e.reason)
		}
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				// Skip force-released grants, whose holders are notified later. Include persistent grants,
				// which lose their owner along with the session.
				if c.Kind == history.ChangeGrantEnded && c.Reason != history.EndBroken || c.Kind == history.ChangeOrphaned {
					ends[grantID{c.Session, c.Owner, c.Token, c.Path}] = end{l.Seq, c.Reason}
				}
			}
		case history.ValidityCheck:
			if e.Held {
				look(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		case history.ResourceWrite:
			if e.GrantValid {
				look(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		}
	}
}
