package audit

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"sort"
)

// Parts yields the parts of an audit log that may have what a query selects, the latest first. Each has whole lines, and
// is valid until the next one. The last part is the beginning of the log.
type Parts = iter.Seq2[[]byte, error]

// Search searches the parts of an audit log, each from its end. When ctx ends, it returns what it has found, with
// Found.Next. It has then searched one part at least, so pages reach the beginning of the log in any case. Lines that are
// no records are skipped, because a crash can tear the last line.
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
	if !done { // the log has nothing before its first record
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
	// first is the first record of the oldest part that was searched.
	first Record
}

// part searches one part from its end. It returns true if the response is full.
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
		text = text[:len(text)-1] // the end of the line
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
	if r.Action == Gap && r.After != nil && !seen && s.query.Concerns(r.Of, "" /* principal */) {
		s.miss(Span{After: *r.After, Through: r.Position, Until: r.Time, Of: r.Of, Principal: r.Principal, Lost: r.Lost, Since: r.Since})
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

// miss notes what is missing. What is missing of one account becomes one span.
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

// First returns the first record in the lines of a part, or a zero Record.
func First(text []byte) Record {
	for line := range bytes.Lines(text) {
		if r, err := ParseLine(line); err == nil {
			return r
		}
	}
	return Record{}
}

// Last returns the last record in the lines of a part, or a zero Record.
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

// through returns the length of the text that ends with the log entry of a position. Lines are in the order
// of their entries.
func through(text []byte, p Position) int {
	n := sort.Search(len(text), func(i int) bool {
		begin := bytes.LastIndexByte(text[:i], '\n') + 1
		next := First(text[begin:])
		return next.Action == "" || next.Epoch > p.Epoch || next.Epoch == p.Epoch && next.Index > p.Index
	})
	return bytes.LastIndexByte(text[:n], '\n') + 1
}
