package redis

import "strings"

// globPattern is a KEYS or SCAN pattern supporting *, ?, [a-z], [^a] and \. Unlike path.Match, it operates on
// bytes and has no invalid patterns.
type globPattern string

// match reports whether the pattern matches all of name. steps measures the work done, which is
// O(len(g) * len(name)).
func (g globPattern) match(name string) (matches bool, steps int) {
	// Only the most recent star needs backtracking. afterStar is the rest of the pattern, and untried is
	// the input it has not consumed.
	var afterStar globPattern
	var untried string
	for name != "" {
		if strings.HasPrefix(string(g), "*") {
			g = g[1:]
			afterStar, untried = g, name
			steps++
			continue
		}
		accepted, rest := g.matchFirstElement(name[0])
		steps += 1 + len(g) - len(rest)
		switch {
		case accepted:
			g, name = rest, name[1:]
		case untried == "":
			return false, steps
		default:
			untried = untried[1:]
			g, name = afterStar, untried
		}
	}
	return strings.Trim(string(g), "*") == "", steps + len(g)
}

// matchFirstElement matches b against the first element of the pattern, which must not be a star.
func (g globPattern) matchFirstElement(b byte) (accepted bool, rest globPattern) {
	switch {
	case g == "":
		return false, ""
	case strings.HasPrefix(string(g), "[^"):
		accepted, rest = g[2:].matchCharClass(b)
		return !accepted, rest
	case g[0] == '[':
		return g[1:].matchCharClass(b)
	case g[0] == '\\' && len(g) > 1:
		return g[1] == b, g[2:]
	}
	return g[0] == '?' || g[0] == b, g[1:]
}

// matchCharClass matches b against the character class at the start of g. The class extends to the next
// closing bracket or to the end of the pattern.
func (g globPattern) matchCharClass(b byte) (accepted bool, rest globPattern) {
	for g != "" && g[0] != ']' {
		low, high, size := g[0], g[0], 1
		if g[0] == '\\' && len(g) > 1 {
			low, high, size = g[1], g[1], 2
		} else if len(g) > 2 && g[1] == '-' {
			low, high, size = min(g[0], g[2]), max(g[0], g[2]), 3
		}
		accepted = accepted || low <= b && b <= high
		g = g[size:]
	}
	return accepted, g[min(1, len(g)):]
}

// pathBounds returns the range of lock paths that can match the pattern. All matching paths sort after the
// first result and start with the second. Both results may be empty.
func (g globPattern) pathBounds(db int) (after, prefix string) {
	literal := string(g[:min(len(g), hashedPathPrefixBytes)])
	// Non-ASCII bytes and dots are encoded differently depending on the rest of the key.
	if end := strings.IndexFunc(literal, func(r rune) bool { return r > '~' || strings.ContainsRune(`*?[\`, r) }); end >= 0 {
		literal = literal[:end]
	}
	if len(strings.TrimLeft(literal, ".")) < 2 {
		return "", ""
	}
	return LockPathForKey(db, literal[:len(literal)-1]), LockPathForKey(db, literal)
}
