package queue

import (
	"cmp"
	"math"
	"time"
)

// Key is a request's place in every queue it stands in; smaller keys go first. It is computed when
// the request is queued, and again only if the policy changes or a drain begins or ends.
type Key struct {
	// Front puts conversions before all other requests.
	Front bool
	// Nested puts a request that a drain is waiting for next, before those ordered only by rank.
	Nested bool
	Rank   int64
	// Waiter makes keys unique and breaks ties in the order of the log.
	Waiter uint64
}

// Last is a key behind that of every request.
var Last = Key{Rank: math.MaxInt64, Waiter: math.MaxUint64}

// Compare orders keys.
func (k Key) Compare(l Key) int {
	if k.Front != l.Front {
		if k.Front {
			return -1
		}
		return 1
	}
	if k.Nested != l.Nested {
		if k.Nested {
			return -1
		}
		return 1
	}
	if c := cmp.Compare(k.Rank, l.Rank); c != 0 {
		return c
	}
	return cmp.Compare(k.Waiter, l.Waiter)
}

// Policy is the order of a queue.
type Policy uint8

const (
	// FIFO serves requests in log order.
	FIFO Policy = 1
	// Priority serves the highest priority first, and equal priorities in log order. Requests with
	// a low priority may starve.
	Priority Policy = 2
	// Hybrid counts each step of waiting like one level of priority. A request that arrives more
	// than (highest - own priority) * step later never overtakes.
	Hybrid Policy = 3
	// Deadline serves the request with the earliest deadline first. A request that arrives during the last
	// step of another one's wait does not overtake it, however short its own wait is.
	Deadline Policy = 4
	// Random serves requests in a pseudo-random order determined by a seed.
	Random Policy = 5
)

// Valid reports whether the policy exists.
func (p Policy) Valid() bool { return p >= FIFO && p <= Random }

// String returns the policy as users write it.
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

// Arrival contains what a policy may use to order a request.
type Arrival struct {
	// Index is the log index of the request's entry.
	Index uint64
	// Waiter rises with every queued request.
	Waiter uint64
	// Since and Deadline are log times in nanoseconds, at most 1 << 62. A Deadline of 0 means no
	// deadline.
	Since    int64
	Deadline int64
	// Priority is 0 to MaxPriority.
	Priority uint32
}

// MaxPriority is the highest priority of a request.
const MaxPriority = 1000

// Key returns a request's key. Only Hybrid and Deadline use step, and only Random uses seed.
//
// A request that spans namespaces with different rules is ranked by FIFO in all its queues. Nobody may get
// ahead of others by asking for one more lock. So there it counts as a request without priority with Hybrid, as
// one in a hurry with Deadline, and goes behind all others with Priority and Random.
func (p Policy) Key(a Arrival, step time.Duration, seed uint64) Key {
	k := Key{Rank: a.Since, Waiter: a.Waiter}
	switch p {
	case FIFO:
	case Priority:
		k.Rank = MaxPriority - int64(a.Priority)
	case Hybrid:
		k.Rank -= int64(a.Priority) * int64(step)
	case Deadline:
		k.Rank = math.MaxInt64
		if a.Deadline != 0 {
			k.Rank = max(a.Since, a.Deadline-int64(step))
		}
	case Random:
		const shift = 34 // leaves the ranks of about one second
		k.Rank = int64(scatter(seed^a.Waiter) >> shift)
	}
	return k
}

// scatter is the finalizer of SplitMix64 (Steele, Lea, Flood, "Fast Splittable Pseudorandom Number
// Generators", 2014). It is a bijection.
func scatter(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Conversion returns the key of a request that changes the mode of a grant. Conversions go before
// all requests for new grants, in log order.
func Conversion(a Arrival) Key { return Key{Front: true, Rank: int64(a.Index), Waiter: a.Waiter} }
