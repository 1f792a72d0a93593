package lockpath

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestValidate(t *testing.T) {
	for _, c := range []struct {
		name, path, want string
	}{
		{"plain", "/orders/eu/42", ""},
		{"one segment", "/a", ""},
		{"hidden segment", "/.hidden/..x/...", ""},
		{"other scripts", "/заказы/注文", ""},
		{"most bytes", "/" + strings.Repeat("x", MaxBytes-1), ""},
		{"most segments", strings.Repeat("/s", MaxSegments), ""},
		{"most segments, not plain", strings.Repeat("/ü", MaxSegments), ""},
		{"empty", "", "must not be empty"},
		{"no slash", "a/b", "must start with '/'"},
		{"only a slash", "/", "is not a lock"},
		{"trailing slash", "/a/", "segment 2 is empty"},
		{"double slash", "/a//b", "segment 2 is empty"},
		{"two slashes", "//", "segment 1 is empty"},
		{"dot", "/a/./b", `segment 2 is "."`},
		{"dots", "/a/..", `segment 2 is ".."`},
		{"newline", "/a\nb", "control character at byte 2"},
		{"delete", "/a\x7f", "control character at byte 2"},
		{"C1 control", "/a\u0085", "control character at byte 2"},
		{"zero byte", "/a\x00", "control character at byte 2"},
		{"broken UTF-8", "/a\xff", "not valid UTF-8"},
		{"too many bytes", "/" + strings.Repeat("x", MaxBytes), "513 bytes exceeds the limit of 512"},
		{"too many segments", strings.Repeat("/s", MaxSegments+1), "33 segments exceeds the limit of 32"},
		{"too many segments, not plain", strings.Repeat("/ü", MaxSegments+1), "33 segments exceeds the limit of 32"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := Validate(c.path)
			if c.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorAs(t, err, new(*Error))
			assert.ErrorContains(t, err, c.want)
		})
	}
}

func isValidPathReference(path string) bool {
	if len(path) < 2 || len(path) > 512 || path[0] != '/' || !utf8.ValidString(path) {
		return false
	}
	for _, r := range path {
		if unicode.IsControl(r) {
			return false
		}
	}
	segments := strings.Split(path[1:], "/")
	for _, s := range segments {
		if s == "" || s == "." || s == ".." {
			return false
		}
	}
	return len(segments) <= 32
}

func FuzzValidate(f *testing.F) {
	for _, seed := range []string{"/a/b", "/", "", "//", "/..", "/a/.b", "/\x7f", "/ü", "/a\xff", strings.Repeat("/a", 33)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, path string) {
		require.Equal(t, isValidPathReference(path), Validate(path) == nil)
		require.Equal(t, isValidPathReference(path) || path == "/", ValidatePrefix(path) == nil)
	})
}
