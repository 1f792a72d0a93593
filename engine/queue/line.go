package queue

import (
	"iter"

	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// Line is the wait queue for one lock. It holds both direct requests and intents from requests for
// descendants. Like cow.Tree, it can be copied to create a read-only view. It has no methods for the
// reason given in package cow.
type Line[W any] struct {
	tree cow.Tree[Key, place[W]]
	// modes indexes the requests by mode, so conflicts can be found by checking the first request in each.
	modes [mode.Last + 1]cow.Tree[Key, W]
}

type place[W any] struct {
	mode    mode.Mode
	request W
}

// New returns an empty queue.
func New[W any]() Line[W] {
	l := Line[W]{tree: cow.New[Key, place[W]](Key.Compare)}
	for m := range l.modes {
		l.modes[m] = cow.New[Key, W](Key.Compare)
	}
	return l
}

// Len returns the number of requests.
func Len[W any](l *Line[W]) int { return cow.Len(&l.tree) }

// Enter adds a request to the queue. The key k must not already be in use.
func Enter[W any](l *Line[W], generation uint64, k Key, m mode.Mode, request W) {
	cow.Insert(&l.tree, generation, k, place[W]{m, request})
	cow.Insert(&l.modes[m], generation, k, request)
}

// Leave removes the request with key k, which must exist.
func Leave[W any](l *Line[W], generation uint64, k Key) {
	p, _ := cow.Get(&l.tree, k)
	cow.Delete(&l.tree, generation, k)
	cow.Delete(&l.modes[p.mode], generation, k)
}

// Ahead returns the number of requests queued ahead of k.
func Ahead[W any](l *Line[W], k Key) int { return cow.Rank(&l.tree, k) }

// ModesAhead returns the modes of the requests queued ahead of k.
func ModesAhead[W any](l *Line[W], k Key) mode.Set {
	var ahead mode.Set
	for m := range l.modes {
		if first, _, found := cow.Min(&l.modes[m]); found && first.Compare(k) < 0 {
			ahead = ahead.With(mode.Mode(m))
		}
	}
	return ahead
}

// Modes returns the modes of all requests.
func Modes[W any](l *Line[W]) mode.Set {
	var all mode.Set
	for m := range l.modes {
		if cow.Len(&l.modes[m]) > 0 {
			all = all.With(mode.Mode(m))
		}
	}
	return all
}

// All yields the requests in order.
func All[W any](l *Line[W]) iter.Seq2[Key, W] {
	return func(yield func(Key, W) bool) {
		for k, p := range cow.All(&l.tree) {
			if !yield(k, p.request) {
				return
			}
		}
	}
}

// First returns the first request.
func First[W any](l *Line[W]) (W, bool) {
	_, p, found := cow.Min(&l.tree)
	return p.request, found
}

// Get returns the request with key k.
func Get[W any](l *Line[W], k Key) (W, bool) {
	p, found := cow.Get(&l.tree, k)
	return p.request, found
}

// InMode yields the requests in mode m that are queued ahead of the given key, in queue order.
func InMode[W any](l *Line[W], m mode.Mode, before Key) iter.Seq[W] {
	return func(yield func(W) bool) {
		for k, request := range cow.All(&l.modes[m]) {
			if k.Compare(before) >= 0 || !yield(request) {
				return
			}
		}
	}
}

// Before returns the last request in mode m that is queued ahead of k.
func Before[W any](l *Line[W], m mode.Mode, k Key) (last Key, request W, found bool) {
	return cow.Before(&l.modes[m], k)
}
