package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/mode"
)

// LockRequest is a requested lock and its mode.
type LockRequest struct {
	Path string
	Mode Mode
	// Permits is the number of permits requested, and Of is the semaphore size. Both are set only in Permit mode.
	Permits      uint32
	TotalPermits uint32
}

// place identifies a lock that a request or grant needs, and the mode that it needs there. A request has one
// place for each requested lock. If hierarchy is on, it also has one for each ancestor, in an intent mode.
type place struct {
	path string
	mode Mode
}

// places appends the places for the requested locks to dst in path order, merging places that have the
// same path.
func (st *state) places(dst []place, requested []LockRequest) []place {
	for i := range requested {
		w := &requested[i]
		if st.rulesOf(w.Path).Hierarchy {
			for above := range lockpath.Ancestors(w.Path) {
				dst = append(dst, place{above, mode.Intent(w.Mode)})
			}
		}
		dst = append(dst, place{w.Path, w.Mode})
	}
	if len(requested) == 1 {
		return dst
	}
	slices.SortStableFunc(dst, func(a, b place) int { return strings.Compare(a.path, b.path) })
	joined := dst[:0]
	for _, p := range dst {
		if last := len(joined) - 1; last >= 0 && joined[last].path == p.path {
			joined[last].mode = mode.Join(joined[last].mode, p.mode)
		} else {
			joined = append(joined, p)
		}
	}
	return joined
}
