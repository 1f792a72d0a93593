package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
)

const maxActions = 64

// FromRequest validates a request and converts it to a Query.
func FromRequest(m *lockstepv1.ListHistory) (Query, error) {
	q := Query{
		Prefix: m.GetPrefix(), Exact: m.GetExact(), Principal: m.GetPrincipal(), Before: fromPosition(m.GetBeforePosition()),
		Limit: int(m.GetLimit()),
		Since: fromUnix(m.GetSinceNs()), Timeout: time.Duration(m.GetTimeoutNs()) / 2, // leave time to send the response
	}
	q.Limit = min(cmp.Or(q.Limit, DefaultPage), MaxPage)
	if err := lockpath.ValidatePrefix(q.Prefix); err != nil {
		return Query{}, fmt.Errorf("invalid lock path %q: %w", q.Prefix, err)
	}
	if len(m.GetActions()) > maxActions {
		return Query{}, fmt.Errorf("too many actions: %d", len(m.GetActions()))
	}
	for _, name := range m.GetActions() {
		if !slices.Contains(Actions(), Action(name)) {
			return Query{}, fmt.Errorf("unknown action %q: use one of %v", name, Actions())
		}
		q.Actions = append(q.Actions, Action(name))
	}
	return q, nil
}

// Respond converts a search result to its protobuf form.
func Respond(f *Found) *lockstepv1.History {
	m := &lockstepv1.History{NextPosition: position(f.Next)}
	for i := range f.Hits {
		m.Records = append(m.Records, f.Hits[i].Line)
	}
	for _, s := range f.Missing {
		m.Gaps = append(m.Gaps, &lockstepv1.HistoryGap{
			AfterPosition: position(s.After), ThroughPosition: position(s.Through), SinceNs: unix(s.Since), UntilNs: unix(s.Until),
			Action: string(s.Of), Principal: s.Principal, LostRecords: s.Lost,
		})
	}
	return m
}

// FromResponse decodes another node's response, skipping malformed records.
func FromResponse(m *lockstepv1.History) Found {
	f := Found{Next: fromPosition(m.GetNextPosition())}
	for _, line := range m.GetRecords() {
		if r, err := ParseLine(line); err == nil {
			f.Hits = append(f.Hits, Hit{r, line})
		}
	}
	for _, gap := range m.GetGaps() {
		f.Missing = append(f.Missing, Span{
			After: fromPosition(gap.GetAfterPosition()), Through: fromPosition(gap.GetThroughPosition()),
			Since: fromUnix(gap.GetSinceNs()), Until: fromUnix(gap.GetUntilNs()),
			Of: Action(gap.GetAction()), Principal: gap.GetPrincipal(), Lost: gap.GetLostRecords(),
		})
	}
	return f
}

// unix returns nanoseconds since 1970, or 0 for the zero time.
func unix(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func fromUnix(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

func position(p Position) *lockstepv1.HistoryPosition {
	if p == (Position{}) {
		return nil
	}
	return &lockstepv1.HistoryPosition{Epoch: p.Epoch, Index: p.Index, Ordinal: p.Ordinal, Node: p.Node}
}

func fromPosition(p *lockstepv1.HistoryPosition) Position {
	return Position{Epoch: p.GetEpoch(), Index: p.GetIndex(), Ordinal: p.GetOrdinal(), Node: p.GetNode()}
}
