package audit

import (
	"bytes"
	"slices"
	"time"

	"lockstep/api/lockpath"
)

const (
	// DefaultPage is the default number of records per response.
	DefaultPage = 200
	// MaxPage is the maximum number of records in a response.
	MaxPage = 1000
	// pageBytes is the approximate size limit for a response. It is small because responses between
	// nodes share a stream with quorum checks.
	pageBytes = 96 << 10
)

// Query selects records.
type Query struct {
	// Prefix matches a lock and its descendants, and "/" matches all records. Exact excludes descendants.
	Prefix string
	Exact  bool
	// Principal, if set, filters by holder or operator.
	Principal string
	// Actions, if set, filters by action.
	Actions []Action
	// Since, if set, excludes older records.
	Since time.Time
	// Before, if set, excludes records at or after this position.
	Before Position
	// Limit is the page size, from 1 to MaxPage.
	Limit int
	// Timeout is the time limit per page. Zero uses the log's default.
	Timeout time.Duration
}

// Start returns the position from which the search scans backward.
func (q *Query) Start() Position {
	if q.Before == (Position{}) {
		return Position{Epoch: ^uint64(0)}
	}
	return q.Before
}

// Matches reports whether the query selects a record.
func (q *Query) Matches(r *Record) bool {
	switch {
	case r.Action == Gap, q.Before != Position{} && r.Compare(q.Before) >= 0, r.Time.Before(q.Since):
		return false
	case q.Principal != "" && q.Principal != r.Principal && q.Principal != r.Actor:
		return false
	case len(q.Actions) > 0 && !slices.Contains(q.Actions, r.Action):
		return false
	case q.Exact:
		return r.Path == q.Prefix
	}
	return lockpath.Contains(q.Prefix, r.Path)
}

// Concerns reports whether a gap in the given account could affect the query's results. An empty
// action means that the gap covers all accounts.
func (q *Query) Concerns(of Action, principal string) bool {
	if of == "" {
		return true
	}
	if len(q.Actions) > 0 &&
		!slices.ContainsFunc(q.Actions, func(a Action) bool { return a == of || of == Use && !slices.Contains(rare, a) }) {
		return false
	}
	// A revocation is charged to the operator, but also matches queries for the holder.
	return of != Use || principal == "" || q.Principal == "" || q.Principal == principal
}

// Keys returns the index keys required for a match, in the same form as Scanner.Keys.
func (q *Query) Keys() (keys [][]byte) {
	for _, text := range []string{q.Prefix, q.Principal} {
		if text != "" && text != "/" {
			text := quoted(text)
			keys = append(keys, text[1:len(text)-1])
		}
	}
	return keys
}

// filter cheaply rules out lines that cannot match, to avoid parsing them.
type filter struct {
	// needles are substrings that every matching line must contain.
	needles [][]byte
	actions []Action
}

func (q *Query) filter() filter {
	f := filter{actions: q.Actions}
	if q.Prefix != "/" {
		path := append([]byte(`"path":`), quoted(q.Prefix)...)
		if !q.Exact {
			path = path[:len(path)-1] // strip the closing quote
		}
		f.needles = append(f.needles, path)
	}
	if q.Principal != "" {
		f.needles = append(f.needles, quoted(q.Principal))
	}
	return f
}

// someActions is the maximum number of actions to search for individually. With more than that, it is
// faster to scan every line.
const someActions = 8

// mayMatchIn reports whether any line in text could match. It is much faster than calling mayMatch on each line.
func (f *filter) mayMatchIn(text []byte) bool {
	has := func(action Action) bool { return bytes.Contains(text, []byte(`"action":"`+string(action)+`"`)) }
	if has(Gap) {
		return true
	}
	for _, needle := range f.needles {
		if !bytes.Contains(text, needle) {
			return false
		}
	}
	return len(f.actions) == 0 || len(f.actions) > someActions || slices.ContainsFunc(f.actions, has)
}

func quoted(text string) []byte { return bytes.TrimSuffix(encode(nil, text), []byte("\n")) }

func (f *filter) mayMatch(line []byte) bool {
	_, rest, _ := bytes.Cut(line, []byte(`"action":"`))
	action, _, _ := bytes.Cut(rest, []byte(`"`))
	if string(action) == string(Gap) {
		return true
	}
	if len(f.actions) > 0 && !slices.Contains(f.actions, Action(action)) {
		return false
	}
	for _, needle := range f.needles {
		if !bytes.Contains(line, needle) {
			return false
		}
	}
	return true
}

// Hit is a matching record and its encoded line.
type Hit struct {
	Record
	Line []byte
}

// Span is a range of the log, (After, Through], in which records are missing.
type Span struct {
	After, Through Position
	// Until is the time of the first record after the span, or zero if there is no later record.
	Until time.Time
	// Of is set if the gap affects only one account. In that case, Lost is the number of missing records
	// and Since is the time of the first missing record. For merged results, Lost is an upper bound.
	Of        Action
	Principal string
	Lost      uint64
	Since     time.Time
}

// Found is the response to a Query.
type Found struct {
	// Hits is sorted newest first.
	Hits []Hit
	// Next is set if there may be older records. Pass it as Query.Before to fetch the next page.
	Next Position
	// Missing lists the gaps in the searched range, oldest first. It is not filtered by principal.
	Missing []Span
}

// More reports whether there may be older records.
func (f *Found) More() bool { return f.Next != Position{} }
