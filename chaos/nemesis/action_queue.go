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

func (t *actionQueue) push(at time.Duration, do func()) {
	i := sort.Search(len(*t), func(i int) bool { return (*t)[i].dueAt > at })
	*t = slices.Insert(*t, i, timedAction{at, do})
}

// nextDueAt returns when the earliest action is due. The queue must not be empty.
func (t *actionQueue) nextDueAt() time.Duration { return (*t)[0].dueAt }

func (t *actionQueue) pop() func() {
	first := (*t)[0]
	*t = (*t)[1:]
	return first.run
}
