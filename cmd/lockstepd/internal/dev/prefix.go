package dev

import (
	"bytes"
	"io"
	"slices"
	"sync"
)

// maxWithheld bounds the withheld lines, in bytes.
const maxWithheld = 64 << 10

// prefixer puts a name before each line. Several prefixers can share one writer without mixing
// lines.
type prefixer struct {
	mu     *sync.Mutex
	w      io.Writer
	prefix []byte
	// withholding: lines go to withheld instead of w. mu guards both fields.
	withholding bool
	withheld    []byte
}

// withhold holds back all lines until release.
func (p *prefixer) withhold() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.withholding = true
}

// release writes the most recent withheld lines.
func (p *prefixer) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = p.w.Write(p.withheld)
	p.withholding, p.withheld = false, nil
}

// line writes a line, or withholds it and drops the oldest ones beyond maxWithheld.
func (p *prefixer) line(line []byte) {
	out := slices.Concat(p.prefix, bytes.TrimSuffix(line, []byte("\n")), []byte("\n"))
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.withholding {
		_, _ = p.w.Write(out)
		return
	}
	p.withheld = append(p.withheld, out...)
	for len(p.withheld) > maxWithheld {
		_, p.withheld, _ = bytes.Cut(p.withheld, []byte("\n"))
	}
}
