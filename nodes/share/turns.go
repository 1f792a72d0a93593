package share

import "sync"

// Turns lets a bounded number of goroutines work at once. The others wait, and the principals among them take
// turns: somebody who begins a thousand things delays another principal by one of them.
type Turns struct {
	mu   sync.Mutex
	free int
	// queues holds those that wait, by principal. The first principal is the next.
	queues []queue
}

// queue has the waiting goroutines of one principal, in order of arrival.
type queue struct {
	principal string
	waiting   []chan struct{}
}

// NewTurns returns Turns for n goroutines at once.
func NewTurns(n int) *Turns { return &Turns{free: n} }

// Begin waits for a turn of the principal. The caller must call End.
func (t *Turns) Begin(principal string) {
	t.mu.Lock()
	if t.free > 0 {
		t.free--
		t.mu.Unlock()
		return
	}
	turn := make(chan struct{})
	t.wait(principal, turn)
	t.mu.Unlock()
	<-turn
}

func (t *Turns) wait(principal string, turn chan struct{}) {
	for i := range t.queues {
		if t.queues[i].principal == principal {
			t.queues[i].waiting = append(t.queues[i].waiting, turn)
			return
		}
	}
	t.queues = append(t.queues, queue{principal, []chan struct{}{turn}})
}

// End ends a turn and passes it on.
func (t *Turns) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queues) == 0 {
		t.free++
		return
	}
	next := t.queues[0]
	t.queues = t.queues[1:]
	close(next.waiting[0])
	next.waiting = next.waiting[1:]
	if len(next.waiting) > 0 {
		t.queues = append(t.queues, next)
	}
}
