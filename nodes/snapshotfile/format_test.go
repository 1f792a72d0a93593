package snapshotfile

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRoundTripAndCorruptionDetection(t *testing.T) {
	write := func() []byte {
		var b bytes.Buffer
		require.NoError(t, Write(&b, 77, 5, stringImage("the state")))
		return b.Bytes()
	}
	read := func(data []byte, all bool) (string, error) {
		var got string
		err := Read(bytes.NewReader(data), func(index, term uint64, r io.Reader) error {
			if !all {
				return nil
			}
			b, err := io.ReadAll(r)
			got = fmt.Sprintf("%d %d %s", index, term, b)
			return err
		})
		return got, err
	}
	got, err := read(write(), true)
	require.NoError(t, err)
	require.Equal(t, "77 5 the state", got)
	require.Equal(t, write(), write(), "equal states give equal bytes")
	_, err = read(write(), false)
	require.ErrorIs(t, err, ErrCorrupt, "an image that was not read to its end")
	for i := range write() {
		data := write()
		data[i] ^= 0x10
		got, err := read(data, true)
		require.False(t, err == nil && got != "77 5 the state", "flipped byte %d went unnoticed: %q", i, got)
		_, err = read(write()[:i], true)
		require.Error(t, err, "truncated at %d", i)
	}
}

type stringImage string

func (s stringImage) WriteSnapshot(w io.Writer) error {
	_, err := io.WriteString(w, string(s))
	return err
}
