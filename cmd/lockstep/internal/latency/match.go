package latency

import (
	"cmp"
	"slices"

	"lockstep/nodes/tracing"
)

// clientTimes has the client's timestamps of one acquire, in nanoseconds since 1970.
type clientTimes [returned + 1]int64

// match finds the log entry of each acquire and joins the timestamps of client and nodes. Because a
// single client sends one request at a time, exactly one client entry arrived and was decided
// during each acquire.
func match(calls []clientTimes, nodes []node) []trace {
	type led struct {
		index uint64
		times times
	}
	var entries []led
	for _, n := range nodes {
		for index, t := range n {
			if t[tracing.Arrived] != 0 {
				entries = append(entries, led{index, t})
			}
		}
	}
	slices.SortFunc(entries, func(a, b led) int { return cmp.Compare(a.times[tracing.Arrived], b.times[tracing.Arrived]) })
	traces := make([]trace, len(calls))
	for i, s := range calls {
		first, _ := slices.BinarySearchFunc(entries, s[called], func(e led, at int64) int { return cmp.Compare(e.times[tracing.Arrived], at) })
		if first < len(entries) && entries[first].times[tracing.Decided] <= s[returned] {
			traces[i] = assemble(s, entries[first].times, follower(entries[first].index, nodes))
		}
	}
	return traces
}

// follower returns the timestamps of an entry at the follower that answered first.
func follower(index uint64, nodes []node) (first times) {
	for _, n := range nodes {
		t := n[index]
		if at := t[tracing.Answering]; at != 0 && (first[tracing.Answering] == 0 || at < first[tracing.Answering]) {
			first = t
		}
	}
	return first
}

func assemble(s clientTimes, leader, follower times) (t trace) {
	for i := range spans {
		switch spans[i].place {
		case atClient:
			t[i] = s[spans[i].moment]
		case atLeader:
			t[i] = leader[spans[i].event]
			if spans[i].event == tracing.Written && t[i] != 0 {
				t[i] = max(t[i], t[i-1]) // the leader writes while the follower does, and usually ends first
			}
		case atFollower:
			t[i] = follower[spans[i].event]
		}
	}
	return t
}
