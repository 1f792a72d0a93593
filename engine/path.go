package engine

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// CheckPath returns nil for a valid lock path, and otherwise ErrPath, wrapped with the reason. A
// path starts with a slash and has 1 to MaxPathSegments segments and at most MaxPathBytes bytes. No
// segment is empty, "." or "..". The path is valid UTF-8 without control characters. "/" is not the
// path of a lock, only a prefix of all paths.
func CheckPath(path string) error {
	switch {
	case path == "":
		return fmt.Errorf("%w: it is empty", ErrPath)
	case path[0] != '/':
		return fmt.Errorf("%w: it does not start with '/'", ErrPath)
	case len(path) > MaxPathBytes:
		return fmt.Errorf("%w: it is %d bytes long, and the limit is %d", ErrPath, len(path), MaxPathBytes)
	case path == "/":
		return fmt.Errorf("%w: '/' is not a lock", ErrPath)
	}
	if plainPath(path) {
		return nil
	}
	if !utf8.ValidString(path) {
		return fmt.Errorf("%w: it is not valid UTF-8", ErrPath)
	}
	if i := strings.IndexFunc(path, unicode.IsControl); i >= 0 {
		return fmt.Errorf("%w: a control character at byte %d", ErrPath, i)
	}
	n := 0
	for segment := range strings.SplitSeq(path[1:], "/") {
		n++
		switch segment {
		case "":
			return fmt.Errorf("%w: segment %d is empty", ErrPath, n)
		case ".", "..":
			return fmt.Errorf("%w: segment %d is %q", ErrPath, n, segment)
		}
	}
	if n > MaxPathSegments {
		return fmt.Errorf("%w: it has %d segments, and the limit is %d", ErrPath, n, MaxPathSegments)
	}
	return nil
}

// plainPath accepts most valid paths in one pass: printable ASCII in which no segment starts with a
// dot.
func plainPath(path string) bool {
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
	return previous != '/' && segments <= MaxPathSegments
}

// within reports whether path is prefix itself or lies below it.
func within(path, prefix string) bool {
	prefix = strings.TrimSuffix(prefix, "/")
	return strings.HasPrefix(path, prefix) && (len(path) == len(prefix) || path[len(prefix)] == '/')
}

// depth returns the number of segments of a path.
func depth(path string) int { return strings.Count(path, "/") }
