package propose

import "lockstep/engine"

// maxExtra limits the cost of applying one entry. A simple command has a weight of 1 (see engine.CommandWeight), and
// any weight above that counts toward this limit. An entry at the limit blocks other requests for a few
// milliseconds. A command that exceeds the limit by itself gets its own entry.
const maxExtra = 64

// fitting returns how many commands at the head of the queue fit into one entry of at most limit
// commands.
func fitting(queue []pending, limit int) int {
	extra := 0
	for i := range queue[:min(limit, len(queue))] {
		extra += engine.CommandWeight(queue[i].command) - 1
		if extra > maxExtra && i > 0 {
			return i
		}
	}
	return min(limit, len(queue))
}

// roundRobin moves up to limit commands for the next entry to the front of the queue and returns the
// queue and the count. It rotates through principals so that a busy one cannot starve the others, and
// preserves the order within each principal. A principal skips one round per unit of extra weight, and
// waits for the next entry if its command does not fit.
func roundRobin(queue []pending, limit, principals int) ([]pending, int) {
	// queues holds the queue indexes of up to limit commands per principal, in arrival order.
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
			more := engine.CommandWeight(queue[first].command) - 1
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

type principalQueue struct {
	places []int32
	// misses is the number of rounds that the principal must still skip after an expensive command.
	misses int
}
