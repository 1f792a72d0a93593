package garbage

import "time"

const (
	// The room for garbage is at least leastRoom bytes, and one of leastParts of the live heap.
	leastRoom  = 2 << 20
	leastParts = 16
	// It is at most mostRoom bytes, or one of mostParts of the live heap if that is more.
	mostRoom  = 128 << 20
	mostParts = 2
	// The data grows if more than one of survivingParts of the new bytes survive a collection. The room is then at most growingRoom
	// bytes, or one of growingParts of the live heap if that is more.
	survivingParts = 10
	growingRoom    = 2 << 20
	growingParts   = 8
	// mostSteady collections without growth lead from growingRoom to mostRoom.
	mostSteady = 4
	// workingSet is how many live bytes the same work may bring back after a rest, without counting as growth.
	workingSet = 32 << 20
	// leastInterval is the shortest time between two collections that the policy aims at.
	leastInterval = 2500 * time.Millisecond
	// window is how long a node must have had less work before it loses room. The busiest span in it counts, because
	// the next burst would otherwise have to get the memory from the system again.
	window, span = 5 * time.Second, time.Second
	// markedPerSecond is how many live bytes the collector visits with a few hundredths of a core.
	markedPerSecond = 16 << 20
)

// reading is the state of the heap at one time.
type reading struct {
	at time.Time
	// live is the bytes that the last collection has kept, with stacks and variables. allocated counts all bytes ever.
	live, allocated uint64
	// passing is the part of live that goes by itself. It piles up whenever work begins, and keeps no pages forever.
	passing uint64
}

// interval returns the time between two collections at which they cost little.
func (r reading) interval() time.Duration {
	return max(leastInterval, time.Duration(r.live/markedPerSecond)*time.Second)
}

func (r reading) lasting() uint64 { return r.live - min(r.live, r.passing) }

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
	// spanBegan is the reading with which the span began, and busiest the largest need of a span in the window.
	spanBegan reading
	busiest   uint64
	// collected is the first reading after the last collection. steady counts the collections in a row by which the data had not grown.
	collected reading
	steady    int
	// peak is the most lasting bytes of late. Only more than that is growth. Buffers come and go, and pools drop
	// theirs the sooner, the smaller the room is.
	peak uint64
}

// note sets the room after a reading. It reports whether the room has shrunk, so that there is memory to give back.
func (p *policy) note(r reading) (shrunk bool) {
	if before := p.collected; r.live != before.live {
		p.collected, p.steady = r, min(p.steady+1, mostSteady)
		if r.lasting() > p.peak+(r.allocated-before.allocated)/survivingParts {
			p.steady = 0
		}
		p.peak = max(p.peak, r.lasting())
	}
	p.room, p.last = max(p.room, r.need(p.last)), r
	if r.at.Sub(p.spanBegan.at) < span {
		return false
	}
	p.busiest, p.spanBegan = max(p.busiest, r.need(p.spanBegan)), r
	if r.at.Sub(p.began.at) < window {
		return false
	}
	need := p.busiest
	p.began, p.busiest = r, 0
	if 2*need > p.room || r.at.Sub(p.shrunk.at) < p.shrunk.interval() {
		return false
	}
	p.room, p.shrunk, p.steady, p.peak = need, r, 0, min(p.peak, r.lasting()+workingSet)
	return true
}

// allowed returns the room until the next collection. Go never moves an object, so data that arises among much garbage keeps many
// pages nearly empty forever. With earlier collections, the next data fills the gaps. One collection may miss that the data grows, so
// the room only quadruples, from the second on.
func (p *policy) allowed() uint64 {
	return min(p.room, max(growingRoom, p.last.live/growingParts)<<(2*max(p.steady-1, 0)))
}

// settled reports whether the room cannot shrink, so that no reading is needed before the next collection.
func (p *policy) settled() bool { return 2*p.last.least() > p.room }
