package prose_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/internal/prose"
)

func TestEscapeControl(t *testing.T) {
	for in, want := range map[string]string{
		"/orders/eu 42": "/orders/eu 42",
		"Zürich 東京 נעל 🔒 می\u200cروم": "Zürich 東京 נעל 🔒 می\u200cروم",
		"\x1b[2J\a\r":            `\x1b[2J\x07\x0d`,
		"two\nlines\t":           `two\nlines\x09`,
		"\u202eoops\u2028\u0085": `\u202eoops\u2028\u0085`,
		"\xff\U000e0041":         `\xff\U000e0041`,
	} {
		assert.Equal(t, want, prose.EscapeControl(in))
	}
	assert.Equal(t, "two\nlines\t\\x1b", prose.EscapeMultiline("two\nlines\t\x1b"))
}

func TestIsShellLiteral(t *testing.T) {
	for _, s := range []string{
		"/orders/eu-1", "n1.example.com:7411", "ann@example.com", "./data", "/prod/#state", "2030-01-01T00:00:00+01:00",
	} {
		assert.True(t, prose.IsShellLiteral(s), s)
	}
	for _, s := range []string{"", "-rf", "--force", "@args", "=ls", "+x", "#state", "/a;b/#state", "/a\xff"} {
		assert.False(t, prose.IsShellLiteral(s), "%q", s)
	}
	for _, r := range " \t\r\n\x00\x1b!\"#$%&'()*,;<>?[\\]^`{|}~\u2019\u02ba\u202e" {
		assert.False(t, prose.IsShellLiteral("/a"+string(r)+"b"), "%q", r)
	}
}
