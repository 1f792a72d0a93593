//go:build unix

package process

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// mergeHistories combines events from several sources into one history, ordered by true time. On ties, calls
// sort before returns so that the operations are treated as concurrent. See the package documentation.
func mergeHistories(header history.Header, sources ...[]timedEvent) *history.Log {
	events := slices.Concat(sources...)
	slices.SortStableFunc(events, func(a, b timedEvent) int {
		return cmp.Or(cmp.Compare(a.timestamp, b.timestamp), cmp.Compare(tiebreakRank(a.event), tiebreakRank(b.event)))
	})
	log := &history.Log{Lines: make([]history.Line, 0, len(events)+1)}
	log.Lines = append(log.Lines, history.Line{Seq: 1, Event: header})
	for i, e := range events {
		log.Lines = append(log.Lines, history.Line{Seq: uint64(i) + 2, At: max(e.timestamp, 0), Event: e.event})
	}
	return log
}

// tiebreakRank returns the tiebreaker for events with equal timestamps.
func tiebreakRank(e history.Event) int {
	switch e.(type) {
	case history.Call, history.Request:
		return -1
	case history.Return, history.Response:
		return 1
	default:
		return 0
	}
}
