package audit

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/nodes/fairshare"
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

var refusalLimit = ratelimit.Limit{PerSecond: 1 / refusalPause.Seconds(), Burst: refusalBurst}

// gapPause is the shortest time between two gaps of one account.
const gapPause = time.Second

// admission decides which records are buffered, and counts the others.
type admission struct {
	// shares counts the events of each account after the free ones.
	shares map[Account]int64
	// refused limits the refusals of each account. lastRefusal is the time of the latest one.
	refused     map[Account]*ratelimit.TokenBucket
	lastRefusal time.Time
	// gaps has the records of each account that were left out.
	gaps map[Account]*Record
	lost uint64
}

// fits reports whether another event of an account may wait with count others.
func (r *admission) fits(a Account, count int) bool {
	if count < free {
		return true
	}
	if !fairshare.Fits(r.shares[a], 1, int64(count-free), (MaxPending-free)/2) {
		return false
	}
	r.shares[a]++
	return true
}

// mayRefuse reports whether another refusal of an account is recorded. Anybody can cause refusals, at any rate.
func (r *admission) mayRefuse(a Account, now time.Time) bool {
	if r.lastRefusal.Sub(now) > refusalBurst*refusalPause { // the clock has jumped back, so the buckets would not refill
		clear(r.refused)
		r.lastRefusal = now
	} else if now.After(r.lastRefusal) {
		r.lastRefusal = now
	}
	if r.refused[a] == nil {
		r.refused[a] = new(ratelimit.TokenBucket)
	}
	return r.refused[a].Allow(refusalLimit, 1, now)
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
	maps.DeleteFunc(r.refused, func(_ Account, b *ratelimit.TokenBucket) bool { return b.Full(refusalLimit, now) })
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
