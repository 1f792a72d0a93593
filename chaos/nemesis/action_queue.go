package nemesis

import (
	"slices"
	"sort"
	"time"
)

// actionQueue is a queue of actions ordered by time, with ties broken by insertion order.
type actionQueue []timedAction

type timedAction struct {
	dueAt time.Duration
	run   func()
}

func (q *actionQueue) push(at time.Duration, do func()) {
	i := sort.Search(len(*q), func(i int) bool { return (*q)[i].dueAt > at })
	*q = slices.Insert(*q, i, timedAction{at, do})
}

// nextDueAt returns when the earliest action is due. The queue must not be empty.
func (q *actionQueue) nextDueAt() time.Duration { return (*q)[0].dueAt }

func (q *actionQueue) pop() func() {
	first := (*q)[0]
	*q = (*q)[1:]
	return first.run
}
