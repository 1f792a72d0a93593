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
	// Permits is the number of permits requested from a counting lock with Of permits in total.
	// Both are set only with mode Permit.
	Permits uint32
	Of      uint32
}

// place is a lock at which a request is queued or a grant counts, and the mode in which it does.
// These are the requested lock itself and, in a namespace with hierarchy, all locks above it in the
// mode that announces the request there.
type place struct {
	path string
	mode Mode
}

// places appends the places of wants to dst, by path. Places with the same path are joined.
func (e *Engine) places(dst []place, requested []LockRequest) []place {
	for i := range requested {
		w := &requested[i]
		if e.rulesOf(w.Path).Hierarchy {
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
