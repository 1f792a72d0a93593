//go:build unix

package agent

import (
	"bytes"
	"encoding/json"
	"io"
	"sync"
	"time"

	"lockstep/chaos/workload"
	"lockstep/linearizability/history"
)

// lineWriter is a history.Recorder that emits each line with a single write. Timestamps are strictly
// increasing, except for backdated events.
type lineWriter struct {
	now func() time.Duration
	// onWriteError does not return.
	onWriteError func(error)

	mu            sync.Mutex
	out           io.Writer
	lineBuf       bytes.Buffer
	encoder       *history.Writer
	lastTimestamp time.Duration
}

var _ workload.BackdatingRecorder = (*lineWriter)(nil)

func newLineWriter(out io.Writer, now func() time.Duration, onWriteError func(error)) *lineWriter {
	p := &lineWriter{now: now, onWriteError: onWriteError, out: out}
	p.encoder = history.NewWriter(&p.lineBuf)
	return p
}

// Timestamp implements workload.BackdatingRecorder.
func (w *lineWriter) Timestamp() time.Duration { return w.now() }

// Record writes an event with the current time.
func (w *lineWriter) Record(e history.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := w.now()
	for at <= w.lastTimestamp {
		at = w.now()
	}
	w.lastTimestamp = at
	w.writeEventLocked(at, e)
}

// RecordAt writes an event that happened earlier.
func (w *lineWriter) RecordAt(at time.Duration, e history.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeEventLocked(at, e)
}

func (w *lineWriter) writeEventLocked(at time.Duration, e history.Event) {
	w.lineBuf.Reset()
	w.lineBuf.WriteByte(LinePrefixEvent)
	if err := w.encoder.WriteLine(history.Line{Seq: 1, At: at, Event: e}); err != nil {
		w.onWriteError(err)
	}
	w.flushLine()
}

func (w *lineWriter) sendRequest(req Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lineBuf.Reset()
	w.lineBuf.WriteByte(LinePrefixRequest)
	if err := json.NewEncoder(&w.lineBuf).Encode(req); err != nil {
		w.onWriteError(err)
	}
	w.flushLine()
}

func (w *lineWriter) flushLine() {
	if _, err := w.out.Write(w.lineBuf.Bytes()); err != nil {
		w.onWriteError(err)
	}
}
