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
func (s *PendingConnSet[K]) Add(conn io.Closer, host K, capacity int) (evicted io.Closer) {
	for e := s.connsByAge.Front(); e != nil && s.connsByAge.Len() >= capacity; e = e.Next() {
		if g := e.Value.(pendingConn[K]); s.countsByHost.ByKey[g.host] >= s.countsByHost.Total/int64(len(s.countsByHost.ByKey)) {
			evicted = g.conn
			s.Remove(evicted)
			break
		}
	}
	if s.elementsByConn == nil {
		s.elementsByConn = map[io.Closer]*list.Element{}
	}
	s.elementsByConn[conn] = s.connsByAge.PushBack(pendingConn[K]{conn, host})
	s.countsByHost.Add(host, 1)
	return evicted
}

// Remove removes a connection, and reports whether it was there.
func (s *PendingConnSet[K]) Remove(conn io.Closer) bool {
	e := s.elementsByConn[conn]
	if e == nil {
		return false
	}
	delete(s.elementsByConn, conn)
	s.countsByHost.Add(s.connsByAge.Remove(e).(pendingConn[K]).host, -1)
	return true
}

// IsWithinFairShare reports whether conn is in the set, and would also fit into one with the given
// capacity: either all connections fit, or its host has no more than an equal share.
func (s *PendingConnSet[K]) IsWithinFairShare(conn io.Closer, capacity int) bool {
	e := s.elementsByConn[conn]
	if e == nil {
		return false
	}
	ofHost := s.countsByHost.ByKey[e.Value.(pendingConn[K]).host]
	return s.connsByAge.Len() <= capacity || ofHost*int64(len(s.countsByHost.ByKey)) <= int64(capacity)
}
