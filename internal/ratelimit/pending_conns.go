package ratelimit

import (
	"container/list"
	"io"
)

// PendingConnSet tracks connections that have not authenticated yet. When full, it evicts an old connection
// instead of rejecting the new one, so idle connections cannot lock out other clients. The zero value
// is ready to use. It is not safe for concurrent use.
type PendingConnSet[K comparable] struct {
	countsByHost   UsageCounter[K]
	connsByAge     list.List
	elementsByConn map[io.Closer]*list.Element
}

type pendingConn[K comparable] struct {
	conn io.Closer
	host K
}

// Add adds a connection. At capacity, it evicts the oldest connection among hosts with at least the
// average connection count. The caller must close the evicted connection.
func (l *PendingConnSet[K]) Add(conn io.Closer, host K, capacity int) (evicted io.Closer) {
	for e := l.connsByAge.Front(); e != nil && l.connsByAge.Len() >= capacity; e = e.Next() {
		if g := e.Value.(pendingConn[K]); l.countsByHost.ByKey[g.host] >= l.countsByHost.Total/int64(len(l.countsByHost.ByKey)) {
			evicted = g.conn
			l.Remove(evicted)
			break
		}
	}
	if l.elementsByConn == nil {
		l.elementsByConn = map[io.Closer]*list.Element{}
	}
	l.elementsByConn[conn] = l.connsByAge.PushBack(pendingConn[K]{conn, host})
	l.countsByHost.Add(host, 1)
	return evicted
}

// Remove removes a connection, and reports whether it was there.
func (l *PendingConnSet[K]) Remove(conn io.Closer) bool {
	e := l.elementsByConn[conn]
	if e == nil {
		return false
	}
	delete(l.elementsByConn, conn)
	l.countsByHost.Add(l.connsByAge.Remove(e).(pendingConn[K]).host, -1)
	return true
}

// IsWithinFairShare reports whether conn is in the set, and would also fit into one with the given
// capacity: either all connections fit, or its host has no more than an equal share.
func (l *PendingConnSet[K]) IsWithinFairShare(conn io.Closer, capacity int) bool {
	e := l.elementsByConn[conn]
	if e == nil {
		return false
	}
	ofHost := l.countsByHost.ByKey[e.Value.(pendingConn[K]).host]
	return l.connsByAge.Len() <= capacity || ofHost*int64(len(l.countsByHost.ByKey)) <= int64(capacity)
}
