package redis

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
)

// goldenPathSegments maps keys to their path segments. The mapping must never change, or nodes running different
// versions could grant the same key twice.
var goldenPathSegments = map[string]string{
	"": "%", "%": "%25", ".": "%2E", "..": "%2E%2E", "...": "...", "a/b c": "a%2Fb%20c", `{Job}:1*?\~!`: `{Job}:1*?\~!`,
	"\x00\n\x7f": "%00%0A%7F", "¡é锁\ufffd🔒": "¡é锁\ufffd🔒", "\u0085\u00a0": "%C2%85%C2%A0", "\xff\xed\xa0\x80\xc3": "%FF%ED%A0%80%C3",

	strings.Repeat("k", 503): strings.Repeat("k", 503),
	strings.Repeat("k", 504): strings.Repeat("k", 119) + "%%c1273f790114ff92d7f1913c1a653ffa1296c76ddf0263389f533fbe15398d96",
	strings.Repeat("/", 168): strings.Repeat("%2F", 39) + "%%91e1fd164507bc4f5f4e65043b1ddf7986a31a42ce92601a7861735534b68455",
	strings.Repeat("é", 252): strings.Repeat("é", 59) + "%%86be8b43fe736b4ffdf8d89ade900626bc8fee691678db779991baf6a25a6501",
}

func TestKeyToPathMappingIsStable(t *testing.T) {
	for key, segment := range goldenPathSegments {
		assert.Equal(t, "/redis/7/"+segment, LockPathForKey(7, key))
	}
}

// FuzzPath checks that each path contains its key or the key's hash, which rules out collisions.
func FuzzPath(f *testing.F) {
	for key := range goldenPathSegments {
		f.Add(uint16(0), key)
	}
	f.Add(uint16(1000), "\u2028\u202e\u200b\ufeff\uffff\u00ad")
	f.Fuzz(func(t *testing.T, db uint16, key string) {
		path := LockPathForKey(int(db), key)
		require.NoError(t, lockpath.Validate(path))
		segment := strings.TrimPrefix(path, fmt.Sprintf("/redis/%d/", db))
		require.NotContains(t, segment, "/")
		if _, hash, long := strings.Cut(segment, "%%"); long {
			require.Equal(t, fmt.Sprintf("%x", sha256.Sum256([]byte(key))), hash)
			return
		}
		back, _ := url.PathUnescape(segment) // "%" gives the empty key
		require.Equal(t, key, back)
	})
}
