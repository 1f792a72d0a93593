package audit

import (
	"bytes"
	"time"
)

// Scanner extracts the indexed fields from a line. It avoids allocating when a field is unchanged from
// the previous line.
type Scanner struct {
	// Account is the line's account, as returned by AccountOf.
	Account Account
	Gap     bool
	// Time is zero if the timestamp is missing, as can happen after a torn write.
	Time time.Time

	stamp, action, path, principal, by []byte
	// repeats is set if the previous line had the same action, principal and operator. lastParent is the
	// parent of the previous line's path.
	repeats    bool
	lastParent []byte
}

// Scan reads a line, which must not change while the Scanner is in use.
func (s *Scanner) Scan(line []byte) {
	rest := line
	next := func(key string) []byte {
		// Most lines begin with these fields in this order, each after a brace or a comma.
		if len(rest) > len(key) && string(rest[1:1+len(key)]) == key {
			if text := upToQuote(rest[1+len(key):]); text != nil {
				rest = rest[1+len(key)+len(text)+1:]
				return text
			}
		}
		return field(line, key)
	}
	if stamp := next(`"time":"`); !bytes.Equal(stamp, s.stamp) {
		s.stamp = stamp
		s.Time, _ = time.Parse(time.RFC3339Nano, string(stamp))
	}
	action := next(`"action":"`)
	path := next(`"path":"`)
	principal := next(`"principal":"`)
	by := field(rest, `"actor":"`)
	s.repeats = len(action) > 0 && bytes.Equal(action, s.action) && bytes.Equal(principal, s.principal) && bytes.Equal(by, s.by)
	s.lastParent = parent(s.path)
	s.action = action
	s.principal = principal
	s.by = by
	s.path = path
	s.Gap = Action(action) == Gap
	switch {
	case s.Gap:
		s.Account = Account{Action: Action(field(line, `"gap_action":"`)), Principal: string(principal)}
	case !s.repeats && s.Account != accountOf(Action(action), string(principal), string(by)): // these strings stay on the stack
		s.Account = accountOf(Action(action), string(principal), string(by))
	}
}

// Keys yields the line's JSON-escaped index keys: the action, the path and its ancestors, the
// principal and the operator. It may omit keys shared with the previous line.
func (s *Scanner) Keys(yield func([]byte)) {
	for _, text := range [...][]byte{s.action, s.principal, s.by} {
		if len(text) > 0 && !s.repeats {
			yield(text)
		}
	}
	for path := s.path; len(path) > 0 && !bytes.Equal(path, s.lastParent); path = parent(path) {
		yield(path)
	}
}

// parent is like lockpath.Parent, but avoids converting each scanned record to a string. It returns an
// empty slice for a namespace.
func parent(path []byte) []byte { return path[:max(0, bytes.LastIndexByte(path, '/'))] }
