package lockpath

import (
	"iter"
	"strings"
)

// Contains reports whether path is prefix or lies below it. It compares whole segments, so /a/b does
// not contain /a/bc. A trailing slash on prefix is ignored. Root and "" contain everything.
func Contains(prefix, path string) bool {
	prefix = strings.TrimSuffix(prefix, "/")
	rest, found := strings.CutPrefix(path, prefix)
	return prefix == "" || found && (rest == "" || rest[0] == '/')
}

// IsAncestor reports whether path lies strictly below ancestor.
func IsAncestor(ancestor, path string) bool {
	return len(path) > len(ancestor) && Contains(ancestor, path)
}

// Overlaps reports whether either path contains the other.
func Overlaps(a, b string) bool { return Contains(a, b) || Contains(b, a) }

// Depth returns the number of segments in a lock path.
func Depth(path string) int { return strings.Count(path, "/") }

// Parent returns path without its last segment, or Root if no segment remains.
func Parent(path string) string {
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return Root
}

// Namespace returns the first segment of path with its leading slash: /orders for /orders/42. It
// returns Root and "" unchanged.
func Namespace(path string) string {
	for i := 1; i < len(path); i++ {
		if path[i] == '/' {
			return path[:i]
		}
	}
	return path
}

// Ancestors yields the lock paths above path, from the top down: /a and /a/b for /a/b/c.
func Ancestors(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := 1; i < len(path); i++ {
			if path[i] == '/' && !yield(path[:i]) {
				return
			}
		}
	}
}

// Prefixes yields every prefix that contains path, from the bottom up: /a/b, /a and Root for /a/b.
func Prefixes(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for p := path; len(p) > len(Root); p = Parent(p) {
			if !yield(p) {
				return
			}
		}
		yield(Root)
	}
}

// DescendantRange returns the range [from, to) that holds exactly the paths below a lock path, in
// byte order. It is not adjacent to the path itself: /a-b sorts between /a and /a/b.
func DescendantRange(path string) (from, to string) {
	return path + "/", path + "0" // '0' is the byte after '/'
}
