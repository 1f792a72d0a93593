package client

import (
	"maps"
	"math/bits"
	"slices"
	"time"
)

// window assigns the sequences of a session's changing requests and tracks acknowledgements: acked
// is the largest n such that the answers to all sequences up to n, or to their cancellations, have
// arrived. Requests that do not fit wait in the backlog.
type window struct {
	acked uint64
	last  uint64
	// answered has bit i set if the answer to acked+1+i has arrived.
	answered uint64
	// spare lists sequences up to last that no node has executed.
	spare   []uint64
	backlog []*request
	// open holds the undecided requests by sequence. A queued request stays here after its answer.
	open map[uint64]*request
}

func newWindow() window { return window{open: make(map[uint64]*request)} }

// take returns a sequence for a request. It returns false if that would be maxOutstanding or more
// after the oldest unanswered one.
func (w *window) take() (uint64, bool) {
	if n := len(w.spare); n > 0 {
		sequence := w.spare[n-1]
		w.spare = w.spare[:n-1]
		return sequence, true
	}
	if !w.hasCapacity() {
		return 0, false
	}
	w.last++
	return w.last, true
}

// hasCapacity reports whether take would return a sequence.
func (w *window) hasCapacity() bool { return len(w.spare) > 0 || w.last-w.acked < maxOutstanding }

// giveBack returns a sequence that no node has ever executed.
func (w *window) giveBack(sequence uint64) { w.spare = append(w.spare, sequence) }

// answer records that the answer to a sequence has arrived. Repeated calls have no effect.
func (w *window) answer(sequence uint64) {
	if sequence <= w.acked || sequence > w.last {
		return
	}
	w.answered |= 1 << (sequence - w.acked - 1)
	n := bits.TrailingZeros64(^w.answered)
	w.acked += uint64(n)
	w.answered >>= n
}

// acknowledge records that the answer to a sequence has arrived, and issues the requests that now fit.
func (w *window) acknowledge(sequence uint64) {
	w.answer(sequence)
	w.drainBacklog()
}

// finish is acknowledge for a request that needs nothing more.
func (w *window) finish(sequence uint64) {
	delete(w.open, sequence)
	w.acknowledge(sequence)
}

// reuse lets another request have a sequence that no node has ever executed.
func (w *window) reuse(sequence uint64) {
	delete(w.open, sequence)
	w.giveBack(sequence)
	w.drainBacklog()
}

func (w *window) drainBacklog() {
	for len(w.backlog) > 0 && w.hasCapacity() {
		first := w.backlog[0]
		w.backlog = w.backlog[1:]
		first.issueLocked()
	}
}

// all returns the requests in the backlog, and then the open ones by sequence.
func (w *window) all() []*request {
	all := slices.Clone(w.backlog)
	for _, sequence := range slices.Sorted(maps.Keys(w.open)) {
		all = append(all, w.open[sequence])
	}
	return all
}

// asksForLock reports whether an acquire or a conversion is open.
func (w *window) asksForLock() bool {
	for _, r := range w.open {
		if r.asksForLock() {
			return true
		}
	}
	return false
}

// drop removes a request from the backlog.
func (w *window) drop(r *request) {
	w.backlog = slices.DeleteFunc(w.backlog, func(other *request) bool { return other == r })
}

// overdue returns the requests in the backlog that are late, each once.
func (w *window) overdue(now time.Time, rejected error) (late []*request) {
	for _, r := range w.backlog {
		if r.isLate(now, rejected) {
			late = append(late, r)
		}
	}
	return late
}
