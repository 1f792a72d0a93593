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
	nullReply = reply{}
	okReply   = statusReply("OK")
)

func statusReply(text string) reply   { return reply{Kind: lua.KindStatus, Text: text} }
func bulkReply(text string) reply     { return reply{Kind: lua.KindBulk, Text: text} }
func intReply(n int64) reply          { return reply{Kind: lua.KindInteger, Int: n} }
func arrayReply(items ...reply) reply { return reply{Kind: lua.KindArray, Items: items} }

func bulkReplies(texts ...string) []reply {
	all := make([]reply, len(texts))
	for i, text := range texts {
		all[i] = bulkReply(text)
	}
	return all
}

// errorReply converts err to an error reply. The message must start with a Redis error code.
func errorReply(err error) reply {
	return reply{Kind: lua.KindError, ErrorClass: errorClassOf(err), Text: err.Error()}
}

func boolReply(b bool) reply {
	if b {
		return intReply(1)
	}
	return intReply(0)
}

func estimateReplyBytes(replies []reply) (bytes int) {
	for i := range replies {
		bytes += 64 + len(replies[i].Text) + estimateReplyBytes(replies[i].Items)
	}
	return bytes
}

// replyWriter encodes and buffers replies. After a failed write, it discards all further output.
type replyWriter struct {
	dst     io.Writer
	isRESP3 bool
	buffer  []byte
	// unchargedBytes counts the bytes flushed since the last call to takeCPUCost.
	unchargedBytes int
	err            error
	// replyCount counts the replies since the last conn.recordMetrics, and errorReplies lists the
	// errors among them.
	replyCount   int
	errorReplies []recordedErrorReply
}

func (w *replyWriter) writeReply(r reply) {
	if labels := errorLabelsForReply(r); labels != nil {
		w.errorReplies = append(w.errorReplies, recordedErrorReply{w.replyCount, labels})
	}
	w.replyCount++
	w.encode(r)
}

func (w *replyWriter) encode(r reply) {
	switch r.Kind {
	case lua.KindNull:
		w.writeNull("$-1\r\n")
	case lua.KindInteger:
		w.buffer = redcon.AppendInt(w.buffer, r.Int)
	case lua.KindBulk:
		w.buffer = redcon.AppendBulkString(w.buffer, r.Text)
	case lua.KindStatus:
		w.buffer = redcon.AppendString(w.buffer, r.Text)
	case lua.KindError:
		w.buffer = redcon.AppendError(w.buffer, r.Text)
	case lua.KindArray:
		w.buffer = redcon.AppendArray(w.buffer, len(r.Items))
		for i := range r.Items {
			w.encode(r.Items[i])
		}
	}
	if len(w.buffer) >= bufferSize {
		w.flush()
	}
}

func (w *replyWriter) writeReplies(all []reply) {
	for i := range all {
		w.writeReply(all[i])
	}
}

// writeNull writes a null reply. RESP2 has two kinds of null, so the caller passes the encoding to use for RESP2.
func (w *replyWriter) writeNull(encoding string) {
	if w.isRESP3 {
		encoding = "_\r\n"
	}
	w.buffer = append(w.buffer, encoding...)
}

// writeMap writes name/value pairs as a RESP3 map or a RESP2 array.
func (w *replyWriter) writeMap(items ...reply) {
	if !w.isRESP3 {
		w.writeReply(arrayReply(items...))
		return
	}
	w.buffer = append(w.buffer, "%"+strconv.Itoa(len(items)/2)+"\r\n"...)
	for i := range items {
		w.encode(items[i])
	}
}

// writeMapArray writes an array of maps, each encoded by writeMap.
func (w *replyWriter) writeMapArray(all ...[]reply) {
	w.buffer = redcon.AppendArray(w.buffer, len(all))
	for _, items := range all {
		w.writeMap(items...)
	}
}

// writePush writes a notification as a RESP3 push or a RESP2 array.
func (w *replyWriter) writePush(items ...reply) {
	kind := "*"
	if w.isRESP3 {
		kind = ">"
	}
	w.buffer = append(w.buffer, kind+strconv.Itoa(len(items))+"\r\n"...)
	for i := range items {
		w.encode(items[i])
	}
}

func (w *replyWriter) flush() {
	if len(w.buffer) > 0 && w.err == nil {
		_, w.err = w.dst.Write(w.buffer)
	}
	w.unchargedBytes += len(w.buffer)
	w.buffer = w.buffer[:0]
	if cap(w.buffer) > 2*bufferSize {
		w.buffer = nil
	}
}

// takeCPUCost returns the estimated CPU time spent on replies since it was last called.
func (w *replyWriter) takeCPUCost() time.Duration {
	defer func() { w.unchargedBytes = 0 }()
	return cpuCostPerByte * time.Duration(w.unchargedBytes)
}
