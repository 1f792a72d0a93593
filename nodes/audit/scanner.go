package audit

import (
	"bytes"
	"time"
)

// LineScanner extracts the indexed fields from a line. It avoids allocating when a field is unchanged from
// the previous line.
type LineScanner struct {
	// QuotaAccount is the line's account, as returned by ParseQuotaAccount.
	QuotaAccount QuotaAccount
	IsGap        bool
	// Time is zero if the timestamp is missing, as can happen after a torn write.
	Time time.Time

	rawTime, action, path, principal, actor []byte
	// sameKeysAsPreviousLine is set if the previous line had the same action, principal and actor.
	// previousParentPath is the parent of the previous line's path.
	sameKeysAsPreviousLine bool
	previousParentPath     []byte
}

// Scan reads a line, which must not change while the scanner is in use.
func (s *LineScanner) Scan(line []byte) {
	rest := line
	next := func(key string) []byte {
		// Most lines begin with these fields in this order, each after a brace or a comma.
		if len(rest) > len(key) && string(rest[1:1+len(key)]) == key {
			if text := textBeforeQuote(rest[1+len(key):]); text != nil {
				rest = rest[1+len(key)+len(text)+1:]
				return text
			}
		}
		return jsonField(line, key)
	}
	if stamp := next(`"time":"`); !bytes.Equal(stamp, s.rawTime) {
		s.rawTime = stamp
		s.Time, _ = time.Parse(time.RFC3339Nano, string(stamp))
	}
	action := next(`"action":"`)
	path := next(`"path":"`)
	principal := next(`"principal":"`)
	by := jsonField(rest, `"actor":"`)
	s.sameKeysAsPreviousLine = len(action) > 0 && bytes.Equal(action, s.action) &&
		bytes.Equal(principal, s.principal) && bytes.Equal(by, s.actor)
	s.previousParentPath = parentPath(s.path)
	s.action = action
	s.principal = principal
	s.actor = by
	s.path = path
	s.IsGap = Action(action) == ActionGap
	switch {
	case s.IsGap:
		s.QuotaAccount = QuotaAccount{Action: Action(jsonField(line, `"gap_action":"`)), Principal: string(principal)}
	// these strings stay on the stack
	case !s.sameKeysAsPreviousLine && s.QuotaAccount != newQuotaAccount(Action(action), string(principal), string(by)):
		s.QuotaAccount = newQuotaAccount(Action(action), string(principal), string(by))
	}
}

// IndexKeys yields the line's JSON-escaped index keys: the action, the path and its ancestors, the
// principal and the actor. It may omit keys shared with the previous line.
func (s *LineScanner) IndexKeys(yield func([]byte)) {
	for _, text := range [...][]byte{s.action, s.principal, s.actor} {
		if len(text) > 0 && !s.sameKeysAsPreviousLine {
			yield(text)
		}
	}
	for path := s.path; len(path) > 0 && !bytes.Equal(path, s.previousParentPath); path = parentPath(path) {
		yield(path)
	}
}

// parentPath is like lockpath.Parent, but avoids converting each scanned record to a string. It returns an
// empty slice for a namespace.
func parentPath(path []byte) []byte { return path[:max(0, bytes.LastIndexByte(path, '/'))] }
