package lockpath

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// Root is the prefix of all paths. It is not a lock path itself.
	Root = "/"
	// MaxBytes is the maximum length of a path.
	MaxBytes = 512
	// MaxSegments is the maximum depth of a path.
	MaxSegments = 32
)

// Error describes an invalid path.
type Error struct {
	// Reason is a clause such as "segment 2 is empty".
	Reason string
}

func (e *Error) Error() string { return "invalid path: " + e.Reason }

func invalidPathf(format string, args ...any) error {
	return &Error{Reason: fmt.Sprintf(format, args...)}
}

// Validate returns an [*Error] unless path is a lock path. A lock path starts with a slash, has 1 to
// MaxSegments segments, and is at most MaxBytes of UTF-8 without control characters. No segment is
// empty, "." or "..".
func Validate(path string) error {
	switch {
	case path == "":
		return invalidPathf("must not be empty")
	case path[0] != '/':
		return invalidPathf("must start with '/'")
	case len(path) > MaxBytes:
		return invalidPathf("%d bytes exceeds the limit of %d", len(path), MaxBytes)
	case path == Root:
		return invalidPathf("'/' is not a lock")
	}
	if isValidASCIIPath(path) {
		return nil
	}
	if !utf8.ValidString(path) {
		return invalidPathf("not valid UTF-8")
	}
	if i := strings.IndexFunc(path, unicode.IsControl); i >= 0 {
		return invalidPathf("contains a control character at byte %d", i)
	}
	n := 0
	for segment := range strings.SplitSeq(path[1:], "/") {
		n++
		switch segment {
		case "":
			return invalidPathf("segment %d is empty", n)
		case ".", "..":
			return invalidPathf("segment %d is %q", n, segment)
		}
	}
	if n > MaxSegments {
		return invalidPathf("%d segments exceeds the limit of %d", n, MaxSegments)
	}
	return nil
}

// isValidASCIIPath is a single-pass fast path for Validate. It accepts printable ASCII paths in which no
// segment starts with a dot.
func isValidASCIIPath(path string) bool {
	segments := 0
	previous := byte(0)
	for i := range len(path) {
		c := path[i]
		if c < ' ' || c >= 0x7f || previous == '/' && (c == '/' || c == '.') {
			return false
		}
		if c == '/' {
			segments++
		}
		previous = c
	}
	return previous != '/' && segments <= MaxSegments
}

// ValidatePrefix is like [Validate], but also accepts Root.
func ValidatePrefix(prefix string) error {
	if prefix == Root {
		return nil
	}
	return Validate(prefix)
}
