package dev

import (
	"bytes"
	"io"
	"slices"
	"sync"
)

const maxBufferedOutputBytes = 64 << 10

// linePrefixer prepends a node name to each line. Those that share a mutex can write to the same writer
// without interleaving their output.
type linePrefixer struct {
	mu     *sync.Mutex
	w      io.Writer
	prefix []byte
	// While isBuffering is set, lines go to buffer instead of w. Both fields are guarded by mu.
	isBuffering bool
	buffer      []byte
}

func (p *linePrefixer) startBuffering() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isBuffering = true
}

// stopBuffering flushes the buffered output and stops buffering.
func (p *linePrefixer) stopBuffering() {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = p.w.Write(p.buffer)
	p.isBuffering, p.buffer = false, nil
}

// writeLine writes or buffers one line. If the buffer exceeds maxBufferedOutputBytes, the oldest
// lines are dropped.
func (p *linePrefixer) writeLine(line []byte) {
	out := slices.Concat(p.prefix, bytes.TrimSuffix(line, []byte("\n")), []byte("\n"))
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isBuffering {
		_, _ = p.w.Write(out)
		return
	}
	p.buffer = append(p.buffer, out...)
	for len(p.buffer) > maxBufferedOutputBytes {
		_, p.buffer, _ = bytes.Cut(p.buffer, []byte("\n"))
	}
}
