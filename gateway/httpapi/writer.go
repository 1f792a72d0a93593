package httpapi

import (
	"net/http"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/serve"
)

// writer is an http.ResponseWriter that charges the principal for unread responses, and limits how long the client may take to read.
type writer struct {
	http.ResponseWriter
	clock   clockwork.Clock
	charged *serve.Caller
	// multiplexed is set for HTTP/2, where a client can stall a single response. With HTTP/1.1, the connection's write deadline suffices.
	multiplexed bool
	// pace, if not nil, waits before each write. An error aborts the response.
	pace func() error
}

// WriteHeader adds a reason to the errors that package connect generates itself, and sets the status for which it has no code.
func (w *writer) WriteHeader(status int) {
	if h := w.Header(); status >= http.StatusBadRequest && h.Get(headerReason) == "" {
		h.Set(headerReason, "invalid")
	}
	if status == http.StatusBadRequest && w.Header().Get(headerReason) == "moved" {
		status = http.StatusMisdirectedRequest // after a redirect, the caller would send Extend and Release to the wrong cluster
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *writer) Write(p []byte) (n int, err error) {
	if w.pace != nil && w.pace() != nil {
		panic(http.ErrAbortHandler)
	}
	if w.multiplexed {
		w.setDeadline(w.clock.Now().Add(writeTimeout))
	}
	if w.charged.Sending(len(p), func() { n, err = w.ResponseWriter.Write(p) }) != nil {
		panic(http.ErrAbortHandler) // an empty body would look like a success, and this client would not read an error
	}
	return n, err
}

// Flush implements http.Flusher. It clears the deadline, because a stream may then be idle indefinitely.
func (w *writer) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next Write fails, too
	if w.multiplexed {
		w.setDeadline(time.Time{})
	}
}

func (w *writer) setDeadline(deadline time.Time) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(deadline) // it fails only if the connection has ended
}
