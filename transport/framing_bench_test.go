package transport_test

import (
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// repeatingReader is an endless stream that repeats the same frames.
type repeatingReader struct {
	data   []byte
	offset int
}

func (r *repeatingReader) Read(p []byte) (int, error) {
	if r.offset == len(r.data) {
		r.offset = 0
	}
	n := copy(p, r.data[r.offset:])
	r.offset += n
	return n, nil
}

func BenchmarkFrameReader(b *testing.B) {
	var wire []byte
	for range 500 {
		wire = transport.AppendFrame(wire, make([]byte, 60))
	}
	frames := transport.NewFrameReader(&repeatingReader{data: wire}, testSizeLimit)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := frames.Read(); err != nil {
			b.Fatal(err)
		}
	}
}

func newAcquireFrame() *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Id: 12345, Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: &lockstepv1.RequestHeader{Session: 77, Sequence: 12345, AckedThrough: 12340},
		Owner:  9, Path: "/orders/eu/42", Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: -1,
	}}}
}

func BenchmarkAppendMessage(b *testing.B) {
	m := newAcquireFrame()
	var dst []byte
	b.ReportAllocs()
	for b.Loop() {
		dst, _ = transport.AppendMessage(dst[:0], m)
	}
}

// BenchmarkFrameWriter measures the per-frame cost when many goroutines write to a no-op sink.
func BenchmarkFrameWriter(b *testing.B) {
	for _, c := range []struct {
		name string
		put  func(w *transport.FrameWriter) error
	}{
		{"payload", func(w *transport.FrameWriter) error { return w.TryEnqueue(make([]byte, 60)) }},
		{"message", func() func(w *transport.FrameWriter) error {
			m := newAcquireFrame()
			return func(w *transport.FrameWriter) error { return w.TryEnqueueMessage(m) }
		}()},
	} {
		b.Run(c.name, func(b *testing.B) {
			var sink countingWriter
			w := transport.NewFrameWriter(&sink, 1<<20)
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if err := retryWhileFull(func() error { return c.put(w) }); err != nil {
						b.Error(err)
						return
					}
				}
			})
			require.NoError(b, w.Close(b.Context()))
			b.ReportMetric(float64(b.N)/float64(sink.writeCount.Load()), "frames/write")
		})
	}
}

type countingWriter struct{ writeCount atomic.Int64 }

func (c *countingWriter) Write(p []byte) (int, error) {
	c.writeCount.Add(1)
	return io.Discard.Write(p)
}
