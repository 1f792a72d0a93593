package oracle

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// Exclusion checks mutual exclusion as seen by clients. Two clients must never consider conflicting grants valid
// at the same time. A client also must not consider a grant valid after it has ended, unless it was
// force-released. If clock drift exceeds the allowed bound, overlaps are counted but not reported as violations.
var Exclusion = Oracle{history.OracleExclusion, "No two clients consider incompatible grants valid at the same instant, " +
	"and no client considers a grant valid after it has ended.", checkExclusion}

func checkExclusion(log *history.Log) Assessment {
	var result Assessment
	driftInBounds := log.Header().DriftPercent <= log.Header().MaxDriftPercent
	for _, o := range findOverlaps(log, &result) {
		if driftInBounds {
			result.reportViolation(o.eventSeqs(), "%s between events %d and %d", o, o.fromSeq, o.toSeq)
		}
	}
	checkUseAfterEnd(log, &result, driftInBounds)
	checkUseAfterForceRelease(log, &result)
	if driftInBounds {
		checkLeaseValidity(log, &result)
	}
	return result
}

// checkFederatedExclusion checks mutual exclusion within each cluster of a federation, and then across clusters.
func checkFederatedExclusion(log *history.Log) Assessment {
	result := perClusterOracle(Exclusion).Check(log)
	if result.Violations == 0 && log.Header().DriftPercent <= log.Header().MaxDriftPercent {
		for _, o := range findOverlaps(log, &result) {
			result.reportViolation(o.eventSeqs(), "%s between events %d and %d", o, o.fromSeq, o.toSeq)
		}
	}
	return result
}

// CountOverlaps counts the pairs of incompatible grants whose validity overlaps, whether or not clock
// rates were within the bound.
func CountOverlaps(log *history.Log) int { return len(findOverlaps(log, new(Assessment))) }

type grantID struct {
	Session, Owner, Token uint64
	Path                  string
}

// ValidityInterval is the interval between the first and last events at which a client reported a grant as valid
// in a given mode. Tokens are unique, so the grant must have been held throughout, even if a failed
// conversion temporarily weakened the reported mode.
type ValidityInterval struct {
	grantID
	cluster           string
	Client            string
	Mode              history.Mode
	FirstSeq, LastSeq uint64
}

// String describes the client and its grant.
func (i *ValidityInterval) String() string {
	return fmt.Sprintf("%s (%v, token %d)", i.Client, i.Mode, i.Token)
}

func (i *ValidityInterval) pathAndMode() pathMode { return pathMode{i.Path, i.Mode} }

type validityOverlap struct {
	first, second  *ValidityInterval
	fromSeq, toSeq uint64
}

// String describes the two clients and their grants.
func (o validityOverlap) String() string {
	if o.first.Path == o.second.Path {
		return fmt.Sprintf("%s: %s and %s both consider it valid", o.first.Path, o.first, o.second)
	}
	return fmt.Sprintf("%s on %s and %s on %s both consider their conflicting grants valid", o.first, o.first.Path, o.second, o.second.Path)
}

func (o validityOverlap) eventSeqs() []uint64 {
	seqs := []uint64{o.first.FirstSeq, o.first.LastSeq, o.second.FirstSeq, o.second.LastSeq}
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

// ValidityIntervals returns a history's validity intervals, sorted by path and start time.
func ValidityIntervals(log *history.Log) []*ValidityInterval {
	type intervalKey struct {
		grantID
		client string
		mode   history.Mode
	}
	byKey := map[intervalKey]*ValidityInterval{}
	lost := findLostGrants(log)
	var intervals []*ValidityInterval
	forceReleased, conversions, keys := map[grantID]bool{}, conversionTracker{}, collectKeyLeaseIDs(log)
	record := func(seq uint64, cluster, client string, id grantID, mode history.Mode) {
		id = keys.withLeaseID(id)
		if forceReleased[id] || lost.wasLostBefore(seq, id.Path, id.Token) {
			return // the operator accepted that only fencing protects the resource
		}
		key := intervalKey{id, client, mode}
		b := byKey[key]
		if b == nil {
			b = &ValidityInterval{grantID: id, Client: client, Mode: mode, FirstSeq: seq, cluster: cluster}
			byKey[key] = b
			intervals = append(intervals, b)
		}
		b.LastSeq = seq
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				conversions.applyChange(c)
				for _, id := range conversions.forceReleasedIDs(c) {
					forceReleased[id] = true
				}
			}
		case history.ValidityCheck:
			if e.Held {
				record(l.Seq, l.Cluster, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		case history.ResourceWrite:
			if e.GrantValid {
				record(l.Seq, l.Cluster, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path}, e.Mode)
			}
		}
	}
	slices.SortStableFunc(intervals, func(a, b *ValidityInterval) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.FirstSeq, b.FirstSeq))
	})
	return intervals
}

// findOverlaps returns the pairs of conflicting grants that clients considered valid at the same time.
func findOverlaps(log *history.Log, result *Assessment) []validityOverlap {
	type scopedInterval struct {
		*ValidityInterval
		scope string
	}
	hierarchy := collectHierarchySettings(log)
	var intervals []scopedInterval
	for _, b := range ValidityIntervals(log) {
		// The hierarchy setting can only change while no locks are held, so it is constant while a grant is valid.
		intervals = append(intervals, scopedInterval{b, hierarchy.conflictScope(b.Path, b.FirstSeq)})
	}
	slices.SortStableFunc(intervals, func(a, b scopedInterval) int {
		return cmp.Or(cmp.Compare(a.scope, b.scope), cmp.Compare(a.FirstSeq, b.FirstSeq))
	})
	var found []validityOverlap
	var active []scopedInterval
	for _, b := range intervals {
		active = slices.DeleteFunc(active, func(other scopedInterval) bool { return other.scope != b.scope || other.LastSeq < b.FirstSeq })
		result.countCheck()
		for _, other := range active {
			// An owner's grants do not conflict with each other, even if several processes share a lease.
			sameOwner := other.Session == b.Session && other.Owner == b.Owner &&
				(other.Token == b.Token || other.Client == b.Client || other.Path != b.Path)
			if (!sameOwner || other.cluster != b.cluster) && other.pathAndMode().conflictsWith(b.pathAndMode()) {
				found = append(found, validityOverlap{other.ValidityInterval, b.ValidityInterval, b.FirstSeq, min(other.LastSeq, b.LastSeq)})
			}
		}
		active = append(active, b)
	}
	return found
}

// checkUseAfterEnd finds grants that a client considered valid after they ended, under any of their tokens.
// If clock drift exceeds the bound, it checks only releases, which do not depend on clocks.
func checkUseAfterEnd(log *history.Log, result *Assessment, driftInBounds bool) {
	type grantEnd struct {
		seq    uint64
		reason history.EndReason
	}
	ends, conversions := map[grantID]grantEnd{}, conversionTracker{}
	reported, keys := map[grantID]bool{}, collectKeyLeaseIDs(log)
	checkUse := func(seq uint64, client string, id grantID) {
		result.countCheck()
		id = keys.withLeaseID(id)
		if e, hasEnded := ends[id]; hasEnded && !reported[id] && (driftInBounds || e.reason == history.EndReleased) {
			reported[id] = true
			result.reportViolation([]uint64{e.seq, seq},
				"%s: %s considers token %d valid although the grant has ended: %v", id.Path, client, id.Token, e.reason)
		}
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				conversions.applyChange(c)
				// Skip force-released grants, whose holders are notified later. Include persistent grants,
				// which lose their owner along with the session.
				if c.Kind == history.ChangeGrantEnded && c.Reason != history.EndBroken || c.Kind == history.ChangeOrphaned {
					for _, id := range conversions.allIDs(c) {
						ends[id] = grantEnd{l.Seq, c.Reason}
					}
				}
			}
		case history.ValidityCheck:
			if e.Held {
				checkUse(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		case history.ResourceWrite:
			if e.GrantValid {
				checkUse(l.Seq, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		}
	}
}
