package relay

import (
	"cmp"
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
)

// Quality describes the impairments in one direction. The zero value has none. Latency and Jitter
// preserve packet order. Packets queued for longer than maxQueueDelay are dropped. Duplicate and
// Reorder only apply to UDP, and MaxBulkDelay and Reset are ignored.
type Quality = fault.LinkQuality

const (
	million = 1_000_000
	// maxQueueDelay is the longest time that a packet waits for bandwidth.
	maxQueueDelay = 250 * time.Millisecond
	// maxReorderDelay and maxDuplicateDelay limit the extra delay for reordered and duplicated packets.
	maxReorderDelay   = 20 * time.Millisecond
	maxDuplicateDelay = 10 * time.Millisecond
	// defaultStall is the default LossStall. It matches Linux's minimum retransmission timeout.
	defaultStall = 200 * time.Millisecond
)

// directedLink is one direction between two processes.
type directedLink struct {
	cut     bool
	quality Quality
	// free is the time at which the link finishes sending its backlog. last is the arrival time of the
	// most recent in-order packet.
	free, last time.Time
	// asked counts the packets sent in this direction, including lost ones.
	asked int
}

// arrivals returns a packet's delivery times. It returns none for a dropped packet and two for a duplicate.
func (w *directedLink) arrivals(now time.Time, size int, chance *rand.Rand) []time.Time {
	q := w.quality
	w.asked++
	if w.cut || happens(q.LossPPM, chance) {
		return nil
	}
	if q.Bandwidth > 0 && w.free.Sub(now) > maxQueueDelay {
		return nil
	}
	at := w.send(now, size).Add(q.Latency + upTo(q.Jitter, chance))
	if happens(q.ReorderPPM, chance) {
		at = at.Add(time.Millisecond + upTo(maxReorderDelay, chance))
	} else {
		if at.Before(w.last) {
			at = w.last
		}
		w.last = at
	}
	if happens(q.DuplicatePPM, chance) {
		return []time.Time{at, at.Add(upTo(maxDuplicateDelay, chance))}
	}
	return []time.Time{at}
}

// segment returns the delivery time for a TCP segment and how long the sender must wait before sending
// the next one.
func (w *directedLink) segment(now time.Time, size int, chance *rand.Rand) (due time.Time, pause time.Duration) {
	q, sent := w.quality, w.send(now, size)
	due = sent.Add(q.Latency + upTo(q.Jitter, chance))
	if happens(q.LossPPM, chance) {
		due = due.Add(cmp.Or(q.LossStall, defaultStall))
	}
	return due, sent.Sub(now)
}

// send reserves bandwidth and returns the time at which transmission completes.
func (w *directedLink) send(now time.Time, size int) time.Time {
	if w.quality.Bandwidth <= 0 {
		return now
	}
	if w.free.Before(now) {
		w.free = now
	}
	w.free = w.free.Add(time.Duration(float64(size) / float64(w.quality.Bandwidth) * float64(time.Second)))
	return w.free
}

func happens(millionths int, chance *rand.Rand) bool {
	return millionths > 0 && chance.IntN(million) < millionths
}

func upTo(d time.Duration, chance *rand.Rand) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(chance.Int64N(int64(d) + 1))
}
