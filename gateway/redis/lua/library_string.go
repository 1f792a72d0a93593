package lua

import "strings"

var stringLibrary = newLibrary(builtinFuncs{
	"byte":   stringByte,
	"char":   stringChar,
	"find":   stringFind,
	"format": stringFormat,
	"gmatch": stringGmatch,
	"len":    func(m *vm, a builtinArgs) { m.push(intValue(len(a.stringAt(0)))) },
	"lower":  func(m *vm, a builtinArgs) { m.push(m.changeCase(a.stringAt(0), 'a')) },
	"match":  stringMatch,
	"rep":    stringRep,
	"sub": func(m *vm, a builtinArgs) {
		m.push(stringValue(substring(a.stringAt(0), a.integerAt(1), a.integerOrDefault(2, -1))))
	},
	"upper": func(m *vm, a builtinArgs) { m.push(m.changeCase(a.stringAt(0), 'A')) },
}, nil /* constants */, "dump gfind gsub reverse")

// absoluteStringIndex converts a negative position, which is relative to the end of s, to an absolute position.
func absoluteStringIndex(s string, i int) int {
	if i < 0 {
		return len(s) + 1 + i
	}
	return i
}

func substring(s string, first, last int) string {
	first, last = max(absoluteStringIndex(s, first), 1), min(absoluteStringIndex(s, last), len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringByte(m *vm, a builtinArgs) {
	s, first := a.stringAt(0), a.integerOrDefault(1, 1)
	for _, c := range []byte(substring(s, first, a.integerOrDefault(2, first))) {
		m.pushAll(intValue(int(c)))
	}
}

func stringChar(m *vm, a builtinArgs) {
	m.chargeMemory(2 * len(a.values))
	s := make([]byte, len(a.values))
	for i := range s {
		c := a.integerAt(i)
		s[i] = byte(c)
		if int(s[i]) != c {
			a.throwBadArgument(i, "invalid value")
		}
	}
	m.push(stringValue(string(s)))
}

// changeCase converts ASCII letters to lower case if alphabet is 'a', and to upper case if it is 'A'.
func (m *vm) changeCase(s string, alphabet byte) value {
	m.chargeMemory(2 * len(s))
	m.chargeSteps(len(s) / scannedBytesPerStep)
	changed := []byte(s)
	for i, c := range changed {
		if isLetter(c) {
			changed[i] = (c | 0x20) - 'a' + alphabet
		}
	}
	return stringValue(string(changed))
}

func stringRep(m *vm, a builtinArgs) {
	s, count := a.stringAt(0), max(a.integerAt(1), 0)
	m.chargeMemory(int(min(int64(len(s))*int64(count), maxMemoryBytes+1)))
	m.push(stringValue(strings.Repeat(s, count)))
}

// findFirstMatch implements the search for string.find and string.match.
func (m *patternMatcher) findFirstMatch(a builtinArgs, isFind bool) (start, end int) {
	pattern := a.stringAt(1)
	from := max(0, min(absoluteStringIndex(m.subject, a.integerOrDefault(2, 1))-1, len(m.subject)))
	m.vm.chargeSteps(2 + len(pattern)/scannedBytesPerStep)
	if !isFind || !a.valueOrNil(3).isTruthy() && strings.ContainsAny(pattern, "^$*+?.([%-") {
		pattern, anchored := strings.CutPrefix(pattern, "^")
		return m.search(from, pattern, anchored)
	}
	// strings.Index is faster, but charging for its worst case would overcharge ordinary searches.
	for start = from; start+len(pattern) <= len(m.subject); start++ {
		m.vm.chargeSteps(1 + len(pattern)/bulkBytesPerStep)
		if strings.HasPrefix(m.subject[start:], pattern) {
			return start, start + len(pattern)
		}
	}
	return 0, noMatch
}

func stringFind(m *vm, a builtinArgs) {
	x := patternMatcher{vm: m, subject: a.stringAt(0)}
	if start, end := x.findFirstMatch(a, true /* isFind */); end != noMatch {
		m.pushAll(intValue(start+1), intValue(end))
		x.pushCaptures()
	} else {
		m.push(value{})
	}
}

func stringMatch(m *vm, a builtinArgs) {
	x := patternMatcher{vm: m, subject: a.stringAt(0)}
	if start, end := x.findFirstMatch(a, false /* isFind */); end != noMatch {
		x.pushMatch(start, end)
	} else {
		m.push(value{})
	}
}

func stringGmatch(m *vm, a builtinArgs) {
	m.chargeMemory(bytesPerObject)
	x := patternMatcher{vm: m, subject: a.stringAt(0)}
	pattern := a.stringAt(1)
	from := 0
	m.push(m.newFunction(func(*vm, []value) {
		if start, end := x.search(from, pattern, false /* anchored */); end != noMatch {
			from = max(end, start+1)
			x.pushMatch(start, end)
		}
	}))
}
