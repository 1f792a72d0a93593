package garbage

import "time"

const (
	// The room for garbage is at least leastRoom bytes, and one of leastParts of the live heap.
	leastRoom  = 2 << 20
	leastParts = 16
	// It is at most mostRoom bytes, or one of mostParts of the live heap if that is more.
	mostRoom  = 128 << 20
	mostParts = 2
	// window is the shortest time between two collections that the policy aims at, and how long a node must have had less work
	// before it loses room.
	window = 5 * time.Second
	// markedPerSecond is how many live bytes the collector visits with about a hundredth of a core.
	markedPerSecond = 8 << 20
)

// reading is the state of the heap at one time.
type reading struct {
	at time.Time
	// live is the bytes that the last collection has kept, with stacks and variables. allocated counts all bytes ever.
	live, allocated uint64
}

// interval returns the time between two collections at which they cost little.
func (r reading) interval() time.Duration {
	return max(window, time.Duration(r.live/markedPerSecond)*time.Second)
}

func (r reading) least() uint64 { return max(leastRoom, r.live/leastParts) }

// need returns the room that lasts for an interval, if the node allocates as it did since an earlier reading.
func (r reading) need(since reading) uint64 {
	perSecond := float64(r.allocated-since.allocated) / max(r.at.Sub(since.at), time.Millisecond).Seconds()
	return min(max(uint64(perSecond*r.interval().Seconds()), r.least()), max(mostRoom, r.live/mostParts))
}

// policy lets the room grow at once. It shrinks the room at most once in an interval, because that takes a collection.
type policy struct {
	// room is by how many bytes the heap may grow beyond what is live.
	room uint64
	// last is the previous reading, began the one with which the window began, and shrunk the one at which the room last shrank.
	last, began, shrunk reading
}

// note sets the room after a reading. It reports whether the room has shrunk, so that there is memory to give back.
func (p *policy) note(r reading) (shrunk bool) {
	p.room, p.last = max(p.room, r.need(p.last)), r
	if r.at.Sub(p.began.at) < window {
		return false
	}
	need := r.need(p.began)
	p.began = r
	if 2*need > p.room || r.at.Sub(p.shrunk.at) < p.shrunk.interval() {
		return false
	}
	p.room, p.shrunk = need, r
	return true
}

// settled reports whether the room cannot shrink, so that no reading is needed before the next collection.
func (p *policy) settled() bool { return 2*p.last.least() > p.room }
