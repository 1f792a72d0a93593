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
	// MaxPending is the maximum number of events waiting to be written. Once the buffer is half full,
	// each account is limited to a fair share so that it cannot crowd out the others.
	MaxPending = 1 << 16
	free       = MaxPending / 2
)

// Each account can log a burst of rejectionBurst rejections, and then one more rejection every rejectionPause.
const (
	rejectionBurst = 20
	rejectionPause = time.Second
)

var rejectionLimit = ratelimit.Limit{PerSecond: 1 / rejectionPause.Seconds(), Burst: rejectionBurst}

// gapPause is the minimum interval between gap records for an account.
const gapPause = time.Second

// admission decides which records to buffer and counts the ones it drops.
type admission struct {
	// shares counts the events buffered per account since the buffer became half full.
	shares map[Account]int64
	// rejected rate-limits rejection records per account. lastRejection is the time of the latest rejection.
	rejected      map[Account]*ratelimit.TokenBucket
	lastRejection time.Time
	// gaps holds the pending gap record for each account that has dropped records.
	gaps map[Account]*Record
	lost uint64
}

// fits reports whether the account can add an event to a buffer that already holds count events.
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

// mayReject applies the rate limit for rejection records, which any client can trigger at will.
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

// leaveOut counts a dropped record.
func (r *admission) leaveOut(a Account, after Position, now time.Time) {
	r.lost++
	if r.gaps[a] == nil {
		r.gaps[a] = &Record{
			Action: Gap, GapAction: a.Action, Principal: a.Principal, GapAfter: &after, GapSince: stamp(now),
			Reason: "records arrived faster than this node could write them",
		}
	}
	r.gaps[a].LostRecords++
}

// leftOut removes and returns the pending gap records. Unless all is set, it skips gaps newer than gapPause.
func (r *admission) leftOut(now time.Time, all bool) (gaps []*Record) {
	clear(r.shares)
	maps.DeleteFunc(r.rejected, func(_ Account, b *ratelimit.TokenBucket) bool { return b.Full(rejectionLimit, now) })
	for a, gap := range r.gaps {
		if all || now.Sub(gap.GapSince).Abs() >= gapPause {
			gaps = append(gaps, gap)
			delete(r.gaps, a)
		}
	}
	slices.SortFunc(gaps, func(a, b *Record) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), cmp.Compare(a.GapAction, b.GapAction))
	})
	return gaps
}
