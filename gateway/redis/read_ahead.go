package redis

import (
	"io"
	"time"
)

// backgroundReader is a reader that can read in the background while a command runs, to notice that
// the client has disconnected. Only the connection's goroutine may call its methods.
type backgroundReader struct {
	src io.Reader
	// buf is the buffer for background reads. It is allocated on first use.
	buf []byte
	// resultCh delivers the result of the background read. It is nil if no result is outstanding.
	resultCh chan []byte
	// unreadData is the part of buf that Read has not returned yet.
	//
	// Invariant: unreadData is empty while resultCh is not nil.
	unreadData []byte
}

type backgroundReadStatus uint8

const (
	// readStatusPending means that nothing has arrived.
	readStatusPending backgroundReadStatus = iota
	// readStatusHasData means that the client has sent more bytes.
	readStatusHasData
	// readStatusFailed means that the connection was closed, or that the read was interrupted.
	readStatusFailed
)

// startRead begins a background read, unless the previous one is still pending or unread.
func (r *backgroundReader) startRead() {
	if r.resultCh != nil || len(r.unreadData) > 0 {
		return
	}
	if r.buf == nil {
		r.buf = make([]byte, 1024)
	}
	result := make(chan []byte, 1)
	r.resultCh = result
	go func() {
		n, _ := r.src.Read(r.buf) // the next read returns the error again
		result <- r.buf[:n]
	}()
}

// status returns the state of the background read without blocking. Call it after startRead and before the
// next Read.
func (r *backgroundReader) status() backgroundReadStatus {
	select {
	case r.unreadData = <-r.resultCh:
		r.resultCh = nil
	default:
	}
	switch {
	case r.resultCh != nil:
		return readStatusPending
	case len(r.unreadData) > 0:
		return readStatusHasData
	default:
		return readStatusFailed
	}
}

// awaitInput waits until the next Read would not block, and returns false if timeout fires first.
func (r *backgroundReader) awaitInput(timeout <-chan time.Time) bool {
	r.startRead()
	if r.resultCh == nil {
		return true
	}
	select {
	case r.unreadData = <-r.resultCh:
		r.resultCh = nil
		return true
	case <-timeout:
		return false
	}
}

// Read implements io.Reader.
func (r *backgroundReader) Read(p []byte) (int, error) {
	if r.resultCh != nil {
		r.unreadData = <-r.resultCh
		r.resultCh = nil
	}
	if len(r.unreadData) == 0 {
		return r.src.Read(p)
	}
	n := copy(p, r.unreadData)
	r.unreadData = r.unreadData[n:]
	return n, nil
}
