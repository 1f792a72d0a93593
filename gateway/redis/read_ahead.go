package redis

import "io"

// backgroundReader is a reader that can read in the background while a command runs, to notice that
// the client has disconnected. Only the connection's goroutine may call its methods.
type backgroundReader struct {
	src io.Reader
	// buf is the buffer for background reads. It is allocated on first use.
	buf []byte
	// resultCh delivers the result of the background read. It is nil if no result is outstanding.
	resultCh chan []byte
	// unread is the part of buf that Read has not returned yet.
	//
	// Invariant: unread is empty while resultCh is not nil.
	unread []byte
}

// backgroundReadStatus is the state of a background read.
type backgroundReadStatus uint8

const (
	// readPending means that nothing has arrived.
	readPending backgroundReadStatus = iota
	// readHasData means that the client has sent more bytes.
	readHasData
	// readFailed means that the connection was closed, or that the read was interrupted.
	readFailed
)

// startRead begins a background read, unless the previous one is still pending or unread.
func (r *backgroundReader) startRead() {
	if r.resultCh != nil || len(r.unread) > 0 {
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
	case r.unread = <-r.resultCh:
		r.resultCh = nil
	default:
	}
	switch {
	case r.resultCh != nil:
		return readPending
	case len(r.unread) > 0:
		return readHasData
	default:
		return readFailed
	}
}

// Read implements io.Reader.
func (r *backgroundReader) Read(p []byte) (int, error) {
	if r.resultCh != nil {
		r.unread = <-r.resultCh
		r.resultCh = nil
	}
	if len(r.unread) == 0 {
		return r.src.Read(p)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
