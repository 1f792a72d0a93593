package queue

import (
	"iter"

	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// WaitQueue is the wait queue for one lock. It holds both direct requests and intents from requests for
// descendants. Like cow.Tree, it can be copied to create a read-only view. It has no methods for the
// reason given in package cow.
type WaitQueue[W any] struct {
	byKey cow.Tree[Key, queueEntry[W]]
	// byMode indexes the requests by mode, so conflicts can be found by checking the first request in each.
	byMode [mode.MaxMode + 1]cow.Tree[Key, W]
}

type queueEntry[W any] struct {
	mode    mode.Mode
	request W
}

// New returns an empty queue.
func New[W any]() WaitQueue[W] {
	l := WaitQueue[W]{byKey: cow.New[Key, queueEntry[W]](Key.Compare)}
	for m := range l.byMode {
		l.byMode[m] = cow.New[Key, W](Key.Compare)
	}
	return l
}

// Len returns the number of requests.
func Len[W any](l *WaitQueue[W]) int { return cow.Len(&l.byKey) }

// Insert adds a request to the queue. The key k must not already be in use.
func Insert[W any](l *WaitQueue[W], generation uint64, k Key, m mode.Mode, request W) {
	cow.Insert(&l.byKey, generation, k, queueEntry[W]{m, request})
	cow.Insert(&l.byMode[m], generation, k, request)
}

// Remove removes the request with key k, which must exist.
func Remove[W any](l *WaitQueue[W], generation uint64, k Key) {
	p, _ := cow.Get(&l.byKey, k)
	cow.Delete(&l.byKey, generation, k)
	cow.Delete(&l.byMode[p.mode], generation, k)
}

// CountAhead returns the number of requests queued ahead of k.
func CountAhead[W any](l *WaitQueue[W], k Key) int { return cow.CountBefore(&l.byKey, k) }

// ModesAhead returns the modes of the requests queued ahead of k.
func ModesAhead[W any](l *WaitQueue[W], k Key) mode.Set {
	var ahead mode.Set
	for m := range l.byMode {
		if first, _, found := cow.Min(&l.byMode[m]); found && first.Compare(k) < 0 {
			ahead = ahead.With(mode.Mode(m))
		}
	}
	return ahead
}

// Modes returns the modes of all requests.
func Modes[W any](l *WaitQueue[W]) mode.Set {
	var all mode.Set
	for m := range l.byMode {
		if cow.Len(&l.byMode[m]) > 0 {
			all = all.With(mode.Mode(m))
		}
	}
	return all
}

// All yields the requests in order.
func All[W any](l *WaitQueue[W]) iter.Seq2[Key, W] {
	return func(yield func(Key, W) bool) {
		for k, p := range cow.All(&l.byKey) {
			if !yield(k, p.request) {
				return
			}
		}
	}
}

// AllAfter yields the requests that are queued behind the given key, in order.
func AllAfter[W any](l *WaitQueue[W], after Key) iter.Seq2[Key, W] {
	return func(yield func(Key, W) bool) {
		for k, p := range cow.AllFrom(&l.byKey, after) {
			if k.Compare(after) != 0 && !yield(k, p.request) {
				return
			}
		}
	}
}

// First returns the first request.
func First[W any](l *WaitQueue[W]) (W, bool) {
	_, p, found := cow.Min(&l.byKey)
	return p.request, found
}

// Get returns the request with key k.
func Get[W any](l *WaitQueue[W], k Key) (W, bool) {
	p, found := cow.Get(&l.byKey, k)
	return p.request, found
}

// AheadInMode yields the requests in mode m that are queued ahead of the given key, in queue order.
func AheadInMode[W any](l *WaitQueue[W], m mode.Mode, before Key) iter.Seq[W] {
	return func(yield func(W) bool) {
		for k, request := range cow.All(&l.byMode[m]) {
			if k.Compare(before) >= 0 || !yield(request) {
				return
			}
		}
	}
}

// LastAheadInMode returns the last request in mode m that is queued ahead of k.
func LastAheadInMode[W any](l *WaitQueue[W], m mode.Mode, k Key) (last Key, request W, found bool) {
	return cow.LastBefore(&l.byMode[m], k)
}
