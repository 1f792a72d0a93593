package search

import (
	"bytes"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// substringPattern is a case-insensitive substring matcher.
type substringPattern struct{ lowercasePattern, scratchBuffer []byte }

func newSubstringPattern(text string) *substringPattern {
	return &substringPattern{lowercasePattern: appendCaseFolded(nil, text)}
}

func (p *substringPattern) isEmpty() bool { return len(p.lowercasePattern) == 0 }

func (p *substringPattern) matches(text string) bool {
	if p.isEmpty() {
		return true
	}
	p.scratchBuffer = appendCaseFolded(p.scratchBuffer[:0], text)
	return bytes.Contains(p.scratchBuffer, p.lowercasePattern)
}

// matchesLockName reports whether the pattern matches the path or its percent-decoded form. This lets users
// search for a Redis key by its original name.
func (p *substringPattern) matchesLockName(path string) bool {
	if p.matches(path) {
		return true
	}
	if !strings.Contains(path, "%") {
		return false
	}
	escaped, _, _ := strings.Cut(path, "%%") // long keys end in %% and a hash
	name, err := url.PathUnescape(escaped)
	return err == nil && p.matches(name)
}

func appendCaseFolded(dst []byte, text string) []byte {
	for _, r := range text {
		switch {
		case r >= utf8.RuneSelf:
			dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // some letters have two lowercase forms
		case 'A' <= r && r <= 'Z':
			dst = append(dst, byte(r-'A'+'a'))
		default:
			dst = append(dst, byte(r))
		}
	}
	return dst
}
