package tracecontext

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzDecode(f *testing.F) {
	f.Add([]byte("0123456789abcdefspan--id\x01"))
	f.Add(append([]byte("0123456789abcdef"), make([]byte, 9)...))
	f.Add(make([]byte, 25))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) != 25 || bytes.Equal(data[:16], make([]byte, 16)) || bytes.Equal(data[16:24], make([]byte, 8)) {
			require.Zero(t, Decode(data))
			return
		}
		require.Equal(t, data, Encode(Decode(data)))
	})
}
