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
	// MaxPendingEvents is the maximum number of events waiting to be written. Once the buffer is half full,
	// each account is limited to a fair share so that it cannot crowd out the others.
	MaxPendingEvents        = 1 << 16
	fairShareQueueThreshold = MaxPendingEvents / 2
)

// Each account can log a burst of rejectionRecordBurst rejections, and then one more rejection
// every rejectionRecordInterval.
const (
	rejectionRecordBurst    = 20
	rejectionRecordInterval = time.Second
)

var rejectionRateLimit = ratelimit.Limit{PerSecond: 1 / rejectionRecordInterval.Seconds(), Burst: rejectionRecordBurst}

const minGapRecordInterval = time.Second

type admissionControl struct {
	// eventsByAccount counts the events buffered per account since the buffer became half full.
	eventsByAccount  map[QuotaAccount]int64
	rejectionBuckets map[QuotaAccount]*ratelimit.TokenBucket
	lastRejectionAt  time.Time
	pendingGaps      map[QuotaAccount]*Record
	droppedCount     uint64
}

// tryAdmit reports whether the account can add an event to a buffer that already holds count events.
func (c *admissionControl) tryAdmit(a QuotaAccount, count int) bool {
	if count < fairShareQueueThreshold {
		return true
	}
	if !fairshare.CanAllocate(c.eventsByAccount[a], 1, int64(count-fairShareQueueThreshold), (MaxPendingEvents-fairShareQueueThreshold)/2) {
		return false
	}
	c.eventsByAccount[a]++
	return true
}

// allowRejectionRecord applies the rate limit for rejection records, which any client can trigger at will.
func (c *admissionControl) allowRejectionRecord(a QuotaAccount, now time.Time) bool {
	// the clock has jumped back, so the buckets would not refill
	if c.lastRejectionAt.Sub(now) > rejectionRecordBurst*rejectionRecordInterval {
		clear(c.rejectionBuckets)
		c.lastRejectionAt = now
	} else if now.After(c.lastRejectionAt) {
		c.lastRejectionAt = now
	}
	if c.rejectionBuckets[a] == nil {
		c.rejectionBuckets[a] = new(ratelimit.TokenBucket)
	}
	return c.rejectionBuckets[a].Allow(rejectionRateLimit, 1, now)
}

func (c *admissionControl) countDropped(a QuotaAccount, after Position, now time.Time) {
	c.droppedCount++
	if c.pendingGaps[a] == nil {
		c.pendingGaps[a] = &Record{
			Action: ActionGap, GapAction: a.Action, Principal: a.Principal, GapAfterPosition: &after, GapStartTime: toRecordTime(now),
			Reason: "records arrived faster than this node could write them",
		}
	}
	c.pendingGaps[a].LostRecords++
}

// takePendingGaps removes and returns the pending gap records. Unless all is set, it skips gaps
// newer than minGapRecordInterval.
func (c *admissionControl) takePendingGaps(now time.Time, all bool) (gaps []*Record) {
	clear(c.eventsByAccount)
	maps.DeleteFunc(c.rejectionBuckets, func(_ QuotaAccount, b *ratelimit.TokenBucket) bool { return b.IsFull(rejectionRateLimit, now) })
	for a, gap := range c.pendingGaps {
		if all || now.Sub(gap.GapStartTime).Abs() >= minGapRecordInterval {
			gaps = append(gaps, gap)
			delete(c.pendingGaps, a)
		}
	}
	slices.SortFunc(gaps, func(a, b *Record) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), cmp.Compare(a.GapAction, b.GapAction))
	})
	return gaps
}
