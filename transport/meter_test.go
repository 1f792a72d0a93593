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

// fakeMeter has a fixed byte budget.
type fakeMeter struct {
	freeBytes, reservedBytes, largeFrameBytes int
	isAwaitingPayload                         bool
}

var errMeterFull = errors.New("full")

func (m *fakeMeter) ReserveMemory(change int) error {
	if change > m.freeBytes {
		return errMeterFull
	}
	m.freeBytes, m.reservedBytes = m.freeBytes-change, m.reservedBytes+change
	return nil
}

func (m *fakeMeter) OnLargeFrame(length int) { m.largeFrameBytes += length }

func (m *fakeMeter) SetAwaitingPayload(awaiting bool) { m.isAwaitingPayload = awaiting }

func TestFrameReader_UsesMeter(t *testing.T) {
	small, large := transport.AppendFrame(nil, make([]byte, 1000)), transport.AppendFrame(nil, make([]byte, 200_000))
	for _, c := range []struct {
		name string
		wire []byte
		free int
		want error
	}{
		{"small frames are free", bytes.Repeat(small, 100), 0, io.EOF},
		{"large frame over capacity", large, 100_000, errMeterFull},
		{"large frames within capacity", bytes.Repeat(large, 3), 1 << 19, io.EOF},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := &fakeMeter{freeBytes: c.free}
			frames := transport.NewFrameReader(&chunkedReader{data: c.wire, chunkSize: 4096}, testSizeLimit)
			frames.SetMeter(m)
			var err error
			for err == nil {
				_, err = frames.Read()
			}
			require.ErrorIs(t, err, c.want)
			frames.ReleaseBuffer()
			assert.Zero(t, m.reservedBytes)
			assert.False(t, m.isAwaitingPayload)
		})
	}
}

// Every large frame is reported to the meter, even if it fits in the existing buffer.
func TestFrameReader_ReportsLargeFramesToMeter(t *testing.T) {
	pair := transport.AppendFrame(transport.AppendFrame(nil, make([]byte, 20_000)), make([]byte, 4_700))
	m := &fakeMeter{freeBytes: 1 << 20}
	frames := transport.NewFrameReader(bytes.NewReader(bytes.Repeat(pair, 10)), testSizeLimit)
	frames.SetMeter(m)
	for range 20 {
		_, err := frames.Read()
		require.NoError(t, err)
	}
	assert.Equal(t, 200_000, m.largeFrameBytes)
}

// For any input, all memory beyond the free buffer is charged to the meter and eventually released.
func TestProp_FrameReaderMeterAccounting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var wire []byte
		for _, n := range rapid.SliceOfN(rapid.OneOf(rapid.IntRange(0, 100), rapid.IntRange(0, 300_000)), 1, 20).Draw(t, "sizes") {
			wire = transport.AppendFrame(wire, make([]byte, n))
		}
		m := &fakeMeter{freeBytes: rapid.IntRange(0, 1<<20).Draw(t, "free")}
		all := m.freeBytes
		frames := transport.NewFrameReader(&chunkedReader{data: wire, chunkSize: rapid.IntRange(1, 100_000).Draw(t, "chunk")}, testSizeLimit)
		frames.SetMeter(m)
		for {
			payload, err := frames.Read()
			if err != nil {
				break
			}
			require.LessOrEqual(t, len(payload), max(m.reservedBytes, 4<<10))
			require.Equal(t, all, m.freeBytes+m.reservedBytes)
		}
		frames.ReleaseBuffer()
		require.Equal(t, all, m.freeBytes)
	})
}
