package audit

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"sort"
)

// Parts yields the chunks of an audit log that could match a query, newest first. Each chunk consists
// of whole lines and is valid until the next iteration. The last chunk is always the start of the log.
type Parts = iter.Seq2[[]byte, error]

// Search scans an audit log backward. If ctx is done, it returns partial results and sets Found.Next.
// It always scans at least one part, so pagination is guaranteed to make progress. Malformed lines,
// such as torn writes, are skipped.
func Search(ctx context.Context, q Query, parts Parts) (Found, error) {
	s := search{query: q, filter: q.filter()}
	done := false
	for text, err := range parts {
		if err != nil {
			return Found{}, err
		}
		done = s.part(text)
		if done {
			break
		}
		if ctx.Err() != nil && s.first.Action != "" && (q.Before == Position{} || s.first.Compare(q.Before) < 0) {
			s.found.Next, done = s.first.Position, true
			break
		}
	}
	if !done { // report everything before the first record as missing
		through := s.first.Position
		if s.first.Action == "" {
			through = Position{Epoch: ^uint64(0)}
		}
		s.found.Missing = append(s.found.Missing, Span{Through: through, Until: s.first.Time})
	}
	s.found.Missing = slices.DeleteFunc(s.found.Missing, func(m Span) bool {
		return s.found.More() && m.Through.Compare(s.found.Next) < 0 || q.Before != Position{} && m.After.Compare(q.Before) >= 0
	})
	slices.SortFunc(s.found.Missing, func(a, b Span) int { return a.After.Compare(b.After) })
	return s.found, nil
}

type search struct {
	query  Query
	filter filter
	found  Found
	bytes  int
	// first is the oldest record in the chunks searched so far.
	first Record
}

// part scans one chunk of the log backward and reports whether the response is full.
func (s *search) part(text []byte) (full bool) {
	first := First(text)
	if first.Action == "" {
		return false
	}
	s.first = first
	if s.query.Before != (Position{}) {
		text = text[:through(text, s.query.Before)]
	}
	if !s.filter.mayMatchIn(text) {
		return false
	}
	for len(text) > 0 {
		text = text[:len(text)-1] // strip the newline
		begin := bytes.LastIndexByte(text, '\n') + 1
		line := text[begin:]
		text = text[:begin]
		if !s.filter.mayMatch(line) {
			continue
		}
		if r, err := ParseLine(line); err == nil && s.take(&r, line) {
			return true
		}
	}
	return false
}

// take adds a record to the response if the query selects it. It returns true if the response is full.
func (s *search) take(r *Record, line []byte) (full bool) {
	seen := s.query.Before != Position{} && r.Compare(s.query.Before) >= 0
	if r.Action == Gap && r.GapAfter != nil && !seen && s.query.Concerns(r.GapAction, "" /* principal */) {
		s.miss(Span{
			After: *r.GapAfter, Through: r.Position, Until: r.Time, Of: r.GapAction, Principal: r.Principal, Lost: r.LostRecords, Since: r.GapSince,
		})
	}
	if !s.query.Matches(r) {
		return false
	}
	s.found.Hits = append(s.found.Hits, Hit{*r, bytes.Clone(line)})
	s.bytes += len(line)
	if len(s.found.Hits) < s.query.Limit && s.bytes < pageBytes {
		return false
	}
	s.found.Next = r.Position
	return true
}

// miss records a gap, merging it with any other gap for the same account.
func (s *search) miss(m Span) {
	same := slices.IndexFunc(s.found.Missing, func(o Span) bool { return m.Of != "" && m.Of == o.Of && m.Principal == o.Principal })
	if same < 0 {
		s.found.Missing = append(s.found.Missing, m)
		return
	}
	later := &s.found.Missing[same]
	later.After = m.After
	later.Since = m.Since
	later.Lost = later.Lost + m.Lost
}

// First returns the first record in text, or a zero Record if there is none.
func First(text []byte) Record {
	for line := range bytes.Lines(text) {
		if r, err := ParseLine(line); err == nil {
			return r
		}
	}
	return Record{}
}

// Last returns the last record in text, or a zero Record if there is none.
func Last(text []byte) Record {
	for len(text) > 0 {
		begin := bytes.LastIndexByte(text[:len(text)-1], '\n') + 1
		if r, err := ParseLine(text[begin:]); err == nil {
			return r
		}
		text = text[:begin]
	}
	return Record{}
}

// through returns the offset just past the last line for p's log entry. Lines are sorted by entry.
func through(text []byte, p Position) int {
	n := sort.Search(len(text), func(i int) bool {
		begin := bytes.LastIndexByte(text[:i], '\n') + 1
		next := First(text[begin:])
		return next.Action == "" || next.Epoch > p.Epoch || next.Epoch == p.Epoch && next.Index > p.Index
	})
	return bytes.LastIndexByte(text[:n], '\n') + 1
}
