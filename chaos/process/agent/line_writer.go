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
	// broken is called when the output cannot be written, and does not return.
	broken func(error)

	mu    sync.Mutex
	out   io.Writer
	line  bytes.Buffer
	lines *history.Writer
	last  time.Duration
}

var _ workload.Backdating = (*lineWriter)(nil)

func newLineWriter(out io.Writer, now func() time.Duration, broken func(error)) *lineWriter {
	p := &lineWriter{now: now, broken: broken, out: out}
	p.lines = history.NewWriter(&p.line)
	return p
}

// Moment implements workload.Backdating.
func (p *lineWriter) Moment() time.Duration { return p.now() }

// Record writes an event with the current time.
func (p *lineWriter) Record(e history.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.now()
	for at <= p.last {
		at = p.now()
	}
	p.last = at
	p.write(at, e)
}

// RecordAt writes an event that happened earlier.
func (p *lineWriter) RecordAt(moment time.Duration, e history.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(moment, e)
}

// write writes an event. The caller must hold mu.
func (p *lineWriter) write(at time.Duration, e history.Event) {
	p.line.Reset()
	p.line.WriteByte(LetterEvent)
	if err := p.lines.WriteLine(history.Line{Seq: 1, At: at, Event: e}); err != nil {
		p.broken(err)
	}
	p.send()
}

// sendRequest sends a request to the parent.
func (p *lineWriter) sendRequest(s Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line.Reset()
	p.line.WriteByte(LetterSay)
	if err := json.NewEncoder(&p.line).Encode(s); err != nil {
		p.broken(err)
	}
	p.send()
}

func (p *lineWriter) send() {
	if _, err := p.out.Write(p.line.Bytes()); err != nil {
		p.broken(err)
	}
}
