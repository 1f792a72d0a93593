//go:build unix

package process

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// merge combines the events of several sources into one history, ordered by true time. If times are
// equal, beginnings come before ends, so that the history states no order that did not exist. The
// package documentation explains why this is sound.
func merge(header history.Header, sources ...[]placed) *history.Log {
	all := slices.Concat(sources...)
	slices.SortStableFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(edgeOf(a.event), edgeOf(b.event)))
	})
	log := &history.Log{Lines: make([]history.Line, 0, len(all)+1)}
	log.Lines = append(log.Lines, history.Line{Seq: 1, Event: header})
	for i, o := range all {
		log.Lines = append(log.Lines, history.Line{Seq: uint64(i) + 2, At: max(o.at, 0), Event: o.event})
	}
	return log
}

// edgeOf returns the position of an event among others of the same time.
func edgeOf(e history.Event) int {
	switch e.(type) {
	case history.Call, history.Request:
		return -1
	case history.Return, history.Response:
		return 1
	default:
		return 0
	}
}
