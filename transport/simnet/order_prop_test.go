package simnet_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/transport"
	"lockstep/transport/simnet"
)

// generateQuality generates a link that can have any kind of fault but eventually delivers all data.
func generateQuality(t *rapid.T) simnet.LinkQuality {
	return simnet.LinkQuality{
		Latency:       time.Duration(rapid.IntRange(0, 20).Draw(t, "latency ms")) * time.Millisecond,
		Jitter:        time.Duration(rapid.IntRange(0, 20).Draw(t, "jitter ms")) * time.Millisecond,
		LossRate:      rapid.Float64Range(0, 0.5).Draw(t, "loss"),
		ReorderRate:   rapid.Float64Range(0, 0.5).Draw(t, "reorder"),
		DuplicateRate: rapid.Float64Range(0, 0.5).Draw(t, "duplicate"),
		Bandwidth:     int64(rapid.SampledFrom([]int{0, 0, 10_000, 1_000_000}).Draw(t, "bandwidth")),
		ResetRate:     rapid.SampledFrom([]float64{0, 0, 0, 0.02}).Draw(t, "reset"),
	}
}

type scriptStep struct {
	action         string
	streamIndex    int
	bytesOrMillis  int
	forwardQuality simnet.LinkQuality
	reverseQuality simnet.LinkQuality
}

const scriptStreamCount = 6

func generateScript(t *rapid.T) []scriptStep {
	script := make([]scriptStep, rapid.IntRange(1, 40).Draw(t, "steps"))
	for i := range script {
		s := &script[i]
		s.action = rapid.SampledFrom([]string{
			"send", "send", "send", "send", "wait", "wait", "link", "cut", "join", "pause",
		}).Draw(t, "step")
		switch s.action {
		case "send":
			s.streamIndex = rapid.IntRange(0, scriptStreamCount-1).Draw(t, "stream")
			s.bytesOrMillis = rapid.IntRange(1, 3000).Draw(t, "bytes")
		case "wait", "pause":
			s.bytesOrMillis = rapid.IntRange(1, 500).Draw(t, "ms")
		case "link":
			s.forwardQuality, s.reverseQuality = generateQuality(t), generateQuality(t)
		}
	}
	return script
}

// The data read from a stream is always a prefix of the data written to it. Unless a fault broke
// the connection, all data is read in the end.
func TestProp_StreamsKeepTheirOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		seed, script := rapid.Uint64().Draw(rt, "seed"), generateScript(rt)
		var recorders []streamRecorder
		inVirtualTime(t, seed, func(_ *testing.T, w *hostPair) {
			recorders = w.runScript(script)
		})
		for _, p := range recorders {
			p.check(rt)
		}
	})
}

func (h *hostPair) runScript(script []scriptStep) []streamRecorder {
	var recorders []*streamRecorder
	for i := range scriptStreamCount / 2 {
		atA, atB := h.openStream()
		recorders = append(recorders, newStreamRecorder(fmt.Sprint("there ", i), atA, atB), newStreamRecorder(fmt.Sprint("back ", i), atB, atA))
	}
	for _, s := range script {
		h.runStep(s, recorders)
	}
	h.HealAll()
	h.setBothLinks(simnet.LinkQuality{})
	h.sleep(time.Minute)
	synctest.Wait()
	results := make([]streamRecorder, len(recorders))
	for i, p := range recorders {
		results[i] = *p // copy the results before test cleanup closes the streams
	}
	return results
}

func (h *hostPair) runStep(s scriptStep, recorders []*streamRecorder) {
	switch s.action {
	case "send":
		recorders[s.streamIndex].write(s.bytesOrMillis)
	case "wait":
		h.sleep(time.Duration(s.bytesOrMillis) * time.Millisecond)
	case "link":
		h.SetLink("a", "b", s.forwardQuality)
		h.SetLink("b", "a", s.reverseQuality)
	case "cut":
		h.CutLink("a", "b")
	case "join":
		h.RestoreLink("a", "b")
	case "pause":
		h.Pause("b")
		h.sleep(time.Duration(s.bytesOrMillis) * time.Millisecond)
		h.Resume("b")
	}
}

type streamRecorder struct {
	name              string
	writer, reader    transport.Stream
	sent, received    []byte
	writeErr, readErr error
}

func newStreamRecorder(name string, in, out transport.Stream) *streamRecorder {
	p := &streamRecorder{name: name, writer: in, reader: out}
	go func() {
		buf := make([]byte, 1000)
		for p.readErr == nil {
			var n int
			n, p.readErr = out.Read(buf)
			p.received = append(p.received, buf[:n]...)
		}
	}()
	return p
}

func (r *streamRecorder) write(size int) {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte((len(r.sent) + i) * 7 / 5)
	}
	n, err := r.writer.Write(data)
	r.sent = append(r.sent, data[:n]...)
	r.writeErr = err
}

func (r *streamRecorder) check(rt *rapid.T) {
	require.LessOrEqual(rt, len(r.received), len(r.sent), "%s: more arrived than was sent", r.name)
	require.True(rt, bytes.Equal(r.sent[:len(r.received)], r.received), "%s: other bytes than were sent", r.name)
	if r.readErr == nil {
		require.Len(rt, r.received, len(r.sent), "%s: something is missing", r.name)
	}
	for _, err := range []error{r.writeErr, r.readErr} {
		if err != nil && !errors.Is(err, transport.ErrConnLost) {
			rt.Fatalf("%s: %v", r.name, err)
		}
	}
}
