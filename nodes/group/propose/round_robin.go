package propose

import "lockstep/engine"

// maxExtra bounds what an entry's commands weigh beyond as many plain requests; see engine.Weight. Nodes apply this much
// in a few milliseconds, and others wait for it. A heavier command gets its own entry.
const maxExtra = 64

// fitting returns how many commands at the head of the queue fit into one entry of at most limit
// commands.
func fitting(queue []pending, limit int) int {
	extra := 0
	for i := range queue[:min(limit, len(queue))] {
		extra += engine.Weight(queue[i].command) - 1
		if extra > maxExtra && i > 0 {
			return i
		}
	}
	return min(limit, len(queue))
}

// roundRobin returns the queue with the commands for the next entry in front, and their number, at most limit. It
// picks them round-robin by principal, so that the commands of one do not wait for thousands of another. A principal skips one
// round for each extra unit of weight of its command, and waits for the next entry if the command does not
// fit into this one. The order of each principal's commands stays the same.
func roundRobin(queue []pending, limit, principals int) ([]pending, int) {
	// queues holds the places of the first commands of each principal, in order of arrival.
	queues, of := make([]principalQueue, 0, principals), make(map[string]int, principals)
	for i := range queue {
		n, seen := of[queue[i].Principal]
		if !seen {
			n = len(queues)
			of[queue[i].Principal], queues = n, append(queues, principalQueue{})
		}
		if len(queues[n].places) < limit {
			queues[n].places = append(queues[n].places, int32(i))
		}
	}
	next := make([]pending, 0, len(queue))
	taken := make([]bool, len(queue))
	extra := 0
	for waiting := true; waiting && len(next) < limit; {
		waiting = false
		for i := range queues {
			l := &queues[i]
			if len(l.places) == 0 || len(next) == limit {
				continue
			}
			waiting = true
			if l.misses > 0 {
				l.misses--
				continue
			}
			first := l.places[0]
			more := engine.Weight(queue[first].command) - 1
			if extra+more > maxExtra && len(next) > 0 {
				l.places = nil
				continue
			}
			next, taken[first] = append(next, queue[first]), true
			l.places, l.misses, extra = l.places[1:], more, extra+more
		}
	}
	n := len(next)
	for i := range queue {
		if !taken[i] {
			next = append(next, queue[i])
		}
	}
	return next, n
}

// principalQueue is the queue of one principal.
type principalQueue struct {
	places []int32
	// misses is the number of rounds that it still has to skip.
	misses int
}
