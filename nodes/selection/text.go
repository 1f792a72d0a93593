package selection

import (
	"bytes"
	"strings"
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

// hostIn returns the host in a label that one of Lockstep's clients or gateways has made. It returns other labels whole.
func hostIn(label string) string {
	first, rest, _ := strings.Cut(label, " ")
	if first == "redis" { // "redis host name"
		host, _, _ := strings.Cut(rest, " ")
		return host
	}
	if i := strings.IndexByte(first, '['); i > 0 && strings.HasSuffix(first, "]") { // "user@host[pid] program"
		return first[strings.LastIndexByte(first[:i], '@')+1 : i]
	}
	if first == "Terraform" { // "Terraform of user@host at address"
		return rest[strings.IndexByte(rest, '@')+1:]
	}
	i := strings.LastIndexByte(label, ' ') + 1
	if strings.HasSuffix(label[:i], " at ") || strings.HasSuffix(label[:i], " on ") { // "program at host"
		return label[i:]
	}
	return label
}
