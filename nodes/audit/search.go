package audit

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"sort"
)

// ChunkSeq yields the chunks of an audit log that could match a query, newest first. Each chunk consists
// of whole lines and is valid until the next iteration. The last chunk is always the start of the log.
type ChunkSeq = iter.Seq2[[]byte, error]

// Search scans an audit log backward. If ctx is done, it returns partial results and sets
// SearchResult.NextPosition. It always scans at least one chunk, so pagination is guaranteed to
// make progress. Malformed lines, such as torn writes, are skipped.
func Search(ctx context.Context, q Query, chunks ChunkSeq) (SearchResult, error) {
	s := logSearch{query: q, filter: q.newLineFilter()}
	done := false
	for text, err := range chunks {
		if err != nil {
			return SearchResult{}, err
		}
		done = s.scanChunk(text)
		if done {
			break
		}
		if ctx.Err() != nil && s.oldestRecord.Action != "" && (q.BeforePosition == Position{} || s.oldestRecord.Compare(q.BeforePosition) < 0) {
			s.result.NextPosition, done = s.oldestRecord.Position, true
			break
		}
	}
	if !done { // report everything before the first record as missing
		through := s.oldestRecord.Position
		if s.oldestRecord.Action == "" {
			through = Position{Epoch: ^uint64(0)}
		}
		s.result.Gaps = append(s.result.Gaps, GapSpan{ThroughPosition: through, EndTime: s.oldestRecord.Time})
	}
	s.result.Gaps = slices.DeleteFunc(s.result.Gaps, func(m GapSpan) bool {
		return s.result.HasMore() && m.ThroughPosition.Compare(s.result.NextPosition) < 0 ||
			q.BeforePosition != Position{} && m.AfterPosition.Compare(q.BeforePosition) >= 0
	})
	slices.SortFunc(s.result.Gaps, func(a, b GapSpan) int { return a.AfterPosition.Compare(b.AfterPosition) })
	return s.result, nil
}

type logSearch struct {
	query        Query
	filter       lineFilter
	result       SearchResult
	resultBytes  int
	oldestRecord Record
}

// scanChunk scans one chunk of the log backward and reports whether the response is full.
func (s *logSearch) scanChunk(text []byte) (full bool) {
	first := FirstRecord(text)
	if first.Action == "" {
		return false
	}
	s.oldestRecord = first
	if s.query.BeforePosition != (Position{}) {
		text = text[:raftEntryEndOffset(text, s.query.BeforePosition)]
	}
	if !s.filter.mayMatchChunk(text) {
		return false
	}
	for len(text) > 0 {
		text = text[:len(text)-1] // strip the newline
		begin := bytes.LastIndexByte(text, '\n') + 1
		line := text[begin:]
		text = text[:begin]
		if !s.filter.mayMatchLine(line) {
			continue
		}
		if r, err := ParseLine(line); err == nil && s.addIfMatch(&r, line) {
			return true
		}
	}
	return false
}

// addIfMatch adds a record to the response if the query selects it. It returns true if the response is full.
func (s *logSearch) addIfMatch(r *Record, line []byte) (full bool) {
	alreadyReturned := s.query.BeforePosition != Position{} && r.Compare(s.query.BeforePosition) >= 0
	if r.Action == ActionGap && r.GapAfterPosition != nil && !alreadyReturned && s.query.IsAffectedByGap(r.GapAction, "" /* principal */) {
		s.addGap(GapSpan{
			AfterPosition: *r.GapAfterPosition, ThroughPosition: r.Position, EndTime: r.Time,
			AccountAction: r.GapAction, Principal: r.Principal, LostRecords: r.LostRecords, StartTime: r.GapStartTime,
		})
	}
	if !s.query.Matches(r) {
		return false
	}
	s.result.Hits = append(s.result.Hits, SearchHit{*r, bytes.Clone(line)})
	s.resultBytes += len(line)
	if len(s.result.Hits) < s.query.Limit && s.resultBytes < maxPageBytes {
		return false
	}
	s.result.NextPosition = r.Position
	return true
}

// addGap records a gap, merging it with any other gap for the same account.
func (s *logSearch) addGap(m GapSpan) {
	same := slices.IndexFunc(s.result.Gaps, func(o GapSpan) bool {
		return m.AccountAction != "" && m.AccountAction == o.AccountAction && m.Principal == o.Principal
	})
	if same < 0 {
		s.result.Gaps = append(s.result.Gaps, m)
		return
	}
	later := &s.result.Gaps[same]
	later.AfterPosition = m.AfterPosition
	later.StartTime = m.StartTime
	later.LostRecords = later.LostRecords + m.LostRecords
}

// FirstRecord returns the first record in text, or a zero Record if there is none.
func FirstRecord(text []byte) Record {
	for line := range bytes.Lines(text) {
		if r, err := ParseLine(line); err == nil {
			return r
		}
	}
	return Record{}
}

// LastRecord returns the last record in text, or a zero Record if there is none.
func LastRecord(text []byte) Record {
	for len(text) > 0 {
		begin := bytes.LastIndexByte(text[:len(text)-1], '\n') + 1
		if r, err := ParseLine(text[begin:]); err == nil {
			return r
		}
		text = text[:begin]
	}
	return Record{}
}

// raftEntryEndOffset returns the offset just past the last line for p's log entry. Lines are sorted by entry.
func raftEntryEndOffset(text []byte, p Position) int {
	n := sort.Search(len(text), func(i int) bool {
		begin := bytes.LastIndexByte(text[:i], '\n') + 1
		next := FirstRecord(text[begin:])
		return next.Action == "" || next.Epoch > p.Epoch || next.Epoch == p.Epoch && next.Index > p.Index
	})
	return bytes.LastIndexByte(text[:n], '\n') + 1
}
