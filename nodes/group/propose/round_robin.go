package propose

import "lockstep/engine"

// maxExtraCommandWeight limits the cost of applying one entry. A simple command has a weight of 1
// (see engine.CommandWeight), and any weight above that counts toward this limit. An entry at the
// limit blocks other requests for a few milliseconds. A command that exceeds the limit by itself
// gets its own entry.
const maxExtraCommandWeight = 64

// countWithinWeightLimit returns how many commands at the head of the queue fit into one entry of at most limit
// commands.
func countWithinWeightLimit(queue []queuedCommand, limit int) int {
	extra := 0
	for i := range queue[:min(limit, len(queue))] {
		extra += engine.CommandWeight(queue[i].command) - 1
		if extra > maxExtraCommandWeight && i > 0 {
			return i
		}
	}
	return min(limit, len(queue))
}

// reorderRoundRobin moves up to limit commands for the next entry to the front of the queue and returns the
// queue and the count. It rotates through principals so that a busy one cannot starve the others, and
// preserves the order within each principal. A principal skips one round per unit of extra weight, and
// waits for the next entry if its command does not fit.
func reorderRoundRobin(queue []queuedCommand, limit, principals int) ([]queuedCommand, int) {
	// queues holds the queue indexes of up to limit commands per principal, in arrival order.
	queues, indexOf := make([]principalQueue, 0, principals), make(map[string]int, principals)
	for i := range queue {
		n, seen := indexOf[queue[i].Principal]
		if !seen {
			n = len(queues)
			indexOf[queue[i].Principal], queues = n, append(queues, principalQueue{})
		}
		if len(queues[n].queueIndexes) < limit {
			queues[n].queueIndexes = append(queues[n].queueIndexes, int32(i))
		}
	}
	next := make([]queuedCommand, 0, len(queue))
	taken := make([]bool, len(queue))
	extra := 0
	for waiting := true; waiting && len(next) < limit; {
		waiting = false
		for i := range queues {
			l := &queues[i]
			if len(l.queueIndexes) == 0 || len(next) == limit {
				continue
			}
			waiting = true
			if l.roundsToSkip > 0 {
				l.roundsToSkip--
				continue
			}
			first := l.queueIndexes[0]
			more := engine.CommandWeight(queue[first].command) - 1
			if extra+more > maxExtraCommandWeight && len(next) > 0 {
				l.queueIndexes = nil
				continue
			}
			next, taken[first] = append(next, queue[first]), true
			l.queueIndexes, l.roundsToSkip, extra = l.queueIndexes[1:], more, extra+more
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
	queueIndexes []int32
	// roundsToSkip is the number of rounds that the principal must still skip after an expensive command.
	roundsToSkip int
}
