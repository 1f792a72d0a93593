package relay

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
)

// Quality is the quality of one direction between two processes. The zero Quality is perfect. Latency and Jitter keep packets
// in order. Packets that would wait longer than mostQueued for Bandwidth are lost. The fields about streams have no effect.
type Quality = fault.LinkQuality

const (
	million = 1_000_000
	// mostQueued is the longest time that a packet waits for bandwidth.
	mostQueued = 250 * time.Millisecond
	// mostOvertaken is the longest delay of a packet that is overtaken, and mostLater the longest
	// delay between a packet and its duplicate.
	mostOvertaken = 20 * time.Millisecond
	mostLater     = 10 * time.Millisecond
)

// way is one direction between two processes.
type way struct {
	cut     bool
	quality Quality
	// free is when the bandwidth is available again. last is the arrival time of the latest packet
	// that must not be overtaken.
	free, last time.Time
	// asked counts the packets sent in this direction, including lost ones.
	asked int
}

// arrivals returns the arrival times of the copies of a packet sent now: none, one or two.
func (w *way) arrivals(now time.Time, size int, chance *rand.Rand) []time.Time {
	q := w.quality
	w.asked++
	if w.cut || happens(q.Loss, chance) {
		return nil
	}
	at := now
	if q.Bandwidth > 0 {
		if w.free.Sub(now) > mostQueued {
			return nil
		}
		if w.free.Before(now) {
			w.free = now
		}
		w.free = w.free.Add(time.Duration(float64(size) / float64(q.Bandwidth) * float64(time.Second)))
		at = w.free
	}
	at = at.Add(q.Latency + upTo(q.Jitter, chance))
	if happens(q.Reorder, chance) {
		at = at.Add(time.Millisecond + upTo(mostOvertaken, chance))
	} else {
		if at.Before(w.last) {
			at = w.last
		}
		w.last = at
	}
	if happens(q.Duplicate, chance) {
		return []time.Time{at, at.Add(upTo(mostLater, chance))}
	}
	return []time.Time{at}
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
