package monitors

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/internal/testenv"
	"lockstep/transport"
)

func TestMessagesParsedAcrossWrites(t *testing.T) {
	testenv.SkipIfShort(t, "tries many ways to split a stream")
	want := []string{"first", "", strings.Repeat("x", transport.MaxFrameSize+1), "last"}
	var stream []byte
	for _, m := range want {
		stream = transport.AppendFrame(stream, []byte(m))
	}
	for _, size := range []int{3, 4096, len(stream)} {
		var s messageSplitter
		var got []string
		for write := range slices.Chunk(stream, size) {
			s.split(write, func(payload []byte) { got = append(got, string(payload)) })
		}
		assert.True(t, slices.Equal(want, got), "with writes of %d bytes", size)
	}
}
