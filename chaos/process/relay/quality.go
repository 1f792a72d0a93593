package relay

import (
	"cmp"
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
)

// LinkQuality describes the impairments in one direction. The zero value has none. Latency and Jitter
// preserve packet order. Packets queued for longer than maxQueueDelay are dropped. Duplicate and
// Reorder only apply to UDP, and MaxBulkDelay and ResetPPM are ignored.
type LinkQuality = fault.LinkQuality

const (
	partsPerMillion = 1_000_000
	// maxQueueDelay is the longest time that a packet waits for bandwidth.
	maxQueueDelay = 250 * time.Millisecond
	// maxReorderDelay and maxDuplicateDelay limit the extra delay for reordered and duplicated packets.
	maxReorderDelay   = 20 * time.Millisecond
	maxDuplicateDelay = 10 * time.Millisecond
	// defaultLossStall is the default LossStall. It matches Linux's minimum retransmission timeout.
	defaultLossStall = 200 * time.Millisecond
)

type directedLink struct {
	isCut   bool
	quality LinkQuality
	// busyUntil is when the link finishes sending its backlog. lastArrivalTime only tracks in-order
	// packets.
	busyUntil, lastArrivalTime time.Time
	// packetCount counts the packets sent in this direction, including lost ones.
	packetCount int
}

// schedulePacket returns a packet's delivery times. It returns none for a dropped packet and two for a duplicate.
func (l *directedLink) schedulePacket(now time.Time, size int, rng *rand.Rand) []time.Time {
	q := l.quality
	l.packetCount++
	if l.isCut || randomChance(q.LossPPM, rng) {
		return nil
	}
	if q.Bandwidth > 0 && l.busyUntil.Sub(now) > maxQueueDelay {
		return nil
	}
	at := l.reserveBandwidth(now, size).Add(q.Latency + randomDelay(q.Jitter, rng))
	if randomChance(q.ReorderPPM, rng) {
		at = at.Add(time.Millisecond + randomDelay(maxReorderDelay, rng))
	} else {
		if at.Before(l.lastArrivalTime) {
			at = l.lastArrivalTime
		}
		l.lastArrivalTime = at
	}
	if randomChance(q.DuplicatePPM, rng) {
		return []time.Time{at, at.Add(randomDelay(maxDuplicateDelay, rng))}
	}
	return []time.Time{at}
}

// scheduleSegment returns the delivery time for a TCP segment and how long the sender must wait before sending
// the next one.
func (l *directedLink) scheduleSegment(now time.Time, size int, rng *rand.Rand) (due time.Time, pause time.Duration) {
	q, sentAt := l.quality, l.reserveBandwidth(now, size)
	due = sentAt.Add(q.Latency + randomDelay(q.Jitter, rng))
	if randomChance(q.LossPPM, rng) {
		due = due.Add(cmp.Or(q.LossStall, defaultLossStall))
	}
	return due, sentAt.Sub(now)
}

// reserveBandwidth returns the time at which transmission completes.
func (l *directedLink) reserveBandwidth(now time.Time, size int) time.Time {
	if l.quality.Bandwidth <= 0 {
		return now
	}
	if l.busyUntil.Before(now) {
		l.busyUntil = now
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(float64(size) / float64(l.quality.Bandwidth) * float64(time.Second)))
	return l.busyUntil
}

func randomChance(ppm int, rng *rand.Rand) bool {
	return ppm > 0 && rng.IntN(partsPerMillion) < ppm
}

func randomDelay(limit time.Duration, rng *rand.Rand) time.Duration {
	if limit <= 0 {
		return 0
	}
	return time.Duration(rng.Int64N(int64(limit) + 1))
}
