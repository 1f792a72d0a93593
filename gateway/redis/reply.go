package redis

import (
	"io"
	"strconv"
	"time"

	"github.com/tidwall/redcon"

	"lockstep/gateway/redis/lua"
)

// reply is a command result, returned to either a client or a script.
type reply = lua.Reply

var (
	null = reply{}
	ok   = status("OK")
)

func status(text string) reply   { return reply{Kind: lua.Status, Text: text} }
func bulk(text string) reply     { return reply{Kind: lua.Bulk, Text: text} }
func integer(n int64) reply      { return reply{Kind: lua.Integer, Int: n} }
func array(items ...reply) reply { return reply{Kind: lua.Array, Items: items} }

func bulks(texts ...string) []reply {
	all := make([]reply, len(texts))
	for i, text := range texts {
		all[i] = bulk(text)
	}
	return all
}

// failure converts err to an error reply. The message must start with a Redis error code.
func failure(err error) reply {
	return reply{Kind: lua.Error, ErrorClass: classOf(err), Text: err.Error()}
}

func boolean(is bool) reply {
	if is {
		return integer(1)
	}
	return integer(0)
}

// sizeOf estimates the memory used by replies, in bytes.
func sizeOf(replies []reply) (bytes int) {
	for i := range replies {
		bytes += 64 + len(replies[i].Text) + sizeOf(replies[i].Items)
	}
	return bytes
}

// writer encodes and buffers replies. After a failed write, it discards all further output.
type writer struct {
	to     io.Writer
	resp3  bool
	buffer []byte
	// written counts the bytes flushed since the last call to work.
	written int
	failed  error
	// replied counts the replies since the last conn.measure, and errors lists the error replies among them.
	replied int
	errors  []errorReply
}

// reply writes the reply to a command.
func (w *writer) reply(r reply) {
	if labels := classify(r); labels != nil {
		w.errors = append(w.errors, errorReply{w.replied, labels})
	}
	w.replied++
	w.encode(r)
}

func (w *writer) encode(r reply) {
	switch r.Kind {
	case lua.Null:
		w.null("$-1\r\n")
	case lua.Integer:
		w.buffer = redcon.AppendInt(w.buffer, r.Int)
	case lua.Bulk:
		w.buffer = redcon.AppendBulkString(w.buffer, r.Text)
	case lua.Status:
		w.buffer = redcon.AppendString(w.buffer, r.Text)
	case lua.Error:
		w.buffer = redcon.AppendError(w.buffer, r.Text)
	case lua.Array:
		w.buffer = redcon.AppendArray(w.buffer, len(r.Items))
		for i := range r.Items {
			w.encode(r.Items[i])
		}
	}
	if len(w.buffer) >= bufferSize {
		w.flush()
	}
}

func (w *writer) replies(all []reply) {
	for i := range all {
		w.reply(all[i])
	}
}

// null writes a null reply. RESP2 has two kinds of null, so the caller passes the encoding to use for RESP2.
func (w *writer) null(encoding string) {
	if w.resp3 {
		encoding = "_\r\n"
	}
	w.buffer = append(w.buffer, encoding...)
}

// pairs writes name/value pairs as a RESP3 map or a RESP2 array.
func (w *writer) pairs(items ...reply) {
	if !w.resp3 {
		w.reply(array(items...))
		return
	}
	w.buffer = append(w.buffer, "%"+strconv.Itoa(len(items)/2)+"\r\n"...)
	for i := range items {
		w.encode(items[i])
	}
}

// records writes an array of maps, each encoded by pairs.
func (w *writer) records(all ...[]reply) {
	w.buffer = redcon.AppendArray(w.buffer, len(all))
	for _, items := range all {
		w.pairs(items...)
	}
}

// push writes a notification as a RESP3 push or a RESP2 array.
func (w *writer) push(items ...reply) {
	kind := "*"
	if w.resp3 {
		kind = ">"
	}
	w.buffer = append(w.buffer, kind+strconv.Itoa(len(items))+"\r\n"...)
	for i := range items {
		w.encode(items[i])
	}
}

func (w *writer) flush() {
	if len(w.buffer) > 0 && w.failed == nil {
		_, w.failed = w.to.Write(w.buffer)
	}
	w.written += len(w.buffer)
	w.buffer = w.buffer[:0]
	if cap(w.buffer) > 2*bufferSize {
		w.buffer = nil
	}
}

// work returns the estimated CPU time spent on replies since it was last called.
func (w *writer) work() time.Duration {
	defer func() { w.written = 0 }()
	return costPerByte * time.Duration(w.written)
}
