package audit

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/nodes/share"
)

const (
	// MaxPending bounds the events that wait to be written. Of those after the first free ones, each account has a
	// share, so others are never crowded out.
	MaxPending = 1 << 16
	free       = MaxPending / 2
)

// refusalBurst is how many refusals of an account are recorded at once. Then one in refusalPause is.
const (
	refusalBurst = 20
	refusalPause = time.Second
)

// gapPause is the shortest time between two gaps of one account.
const gapPause = time.Second

// admission decides which records are buffered, and counts the others.
type admission struct {
	// shares counts the events of each account after the free ones.
	shares map[Account]int64
	// refused says for each account when refusalBurst of its refusals can be recorded again.
	refused map[Account]time.Time
	// gaps has the records of each account that were left out.
	gaps map[Account]*Record
	lost uint64
}

// fits reports whether another event of an account may wait with count others.
func (r *admission) fits(a Account, count int) bool {
	if count < free {
		return true
	}
	if !share.Fits(r.shares[a], 1, int64(count-free), (MaxPending-free)/2) {
		return false
	}
	r.shares[a]++
	return true
}

// mayRefuse reports whether another refusal of an account is recorded. Anybody can cause refusals, at any rate.
func (r *admission) mayRefuse(a Account, now time.Time) bool {
	full := r.refused[a]
	if now.After(full) || full.Sub(now) > 2*refusalBurst*refusalPause { // or the clock has jumped back
		full = now
	}
	if full.Sub(now) > (refusalBurst-1)*refusalPause {
		return false
	}
	r.refused[a] = full.Add(refusalPause)
	return true
}

// leaveOut counts a record that is not written.
func (r *admission) leaveOut(a Account, after Position, now time.Time) {
	r.lost++
	if r.gaps[a] == nil {
		r.gaps[a] = &Record{
			Action: Gap, Of: a.Of, Principal: a.Principal, After: &after, Since: stamp(now),
			Reason: "they came faster than this node writes them",
		}
	}
	r.gaps[a].Lost++
}

// leftOut returns what to write about the records that were left out, and forgets it. Unless all is set, it keeps the
// latest for later.
func (r *admission) leftOut(now time.Time, all bool) (gaps []*Record) {
	clear(r.shares)
	maps.DeleteFunc(r.refused, func(_ Account, full time.Time) bool { return now.After(full) })
	for a, gap := range r.gaps {
		if all || now.Sub(gap.Since).Abs() >= gapPause {
			gaps = append(gaps, gap)
			delete(r.gaps, a)
		}
	}
	slices.SortFunc(gaps, func(a, b *Record) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), cmp.Compare(a.Of, b.Of))
	})
	return gaps
}
