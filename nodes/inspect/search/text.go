package search

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// pattern finds a text in others, ignoring case.
type pattern struct{ folded, buffer []byte }

func newPattern(text string) *pattern { return &pattern{folded: appendFolded(nil, text)} }

func (p *pattern) empty() bool { return len(p.folded) == 0 }

func (p *pattern) in(text string) bool {
	if p.empty() {
		return true
	}
	p.buffer = appendFolded(p.buffer[:0], text)
	return bytes.Contains(p.buffer, p.folded)
}

func appendFolded(dst []byte, text string) []byte {
	for _, r := range text {
		switch {
		case r >= utf8.RuneSelf:
			dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // some letters have two small forms
		case 'A' <= r && r <= 'Z':
			dst = append(dst, byte(r-'A'+'a'))
		default:
			dst = append(dst, byte(r))
		}
	}
	return dst
}
