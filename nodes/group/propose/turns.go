package propose

import "lockstep/engine"

// maxExtra bounds what an entry's commands weigh beyond as many plain requests; see engine.Weight. Nodes apply this much
// in a few milliseconds, and others wait for it. A heavier command gets its own entry.
const maxExtra = 64

// fitting returns how many commands at the head of the queue fit into one entry of at most most
// commands.
func fitting(queue []pending, most int) int {
	extra := 0
	for i := range queue[:min(most, len(queue))] {
		extra += engine.Weight(queue[i].command) - 1
		if extra > maxExtra && i > 0 {
			return i
		}
	}
	return min(most, len(queue))
}

// takingTurns returns the queue with the commands for the next entry in front, and their number, at most most. The
// principals take turns there, so that the commands of one do not wait for thousands of another. Whoever sends a heavy
// command misses as many turns as it weighs more than a plain one, and waits for the next entry if this one has no room
// for it. The order of each principal's commands stays the same.
func takingTurns(queue []pending, most, principals int) ([]pending, int) {
	// lines holds the places of the first commands of each principal, in order of arrival.
	lines, of := make([]line, 0, principals), make(map[string]int, principals)
	for i := range queue {
		n, seen := of[queue[i].Principal]
		if !seen {
			n = len(lines)
			of[queue[i].Principal], lines = n, append(lines, line{})
		}
		if len(lines[n].places) < most {
			lines[n].places = append(lines[n].places, int32(i))
		}
	}
	next, taken, extra := make([]pending, 0, len(queue)), make([]bool, len(queue)), 0
	for waiting := true; waiting && len(next) < most; {
		waiting = false
		for i := range lines {
			l := &lines[i]
			if len(l.places) == 0 || len(next) == most {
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

// line is the queue of one principal.
type line struct {
	places []int32
	// misses is the number of turns that it still has to miss.
	misses int
}
