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

// rejectionBurst is how many rejections of an account are recorded at once. Then one in rejectionPause is.
const (
	rejectionBurst = 20
	rejectionPause = time.Second
)

var rejectionLimit = ratelimit.Limit{PerSecond: 1 / rejectionPause.Seconds(), Burst: rejectionBurst}

// gapPause is the shortest time between two gaps of one account.
const gapPause = time.Second

// admission decides which records are buffered, and counts the others.
type admission struct {
	// shares counts the events of each account after the free ones.
	shares map[Account]int64
	// rejected limits the rejections of each account. lastRejection is the time of the latest one.
	rejected      map[Account]*ratelimit.TokenBucket
	lastRejection time.Time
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

// mayReject reports whether another rejection of an account is recorded. Anybody can cause rejections, at any rate.
func (r *admission) mayReject(a Account, now time.Time) bool {
	if r.lastRejection.Sub(now) > rejectionBurst*rejectionPause { // the clock has jumped back, so the buckets would not refill
		clear(r.rejected)
		r.lastRejection = now
	} else if now.After(r.lastRejection) {
		r.lastRejection = now
	}
	if r.rejected[a] == nil {
		r.rejected[a] = new(ratelimit.TokenBucket)
	}
	return r.rejected[a].Allow(rejectionLimit, 1, now)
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
	maps.DeleteFunc(r.rejected, func(_ Account, b *ratelimit.TokenBucket) bool { return b.Full(rejectionLimit, now) })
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
