package ratelimit

import (
	"container/list"
	"io"
)

// Lobby holds connections whose peers are not known yet. A full Lobby evicts instead of rejecting, so silent peers keep nobody out,
// however many hosts they have. Its zero value is ready. It is not safe for concurrent use.
type Lobby[K comparable] struct {
	hosts Tally[K]
	// order has each guest, the oldest first.
	order  list.List
	places map[io.Closer]*list.Element
}

type guest[K comparable] struct {
	conn io.Closer
	host K
}

// Enter adds a connection. If there are capacity connections already, it removes one and returns it, and the caller must close it.
// That is the oldest one of the hosts that have at least the average number.
func (l *Lobby[K]) Enter(conn io.Closer, host K, capacity int) (evicted io.Closer) {
	for e := l.order.Front(); e != nil && l.order.Len() >= capacity; e = e.Next() {
		if g := e.Value.(guest[K]); l.hosts.Of[g.host] >= l.hosts.All/int64(len(l.hosts.Of)) {
			evicted = g.conn
			l.Leave(evicted)
			break
		}
	}
	if l.places == nil {
		l.places = map[io.Closer]*list.Element{}
	}
	l.places[conn] = l.order.PushBack(guest[K]{conn, host})
	l.hosts.Add(host, 1)
	return evicted
}

// Leave removes a connection, and reports whether it was there.
func (l *Lobby[K]) Leave(conn io.Closer) bool {
	e := l.places[conn]
	if e == nil {
		return false
	}
	delete(l.places, conn)
	l.hosts.Add(l.order.Remove(e).(guest[K]).host, -1)
	return true
}
