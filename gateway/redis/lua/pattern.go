package lua

import "strings"

// A patternMatcher matches a Lua pattern by backtracking. That can take exponential time, so each
// item that it tries costs a step.
type patternMatcher struct {
	vm       *vm
	subject  string
	captures []capture
}

type capture struct{ start, end int }

const (
	noMatch = -1

	// Special values of capture.end.
	captureEndUnfinished   = -1
	captureEndPositionOnly = -2
)

// search finds the first match at or after from. If there is no match, end is noMatch.
func (m *patternMatcher) search(from int, pattern string, anchored bool) (start, end int) {
	for start = from; start <= len(m.subject); start++ {
		m.captures = m.captures[:0]
		end = m.match(start, pattern)
		if end != noMatch || anchored {
			return start, end
		}
	}
	return 0, noMatch
}

// match matches p against the subject starting at the given offset. It returns the end offset, or noMatch.
func (m *patternMatcher) match(pos int, p string) int {
	m.vm.increaseStackDepth(2)
	for p != "" && pos != noMatch {
		m.vm.chargeSteps(1)
		pos, p = m.matchItem(pos, p)
	}
	m.vm.stackDepth -= 2
	return pos
}

// matchItem matches the first item of the pattern. If that item may need backtracking, it matches the rest as well.
func (m *patternMatcher) matchItem(pos int, p string) (end int, rest string) {
	switch second := byteAt(p, 1); {
	case p[0] == '(' && second == ')':
		return m.startCapture(capture{pos, captureEndPositionOnly}, p[2:]), ""
	case p[0] == '(':
		return m.startCapture(capture{pos, captureEndUnfinished}, p[1:]), ""
	case p[0] == ')':
		return m.endCapture(pos, p[1:]), ""
	case p == "$" && pos == len(m.subject):
		return pos, ""
	case p == "$":
		return noMatch, ""
	case p[0] == '%' && (second == 'b' || second == 'f' || isDigit(second)):
		m.vm.throwUnsupported("the pattern " + p[:2])
	}
	class := p[:m.charClassLength(p)]
	rest = p[len(class):]
	if rest != "" && strings.Contains("?*+-", rest[:1]) {
		return m.matchRepetition(pos, class, rest[0], rest[1:]), ""
	}
	if m.matchesClassAt(pos, class) {
		return pos + 1, rest
	}
	return noMatch, ""
}

func (m *patternMatcher) matchRepetition(pos int, class string, quantifier byte, rest string) int {
	for ; quantifier == '-'; pos++ {
		if end := m.match(pos, rest); end != noMatch || !m.matchesClassAt(pos, class) {
			return end
		}
	}
	count := 0
	for (quantifier != '?' || count == 0) && m.matchesClassAt(pos+count, class) {
		count++
	}
	for ; count > 0 || count == 0 && quantifier != '+'; count-- {
		if end := m.match(pos+count, rest); end != noMatch {
			return end
		}
	}
	return noMatch
}

func (m *patternMatcher) startCapture(c capture, rest string) int {
	if len(m.captures) == maxCaptures {
		m.vm.failf("too many captures")
	}
	if len(m.captures) == cap(m.captures) {
		m.vm.chargeMemory((1 + len(m.captures)) * bytesPerValue / 2)
	}
	m.captures = append(m.captures, c)
	end := m.match(c.start, rest)
	if end == noMatch {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

func (m *patternMatcher) endCapture(pos int, rest string) int {
	i := len(m.captures) - 1
	for i >= 0 && m.captures[i].end != captureEndUnfinished {
		i--
	}
	if i < 0 {
		m.vm.failf("invalid pattern capture")
	}
	m.captures[i].end = pos
	end := m.match(pos, rest)
	if end == noMatch {
		m.captures[i].end = captureEndUnfinished
	}
	return end
}

// charClassLength returns the length of the character class (a, %a or [a-z]) at the start of p.
func (m *patternMatcher) charClassLength(p string) int {
	switch {
	case p == "%":
		m.vm.failf("malformed pattern (ends with '%%')")
	case p[0] == '%':
		return 2
	case p[0] != '[':
		return 1
	}
	first := len(p) - len(strings.TrimPrefix(p[1:], "^"))
	for i := first; i < len(p); i++ {
		m.vm.chargeSteps(1)
		if p[i] == '%' {
			i++
		} else if p[i] == ']' && i > first {
			return i + 1
		}
	}
	m.vm.failf("malformed pattern (missing ']')")
	return 0
}

func (m *patternMatcher) matchesClassAt(pos int, class string) bool {
	m.vm.chargeSteps(1 + len(class)/4)
	switch c := byteAt(m.subject, pos); {
	case pos >= len(m.subject):
		return false
	case class[0] == '%':
		return inCharClass(c, class[1])
	case class[0] == '[':
		set, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inCharSet(c, set) != negated
	default:
		return class == "." || class[0] == c
	}
}

func inCharSet(c byte, set string) (found bool) {
	for set != "" && !found {
		switch {
		case len(set) >= 2 && set[0] == '%':
			found, set = inCharClass(c, set[1]), set[2:]
		case len(set) >= 3 && set[1] == '-':
			found, set = set[0] <= c && c <= set[2], set[3:]
		default:
			found, set = set[0] == c, set[1:]
		}
	}
	return found
}

// charClassRanges defines the byte ranges for %a, %c and so on.
var charClassRanges = [256]string{
	'a': "a-zA-Z", 'c': "\x00-\x1f\x7f", 'd': "0-9", 'l': "a-z", 'p': "!-/:-@[-`{-~",
	's': " \t-\r", 'u': "A-Z", 'w': "a-zA-Z0-9", 'x': "0-9a-fA-F", 'z': "\x00",
}

// inCharClass reports whether c is in the named class. An uppercase name negates the class.
func inCharClass(c, name byte) bool {
	if set := charClassRanges[name|0x20]; set != "" {
		return inCharSet(c, set) == (name >= 'a')
	}
	return c == name
}

func (m *patternMatcher) pushCaptures() {
	for _, c := range m.captures {
		switch c.end {
		case captureEndUnfinished:
			m.vm.failf("unfinished capture")
		case captureEndPositionOnly:
			m.vm.push(intValue(c.start + 1))
		default:
			m.vm.push(stringValue(m.subject[c.start:c.end]))
		}
	}
}

// pushMatch pushes the captures, or the whole match if the pattern has none.
func (m *patternMatcher) pushMatch(start, end int) {
	m.pushCaptures()
	if len(m.captures) == 0 {
		m.vm.push(stringValue(m.subject[start:end]))
	}
}
