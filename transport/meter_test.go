package transport_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/transport"
)

// meter is a Meter with a fixed byte budget.
type meter struct {
	free, kept, expected int
	awaiting             bool
}

var errFull = errors.New("full")

func (m *meter) ReserveMemory(change int) error {
	if change > m.free {
		return errFull
	}
	m.free, m.kept = m.free-change, m.kept+change
	return nil
}

func (m *meter) OnLargeFrame(length int) { m.expected += length }

func (m *meter) SetAwaitingPayload(rest bool) { m.awaiting = rest }

func TestFrameReader_UsesMeter(t *testing.T) {
	small, large := transport.AppendFrame(nil, make([]byte, 1000)), transport.AppendFrame(nil, make([]byte, 200_000))
	for _, c := range []struct {
		name string
		wire []byte
		free int
		want error
	}{
		{"small frames are free", bytes.Repeat(small, 100), 0, io.EOF},
		{"large frame over capacity", large, 100_000, errFull},
		{"large frames within capacity", bytes.Repeat(large, 3), 1 << 19, io.EOF},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := &meter{free: c.free}
			frames := transport.NewFrameReader(&chunks{data: c.wire, size: 4096}, limit)
			frames.SetMeter(m)
			var err error
			for err == nil {
				_, err = frames.Read()
			}
			require.ErrorIs(t, err, c.want)
			frames.Drop()
			assert.Zero(t, m.kept)
			assert.False(t, m.awaiting)
		})
	}
}

// Every large frame is reported to the meter, even if it fits in the existing buffer.
func TestFrameReader_AnnouncesEachLargeFrame(t *testing.T) {
	pair := transport.AppendFrame(transport.AppendFrame(nil, make([]byte, 20_000)), make([]byte, 4_700))
	m := &meter{free: 1 << 20}
	frames := transport.NewFrameReader(bytes.NewReader(bytes.Repeat(pair, 10)), limit)
	frames.SetMeter(m)
	for range 20 {
		_, err := frames.Read()
		require.NoError(t, err)
	}
	assert.Equal(t, 200_000, m.expected)
}

// For any input, all memory beyond the free buffer is charged to the meter and eventually released.
func TestProp_FrameReaderMeterAccounting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var wire []byte
		for _, n := range rapid.SliceOfN(rapid.OneOf(rapid.IntRange(0, 100), rapid.IntRange(0, 300_000)), 1, 20).Draw(t, "sizes") {
			wire = transport.AppendFrame(wire, make([]byte, n))
		}
		m := &meter{free: rapid.IntRange(0, 1<<20).Draw(t, "free")}
		all := m.free
		frames := transport.NewFrameReader(&chunks{data: wire, size: rapid.IntRange(1, 100_000).Draw(t, "chunk")}, limit)
		frames.SetMeter(m)
		for {
			payload, err := frames.Read()
			if err != nil {
				break
			}
			require.LessOrEqual(t, len(payload), max(m.kept, 4<<10))
			require.Equal(t, all, m.free+m.kept)
		}
		frames.Drop()
		require.Equal(t, all, m.free)
	})
}
