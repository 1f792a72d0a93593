package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzOrigins(f *testing.F) {
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1}, "n2")
	f.Fuzz(func(t *testing.T, garbage []byte, relay string) {
		decodeCommandOrigins(garbage)
		want := CommandOrigin{relay, string(garbage), "password:1"}
		require.Equal(t, map[uint32]*CommandOrigin{1: {}, 300: &want},
			decodeCommandOrigins(AppendCommandOrigin(AppendCommandOrigin(nil, 1, CommandOrigin{}), 300, want)))
	})
}
