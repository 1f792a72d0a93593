package ratelimit

import (
	"container/list"
	"io"
)

// Lobby tracks connections that have not authenticated yet. When full, it evicts an old connection
// instead of rejecting the new one, so idle connections cannot lock out other clients. The zero value
// is ready to use. It is not safe for concurrent use.
type Lobby[K comparable] struct {
	hosts Tally[K]
	// order lists the connections, oldest first.
	order  list.List
	places map[io.Closer]*list.Element
}

type pendingConn[K comparable] struct {
	conn io.Closer
	host K
}

// Enter adds a connection. At capacity, it evicts the oldest connection among hosts with at least the
// average connection count. The caller must close the evicted connection.
func (l *Lobby[K]) Enter(conn io.Closer, host K, capacity int) (evicted io.Closer) {
	for e := l.order.Front(); e != nil && l.order.Len() >= capacity; e = e.Next() {
		if g := e.Value.(pendingConn[K]); l.hosts.Of[g.host] >= l.hosts.All/int64(len(l.hosts.Of)) {
			evicted = g.conn
			l.Leave(evicted)
			break
		}
	}
	if l.places == nil {
		l.places = map[io.Closer]*list.Element{}
	}
	l.places[conn] = l.order.PushBack(pendingConn[K]{conn, host})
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
	l.hosts.Add(l.order.Remove(e).(pendingConn[K]).host, -1)
	return true
}

// IsWithinShare reports whether conn is in the lobby, and would also fit into one with the given
// capacity: either all connections fit, or its host has no more than an equal share.
func (l *Lobby[K]) IsWithinShare(conn io.Closer, capacity int) bool {
	e := l.places[conn]
	if e == nil {
		return false
	}
	ofHost := l.hosts.Of[e.Value.(pendingConn[K]).host]
	return l.order.Len() <= capacity || ofHost*int64(len(l.hosts.Of)) <= int64(capacity)
}
