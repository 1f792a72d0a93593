package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
)

const maxQueryActions = 64

// QueryFromProto validates a request and converts it to a Query.
func QueryFromProto(m *lockstepv1.ListHistory) (Query, error) {
	q := Query{
		PathPrefix: m.GetPrefix(), ExactPath: m.GetExact(), Principal: m.GetPrincipal(), BeforePosition: positionFromProto(m.GetBeforePosition()),
		Limit: int(m.GetLimit()),
		Since: fromUnixNanos(m.GetSinceNs()), Timeout: time.Duration(m.GetTimeoutNs()) / 2, // leave time to send the response
	}
	q.Limit = min(cmp.Or(q.Limit, DefaultPageSize), MaxPageSize)
	if err := lockpath.ValidatePrefix(q.PathPrefix); err != nil {
		return Query{}, fmt.Errorf("invalid lock path %q: %w", q.PathPrefix, err)
	}
	if len(m.GetActions()) > maxQueryActions {
		return Query{}, fmt.Errorf("too many actions: %d", len(m.GetActions()))
	}
	for _, name := range m.GetActions() {
		if !slices.Contains(AllActions(), Action(name)) {
			return Query{}, fmt.Errorf("unknown action %q: use one of %v", name, AllActions())
		}
		q.Actions = append(q.Actions, Action(name))
	}
	return q, nil
}

// ResultToProto converts a search result to its protobuf form.
func ResultToProto(f *SearchResult) *lockstepv1.History {
	m := &lockstepv1.History{NextPosition: positionToProto(f.NextPosition)}
	for i := range f.Hits {
		m.Records = append(m.Records, f.Hits[i].EncodedLine)
	}
	for _, s := range f.Gaps {
		m.Gaps = append(m.Gaps, &lockstepv1.HistoryGap{
			AfterPosition: positionToProto(s.AfterPosition), ThroughPosition: positionToProto(s.ThroughPosition),
			SinceNs: toUnixNanos(s.StartTime), UntilNs: toUnixNanos(s.EndTime),
			Action: string(s.AccountAction), Principal: s.Principal, LostRecords: s.LostRecords,
		})
	}
	return m
}

// ResultFromProto decodes another node's response, skipping malformed records.
func ResultFromProto(m *lockstepv1.History) SearchResult {
	f := SearchResult{NextPosition: positionFromProto(m.GetNextPosition())}
	for _, line := range m.GetRecords() {
		if r, err := ParseLine(line); err == nil {
			f.Hits = append(f.Hits, SearchHit{r, line})
		}
	}
	for _, gap := range m.GetGaps() {
		f.Gaps = append(f.Gaps, GapSpan{
			AfterPosition: positionFromProto(gap.GetAfterPosition()), ThroughPosition: positionFromProto(gap.GetThroughPosition()),
			StartTime: fromUnixNanos(gap.GetSinceNs()), EndTime: fromUnixNanos(gap.GetUntilNs()),
			AccountAction: Action(gap.GetAction()), Principal: gap.GetPrincipal(), LostRecords: gap.GetLostRecords(),
		})
	}
	return f
}

// toUnixNanos returns nanoseconds since 1970, or 0 for the zero time.
func toUnixNanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func fromUnixNanos(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

func positionToProto(p Position) *lockstepv1.HistoryPosition {
	if p == (Position{}) {
		return nil
	}
	return &lockstepv1.HistoryPosition{Epoch: p.Epoch, Index: p.Index, Ordinal: p.Ordinal, Node: p.Node}
}

func positionFromProto(p *lockstepv1.HistoryPosition) Position {
	return Position{Epoch: p.GetEpoch(), Index: p.GetIndex(), Ordinal: p.GetOrdinal(), Node: p.GetNode()}
}
