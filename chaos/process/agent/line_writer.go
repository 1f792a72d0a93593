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
func (p *lineWriter) Timestamp() time.Duration { return p.now() }

// Record writes an event with the current time.
func (p *lineWriter) Record(e history.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.now()
	for at <= p.lastTimestamp {
		at = p.now()
	}
	p.lastTimestamp = at
	p.writeEventLocked(at, e)
}

// RecordAt writes an event that happened earlier.
func (p *lineWriter) RecordAt(at time.Duration, e history.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeEventLocked(at, e)
}

func (p *lineWriter) writeEventLocked(at time.Duration, e history.Event) {
	p.lineBuf.Reset()
	p.lineBuf.WriteByte(LinePrefixEvent)
	if err := p.encoder.WriteLine(history.Line{Seq: 1, At: at, Event: e}); err != nil {
		p.onWriteError(err)
	}
	p.flushLine()
}

// sendRequest sends a request to the parent.
func (p *lineWriter) sendRequest(req Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lineBuf.Reset()
	p.lineBuf.WriteByte(LinePrefixRequest)
	if err := json.NewEncoder(&p.lineBuf).Encode(req); err != nil {
		p.onWriteError(err)
	}
	p.flushLine()
}

func (p *lineWriter) flushLine() {
	if _, err := p.out.Write(p.lineBuf.Bytes()); err != nil {
		p.onWriteError(err)
	}
}
