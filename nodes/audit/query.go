package audit

import (
	"bytes"
	"slices"
	"time"

	"lockstep/api/lockpath"
)

const (
	// DefaultPage is how many records a response has by default.
	DefaultPage = 200
	// MaxPage is the maximum number of records in a response.
	MaxPage = 1000
	// pageBytes is the approximate size at which a response ends even if it has few records. Answers
	// travel between nodes on the stream that also carries quorum checks.
	pageBytes = 96 << 10
)

// Query selects records.
type Query struct {
	// Prefix selects the records of a lock and of all locks below it. "/" selects all records. With
	// Exact, only the records of the lock itself count.
	Prefix string
	Exact  bool
	// Principal selects by holder or operator; empty: all.
	Principal string
	// Actions selects by action; empty: all.
	Actions []Action
	// Since is the earliest time; zero: all.
	Since time.Time
	// Before selects what came before a position; zero: all.
	Before Position
	// Limit is the number of records wanted, 1 to MaxPage.
	Limit int
	// Timeout is how long one page may take; 0: the log decides.
	Timeout time.Duration
}

// Start returns where the search begins: nothing after it counts.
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
	case q.Principal != "" && q.Principal != r.Principal && q.Principal != r.By:
		return false
	case len(q.Actions) > 0 && !slices.Contains(q.Actions, r.Action):
		return false
	case q.Exact:
		return r.Path == q.Prefix
	}
	return lockpath.Contains(q.Prefix, r.Path)
}

// Concerns reports whether a response to the query may lack something if records of an account are missing. Of says which;
// if it is empty, all are.
func (q *Query) Concerns(of Action, principal string) bool {
	if of == "" {
		return true
	}
	if len(q.Actions) > 0 &&
		!slices.ContainsFunc(q.Actions, func(a Action) bool { return a == of || of == Use && !slices.Contains(rare, a) }) {
		return false
	}
	// Rare records also name the principal from whom a lock was taken.
	return of != Use || principal == "" || q.Principal == "" || q.Principal == principal
}

// Keys returns the index keys that every matching line has, as Scanner.Keys yields them.
func (q *Query) Keys() (keys [][]byte) {
	for _, text := range []string{q.Prefix, q.Principal} {
		if text != "" && text != "/" {
			text := quoted(text)
			keys = append(keys, text[1:len(text)-1])
		}
	}
	return keys
}

// filter finds lines that may have a matching record. It saves parsing the others.
type filter struct {
	// needles are in every line with a matching record.
	needles [][]byte
	actions []Action
}

func (q *Query) filter() filter {
	f := filter{actions: q.Actions}
	if q.Prefix != "/" {
		path := append([]byte(`"path":`), quoted(q.Prefix)...)
		if !q.Exact {
			path = path[:len(path)-1] // without the quotation mark at the end
		}
		f.needles = append(f.needles, path)
	}
	if q.Principal != "" {
		f.needles = append(f.needles, quoted(q.Principal))
	}
	return f
}

// someActions is the largest number of actions for which searching for each is faster than reading all lines.
const someActions = 8

// mayMatchIn reports whether a block of text may have a line that mayMatch. It is many times faster than looking at each.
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

// Hit is a selected record with its line.
type Hit struct {
	Record
	Line []byte
}

// Span is a part of the log of which records are missing: after After, up to Through.
type Span struct {
	After, Through Position
	// Until is the time of the first record after the span, or zero if there is none.
	Until time.Time
	// Of is set if only Lost records of one account are missing, the first of them from Since. If several nodes were
	// searched, the records that all of them lack may be fewer.
	Of        Action
	Principal string
	Lost      uint64
	Since     time.Time
}

// Found is the response to a Query.
type Found struct {
	// Hits has the latest record first.
	Hits []Hit
	// Next is set if there may be older records: continue before it.
	Next Position
	// Missing lists what is missing in the part of the log that was searched, oldest first.
	// It includes the gaps of all principals, whichever the query selects.
	Missing []Span
}

// More reports whether there may be older records.
func (f *Found) More() bool { return f.Next != Position{} }
