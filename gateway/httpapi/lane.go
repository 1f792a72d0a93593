package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// The server of net/http spends as much on a request as three nodes do on a command: it starts a goroutine, sets four deadlines and
// builds three maps. So each connection begins in a lane, which does without all that. A lane takes only plain POST requests of
// HTTP/1.1 that have one answer. With the first other request, it hands the connection to that server, with the bytes unread.
// Both parse with net/http, and both call Server.serve.

const (
	// laneBuffer bounds the head of a request in a lane.
	laneBuffer = 2 << 10
	// headsKept is how many parsed heads a lane keeps. A client repeats a few of them, to the byte.
	headsKept = 8
)

// lane is the http.ResponseWriter of its requests. An answer must come in one Write.
type lane struct {
	*visit
	server *Server
	heads  map[string]*http.Request
	body   io.LimitedReader

	header   http.Header
	status   int
	answered bool
	out      []byte
	// date is the header for the second dated.
	date  string
	dated int64

	// idleSince is when the deadline for the next request was set, or zero if another deadline applies.
	idleSince time.Time
	// listened is not nil while a goroutine waits for the caller to leave. It is closed when that has ended.
	listened <-chan struct{}
}

// run serves requests until the connection ends, or until it needs the other server.
func (l *lane) run() (handOver bool) {
	defer func() { _ = recover() }() // http.ErrAbortHandler; the handler has logged any other
	_ = l.SetReadDeadline(l.clock.Now().Add(readWithin))
	for body := io.NopCloser(&l.body); ; l.idle() {
		if _, err := l.in.Peek(1); err != nil {
			return false
		}
		r := l.next()
		if r == nil {
			return true
		}
		if int64(l.in.Buffered()) < r.ContentLength {
			l.readBy(l.clock.Now().Add(readWithin))
		}
		l.body, r.Body = io.LimitedReader{R: l.in, N: r.ContentLength}, body
		l.status, l.answered = http.StatusOK, false
		clear(l.header)
		l.server.http.Handler.ServeHTTP(l, r)
		if l.listened != nil {
			l.readBy(l.clock.Now())
			<-l.listened
			l.listened = nil
		}
		if !l.answered {
			_, _ = l.Write(nil)
		}
		if l.header["Connection"] != nil || l.body.N > 0 {
			l.readBy(l.clock.Now().Add(farewell))
			_, _ = io.Copy(io.Discard, body) // unread bytes would cause a reset, which discards the answer
			return false
		}
	}
}

// next consumes the head of the next request. It returns nil, and consumes nothing, unless the lane takes the request.
func (l *lane) next() *http.Request {
	buffered, _ := l.in.Peek(l.in.Buffered())
	end := bytes.Index(buffered, []byte("\r\n\r\n"))
	if end < 0 {
		return nil
	}
	head := buffered[:end+4]
	r := l.heads[string(head)]
	if r == nil {
		r = l.parse(head)
		if r == nil {
			return nil
		}
		if len(l.heads) == headsKept {
			clear(l.heads)
		}
		l.heads[string(head)] = r
	}
	_, _ = l.in.Discard(len(head))
	return r
}

func (l *lane) parse(head []byte) *http.Request {
	in := bufio.NewReaderSize(bytes.NewReader(head), len(head))
	r, err := http.ReadRequest(in)
	if err != nil || in.Buffered() > 0 || r.Method != http.MethodPost || r.Proto != "HTTP/1.1" || r.Close || r.ContentLength < 0 ||
		r.Host == "" || r.Header["Expect"] != nil {
		return nil
	}
	for name := range r.Header {
		if strings.Contains(name, " ") { // ReadRequest accepts it, and a proxy might take "Content-Length :" for the length
			return nil
		}
	}
	if to, err := l.server.route(r); err != nil || !to.takesDirectly(r) {
		return nil
	}
	return r.WithContext(context.WithValue(context.Background(), visitKey{}, l.visit))
}

func (l *lane) readBy(deadline time.Time) {
	l.idleSince = time.Time{}
	_ = l.SetReadDeadline(deadline) // it fails only if the connection has ended
}

// idle prepares the wait for the next request.
func (l *lane) idle() {
	if l.clock.Since(l.idleSince) > time.Second {
		l.readBy(l.clock.Now().Add(idleFor))
		l.idleSince = l.clock.Now()
	}
}

// listen returns a context that ends when the caller leaves. A request may call it once, after it has read its body.
func (l *lane) listen(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	listened := make(chan struct{})
	l.listened = listened
	l.readBy(time.Time{})
	go func() {
		defer close(listened)
		if _, err := l.in.Peek(laneBuffer); err != nil { // a caller that sends so much ahead counts as present
			cancel(err)
		}
	}()
	return ctx
}

func (l *lane) Header() http.Header { return l.header }

func (l *lane) WriteHeader(status int) { l.status = status }

func (l *lane) Write(body []byte) (int, error) {
	if l.answered {
		panic("an answer in a lane has two parts")
	}
	l.answered = true
	if now := l.clock.Now(); now.Unix() != l.dated {
		l.date, l.dated = "\r\nDate: "+now.UTC().Format(http.TimeFormat), now.Unix()
	}
	out := strconv.AppendInt(append(l.out[:0], "HTTP/1.1 "...), int64(l.status), 10)
	out = append(append(append(out, ' '), http.StatusText(l.status)...), l.date...)
	for name, values := range l.header { // no value comes from the caller unchecked
		for _, value := range values {
			out = append(append(append(append(out, "\r\n"...), name...), ": "...), value...)
		}
	}
	out = strconv.AppendInt(append(out, "\r\nContent-Length: "...), int64(len(body)), 10)
	out = append(append(out, "\r\n\r\n"...), body...)
	if cap(out) <= laneBuffer {
		l.out = out
	}
	if _, err := l.Conn.Write(out); err != nil {
		panic(http.ErrAbortHandler)
	}
	return len(body), nil
}
