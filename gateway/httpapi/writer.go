package httpapi

import (
	"net/http"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/serve"
)

// writer charges a caller for the answers that it has not read yet, and bounds how long it may take.
type writer struct {
	http.ResponseWriter
	clock   clockwork.Clock
	charged *serve.Caller
	// multiplexed is set if the caller can stall this answer alone. Otherwise the connection has a deadline.
	multiplexed bool
}

// WriteHeader adds a reason to the errors that package connect finds itself.
func (w *writer) WriteHeader(status int) {
	if h := w.Header(); status >= http.StatusBadRequest && h.Get(headerReason) == "" {
		h.Set(headerReason, "invalid")
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *writer) Write(p []byte) (n int, err error) {
	if w.multiplexed {
		w.finishBy(w.clock.Now().Add(writeWithin))
	}
	if w.charged.Sending(len(p), func() { n, err = w.ResponseWriter.Write(p) }) != nil {
		panic(http.ErrAbortHandler) // an empty body would look like an answer, and this caller reads no errors either
	}
	return n, err
}

// Flush implements http.Flusher. A stream may be quiet for any time afterwards.
func (w *writer) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next Write fails, too
	if w.multiplexed {
		w.finishBy(time.Time{})
	}
}

func (w *writer) finishBy(deadline time.Time) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(deadline) // it fails only if the connection has ended
}
