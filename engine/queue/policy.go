package queue

import (
	"cmp"
	"math"
	"time"
)

// Key is a request's sort key in all of its queues. Smaller keys are served first. The key is computed
// when the request is queued, and recomputed only when the policy changes or a drain starts or ends.
type Key struct {
	// IsConversion is set for conversions, which sort before all other requests.
	IsConversion bool
	// HoldsDrainingLock is set if the requester holds a lock in a range that is being drained. These requests sort
	// directly after conversions.
	HoldsDrainingLock bool
	Rank              int64
	// WaiterID is the waiter ID. It makes keys unique and breaks ties in log order.
	WaiterID uint64
}

// MaxKey sorts after every request's key.
var MaxKey = Key{Rank: math.MaxInt64, WaiterID: math.MaxUint64}

// Compare returns -1 if k is served before l, 1 if it is served after l, and 0 if they are equal.
func (k Key) Compare(l Key) int {
	if k.IsConversion != l.IsConversion {
		if k.IsConversion {
			return -1
		}
		return 1
	}
	if k.HoldsDrainingLock != l.HoldsDrainingLock {
		if k.HoldsDrainingLock {
			return -1
		}
		return 1
	}
	if c := cmp.Compare(k.Rank, l.Rank); c != 0 {
		return c
	}
	return cmp.Compare(k.WaiterID, l.WaiterID)
}

// Policy determines the order in which waiters are served.
type Policy uint8

const (
	// FIFO serves requests in log order.
	FIFO Policy = 1
	// Priority serves the highest priority first, and equal priorities in log order. Requests with
	// a low priority may starve.
	Priority Policy = 2
	// Hybrid is Priority with aging, where each step of wait time adds one priority level. A waiter is
	// never overtaken by a request that arrives more than (MaxPriority - its priority) * step later.
	Hybrid Policy = 3
	// Deadline serves the earliest deadline first. Once a waiter is within one step of its deadline, new
	// requests cannot overtake it.
	Deadline Policy = 4
	// Random serves requests in a pseudo-random order determined by a seed.
	Random Policy = 5
)

// Valid reports whether the policy exists.
func (p Policy) Valid() bool { return p >= FIFO && p <= Random }

// String returns the policy's user-facing name.
func (p Policy) String() string {
	switch p {
	case FIFO:
		return "fifo"
	case Priority:
		return "priority"
	case Hybrid:
		return "hybrid"
	case Deadline:
		return "deadline"
	case Random:
		return "random"
	default:
		return "invalid"
	}
}

// RequestAttributes holds the request attributes that policies sort by.
type RequestAttributes struct {
	// LogIndex is the log index of the request's entry.
	LogIndex uint64
	// WaiterID is the waiter ID, which increases with every queued request.
	WaiterID uint64
	// QueuedAt and Deadline are log times in nanoseconds, at most 1 << 62. A Deadline of 0 means no
	// deadline.
	QueuedAt int64
	Deadline int64
	// Priority ranges from 0 to MaxPriority.
	Priority uint32
}

// MaxPriority is the highest priority of a request.
const MaxPriority = 1000

// Key returns a request's key. Only Hybrid and Deadline use step, and only Random uses seed.
//
// A request that spans namespaces with different rules uses its FIFO key in every queue. Ranks are
// chosen so that adding a lock cannot be used to jump the queue. A FIFO key is equivalent to priority
// 0 under Hybrid and to a short timeout under Deadline, and sorts last under Priority and Random.
func (p Policy) Key(a RequestAttributes, step time.Duration, seed uint64) Key {
	k := Key{Rank: a.QueuedAt, WaiterID: a.WaiterID}
	switch p {
	case FIFO:
	case Priority:
		k.Rank = MaxPriority - int64(a.Priority)
	case Hybrid:
		k.Rank -= int64(a.Priority) * int64(step)
	case Deadline:
		k.Rank = math.MaxInt64
		if a.Deadline != 0 {
			k.Rank = max(a.QueuedAt, a.Deadline-int64(step))
		}
	case Random:
		const shift = 34 // keep ranks small so that they sort before FIFO ranks, which are log times
		k.Rank = int64(splitMix64(seed^a.WaiterID) >> shift)
	}
	return k
}

// splitMix64 is the finalizer of SplitMix64 (Steele, Lea, Flood, "Fast Splittable Pseudorandom Number
// Generators", 2014). It is a bijection.
func splitMix64(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// ConversionKey returns the key for a conversion. Conversions are served in log order, ahead of all new requests.
func ConversionKey(a RequestAttributes) Key {
	return Key{IsConversion: true, Rank: int64(a.LogIndex), WaiterID: a.WaiterID}
}
