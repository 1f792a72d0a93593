package engine

import (
	"iter"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// LockRef is a reference to a lock in a view. Unlike LockInfo, it requires no allocation, which makes
// it suitable for full scans.
type LockRef struct{ l *lock }

// Scan yields the readable locks at and below prefix in path order, including locks for which Used is false.
func (s *FilteredView) Scan(prefix string) iter.Seq2[string, LockRef] {
	return func(yield func(string, LockRef) bool) {
		for path, l := range s.below(prefix, "") {
			if !yield(path, LockRef{l}) {
				return
			}
		}
	}
}

// Ref returns the lock at path. It returns false if the lock does not exist, is unreadable or belongs
// to another cluster.
func (s *FilteredView) Ref(path string) (LockRef, bool) {
	l, found := cow.Get(&s.view.locks, path)
	if !found || !s.Reads(path) || !s.view.Routes().Serves(path) {
		return LockRef{}, false
	}
	return LockRef{l}, true
}

// ClientOf returns a session's client, or nil if the session does not exist. The caller must ensure
// that id is visible to the principal.
func (s *FilteredView) ClientOf(id SessionID) *Client {
	if record, found := cow.Get(&s.view.sessions, id); found {
		return record.client
	}
	return nil
}

// Clients is the bulk form of ClientOf. It returns an iterator over all sessions in ID order, and
// their count. Hidden sessions are included, so the caller must filter the results.
func (s *FilteredView) Clients() (all iter.Seq2[SessionID, *Client], n int) {
	return func(yield func(SessionID, *Client) bool) {
		for id, record := range cow.All(&s.view.sessions) {
			if !yield(id, record.client) {
				return
			}
		}
	}, cow.Len(&s.view.sessions)
}

// GrantEnds is the bulk form of LeaseEnd. It yields each grant's session and expiry time, which is 0
// if the grant does not expire. As with Clients, the results are unfiltered.
func (s *FilteredView) GrantEnds() (all iter.Seq2[SessionID, LogTime], n int) {
	return func(yield func(SessionID, LogTime) bool) {
		for _, l := range cow.All(&s.view.locks) {
			for g := range l.holders.all() {
				if !yield(g.session, g.terms().until) {
					return
				}
			}
		}
	}, max(int(s.view.grants), cow.Len(&s.view.locks))
}

// Used reports whether the lock is held, waited for, under a lock delay, or has a value.
func (r LockRef) Used() bool { return r.l.used() }

// Waiters returns the number of requests waiting for the lock.
func (r LockRef) Waiters() int {
	if r.l.line == nil {
		return 0
	}
	return r.l.line.wanted
}

// HeldSince returns the log time of the oldest grant.
func (r LockRef) HeldSince() (since LogTime, held bool) {
	if only := &r.l.holders.only; only.token != 0 {
		return only.sinceTime, true
	}
	if r.l.holders.len() == 0 {
		return 0, false
	}
	_, first, _ := cow.Min(&r.l.holders.tree.Tree) // the lowest token is the oldest
	return first.sinceTime, true
}

// OldestWaiter returns the session and queue time of the longest-waiting request, or zeros if there
// are no waiters.
func (r LockRef) OldestWaiter() (SessionID, LogTime) {
	if r.Waiters() == 0 {
		return 0, 0
	}
	var oldest *waiter
	for _, w := range queue.All(&r.l.line.waiters) {
		if (oldest == nil || w.id < oldest.id) && w.wanted(r.l.path) != nil {
			oldest = w
		}
	}
	return oldest.session, oldest.sinceTime
}

// Involves reports whether matches returns true for any holder's or waiter's session.
func (r LockRef) Involves(matches func(SessionID) bool) bool {
	for g := range r.l.holders.all() {
		if g.session != 0 && matches(g.session) {
			return true
		}
	}
	if r.Waiters() == 0 {
		return false
	}
	for _, w := range queue.All(&r.l.line.waiters) {
		if w.wanted(r.l.path) != nil && matches(w.session) {
			return true
		}
	}
	return false
}

// Info describes the lock and up to limit of its oldest holders. It also returns the number of holders omitted.
func (r LockRef) Info(limit int) (info LockInfo, more int) {
	info = r.l.besideHolders()
	for g := range r.l.holders.all() {
		if len(info.Holders) == limit {
			break
		}
		info.Holders = append(info.Holders, r.l.listed(g))
	}
	return info, r.l.holders.len() - len(info.Holders)
}
