package audit

import (
	"bytes"
	"slices"
	"time"

	"lockstep/api/lockpath"
)

const (
	// DefaultPageSize is the default number of records per response.
	DefaultPageSize = 200
	// MaxPageSize is the maximum number of records in a response.
	MaxPageSize = 1000
	// maxPageBytes is the approximate size limit for a response. It is small because responses between
	// nodes share a stream with quorum checks.
	maxPageBytes = 96 << 10
)

// Query selects records.
type Query struct {
	// PathPrefix matches a lock and its descendants, and "/" matches all records. ExactPath excludes descendants.
	PathPrefix string
	ExactPath  bool
	// Principal, if set, filters by holder or operator.
	Principal string
	// Actions, if set, filters by action.
	Actions []Action
	// Since, if set, excludes older records.
	Since time.Time
	// BeforePosition, if set, excludes records at or after this position.
	BeforePosition Position
	// Limit is the page size, from 1 to MaxPageSize.
	Limit int
	// Timeout is the time limit per page. Zero uses the log's default.
	Timeout time.Duration
}

// StartPosition returns the position from which the search scans backward.
func (q *Query) StartPosition() Position {
	if q.BeforePosition == (Position{}) {
		return Position{Epoch: ^uint64(0)}
	}
	return q.BeforePosition
}

// Matches reports whether the query selects a record.
func (q *Query) Matches(r *Record) bool {
	switch {
	case r.Action == ActionGap, q.BeforePosition != Position{} && r.Compare(q.BeforePosition) >= 0, r.Time.Before(q.Since):
		return false
	case q.Principal != "" && q.Principal != r.Principal && q.Principal != r.Actor:
		return false
	case len(q.Actions) > 0 && !slices.Contains(q.Actions, r.Action):
		return false
	case q.ExactPath:
		return r.Path == q.PathPrefix
	}
	return lockpath.Contains(q.PathPrefix, r.Path)
}

// IsAffectedByGap reports whether a gap in the given account could affect the query's results. An empty
// action means that the gap covers all accounts.
func (q *Query) IsAffectedByGap(category Action, principal string) bool {
	if category == "" {
		return true
	}
	if len(q.Actions) > 0 &&
		!slices.ContainsFunc(q.Actions, func(a Action) bool {
			return a == category || category == ActionRoutine && !slices.Contains(longRetentionActions, a)
		}) {
		return false
	}
	// A revocation is charged to the operator, but also matches queries for the holder.
	return category != ActionRoutine || principal == "" || q.Principal == "" || q.Principal == principal
}

// IndexKeys returns the index keys required for a match, in the same form as LineScanner.IndexKeys.
func (q *Query) IndexKeys() (keys [][]byte) {
	for _, text := range []string{q.PathPrefix, q.Principal} {
		if text != "" && text != "/" {
			text := quoteJSON(text)
			keys = append(keys, text[1:len(text)-1])
		}
	}
	return keys
}

// lineFilter cheaply rules out lines that cannot match, to avoid parsing them.
type lineFilter struct {
	requiredSubstrings [][]byte
	actions            []Action
}

func (q *Query) newLineFilter() lineFilter {
	f := lineFilter{actions: q.Actions}
	if q.PathPrefix != "/" {
		path := append([]byte(`"path":`), quoteJSON(q.PathPrefix)...)
		if !q.ExactPath {
			path = path[:len(path)-1] // strip the closing quote
		}
		f.requiredSubstrings = append(f.requiredSubstrings, path)
	}
	if q.Principal != "" {
		f.requiredSubstrings = append(f.requiredSubstrings, quoteJSON(q.Principal))
	}
	return f
}

// maxPrefilterActions is the maximum number of actions to search for individually. With more than that, it is
// faster to scan every line.
const maxPrefilterActions = 8

// mayMatchChunk reports whether any line in text could match. It is much faster than calling
// mayMatchLine on each line.
func (f *lineFilter) mayMatchChunk(text []byte) bool {
	has := func(action Action) bool { return bytes.Contains(text, []byte(`"action":"`+string(action)+`"`)) }
	if has(ActionGap) {
		return true
	}
	for _, needle := range f.requiredSubstrings {
		if !bytes.Contains(text, needle) {
			return false
		}
	}
	return len(f.actions) == 0 || len(f.actions) > maxPrefilterActions || slices.ContainsFunc(f.actions, has)
}

func quoteJSON(text string) []byte { return bytes.TrimSuffix(appendJSONLine(nil, text), []byte("\n")) }

func (f *lineFilter) mayMatchLine(line []byte) bool {
	_, rest, _ := bytes.Cut(line, []byte(`"action":"`))
	action, _, _ := bytes.Cut(rest, []byte(`"`))
	if string(action) == string(ActionGap) {
		return true
	}
	if len(f.actions) > 0 && !slices.Contains(f.actions, Action(action)) {
		return false
	}
	for _, needle := range f.requiredSubstrings {
		if !bytes.Contains(line, needle) {
			return false
		}
	}
	return true
}

// SearchHit is a matching record and its encoded line.
type SearchHit struct {
	Record
	EncodedLine []byte
}

// GapSpan is a range of the log, (AfterPosition, ThroughPosition], in which records are missing.
type GapSpan struct {
	AfterPosition, ThroughPosition Position
	// EndTime is the time of the first record after the span, or zero if there is no later record.
	EndTime time.Time
	// AccountAction is set if the gap affects only one account. In that case, LostRecords and StartTime are
	// the number of missing records and the time of the first. For merged results, LostRecords is an
	// upper bound.
	AccountAction Action
	Principal     string
	LostRecords   uint64
	StartTime     time.Time
}

// SearchResult is the response to a Query.
type SearchResult struct {
	// Hits is sorted newest first.
	Hits []SearchHit
	// NextPosition is set if there may be older records. Pass it as Query.BeforePosition to fetch the next page.
	NextPosition Position
	// Gaps lists the gaps in the searched range, oldest first. It is not filtered by principal.
	Gaps []GapSpan
}

// HasMore reports whether there may be older records.
func (r *SearchResult) HasMore() bool { return r.NextPosition != Position{} }
