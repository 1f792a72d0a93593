package relay

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// Excess packets are dropped.
const maxQueuedPackets = 1 << 16

// deliveryQueue delivers packets when they are due. Packets due at the same time keep their order.
type deliveryQueue struct {
	clock  clockwork.Clock
	wakeCh chan struct{}
	stopCh chan struct{}

	mu sync.Mutex
	// packets is ordered by delivery time.
	packets []queuedPacket
}

type queuedPacket struct {
	deliverAt time.Time
	deliver   func()
}

func newDeliveryQueue(clock clockwork.Clock) *deliveryQueue {
	return &deliveryQueue{clock: clock, wakeCh: make(chan struct{}, 1), stopCh: make(chan struct{})}
}

// schedule arranges for deliver to be called on the queue's goroutine.
func (q *deliveryQueue) schedule(due time.Time, deliver func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.packets) >= maxQueuedPackets {
		return
	}
	i := sort.Search(len(q.packets), func(i int) bool { return q.packets[i].deliverAt.After(due) })
	q.packets = slices.Insert(q.packets, i, queuedPacket{due, deliver})
	if i == 0 {
		select {
		case q.wakeCh <- struct{}{}:
		default:
		}
	}
}

// run delivers queued packets until stopCh is closed.
func (q *deliveryQueue) run() {
	for {
		select {
		case <-q.clock.After(q.deliverDue(time.Hour)):
		case <-q.wakeCh:
		case <-q.stopCh:
			return
		}
	}
}

// deliverDue delivers all packets that are due. It returns the time until the next delivery, capped at maxWait.
func (q *deliveryQueue) deliverDue(maxWait time.Duration) time.Duration {
	for {
		q.mu.Lock()
		if len(q.packets) == 0 {
			q.mu.Unlock()
			return maxWait
		}
		if remaining := q.packets[0].deliverAt.Sub(q.clock.Now()); remaining > 0 {
			q.mu.Unlock()
			return min(remaining, maxWait)
		}
		p := q.packets[0]
		q.packets = q.packets[1:]
		q.mu.Unlock()
		p.deliver()
	}
}
