package prose_test

import (
	"os/exec"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/prose"
	"lockstep/internal/testenv"
)

func TestText(t *testing.T) {
	for in, want := range map[string]string{
		"/orders/eu 42": "/orders/eu 42",
		"Zürich 東京 נעל 🔒 می\u200cروم": "Zürich 東京 נעל 🔒 می\u200cروم",
		"\x1b[2J\a\r":            `\x1b[2J\x07\x0d`,
		"two\nlines\t":           `two\nlines\x09`,
		"\u202eoops\u2028\u0085": `\u202eoops\u2028\u0085`,
		"\xff\U000e0041":         `\xff\U000e0041`,
	} {
		assert.Equal(t, want, prose.Escape(in))
	}
	assert.Equal(t, "two\nlines\t\\x1b", prose.EscapeLines("two\nlines\t\x1b"))
}

func FuzzArg(f *testing.F) {
	bash := testenv.Binary(f, "bash")
	for _, s := range []string{"", "/a/b", "$(touch x)", "it's", "`id`", "a\nb\x1b[2J", "\u202e'\\", "-rf", "~", "a b;c", "\xff\xfea'"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, r := range s {
			if r == 0 {
				return // no argument of a command has it
			}
		}
		arg := prose.ShellQuote(s)
		require.True(t, utf8.ValidString(arg))
		require.Equal(t, arg, prose.Escape(arg))
		command := exec.Command(bash, "-c", "printf %s "+arg)
		command.Env = []string{"LC_ALL=C.UTF-8", "PATH=/nowhere"}
		out, err := command.CombinedOutput()
		require.NoError(t, err)
		require.Equal(t, s, string(out))
	})
}
