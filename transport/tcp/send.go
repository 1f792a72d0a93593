package tcp

import (
	"slices"

	"lockstep/transport"
)

// The callers of everything in this file hold conn.mu, except that of drained.

// note lets a frame travel with the next write.
func (c *conn) note(h header) { c.noted = h.appendTo(c.noted) }

// send writes the noted frames and another one. It does not block. It may end the connection.
func (c *conn) send(h header, payload []byte) {
	c.note(h)
	c.flush(payload)
}

// flush writes the noted frames, and the payload of the last one.
func (c *conn) flush(payload []byte) {
	if c.err == nil && len(c.noted) > 0 {
		buffer := buffers.Get().(*[record]byte)
		if _, err := c.secured.Write(append(append(buffer[:0], c.noted...), payload...)); err != nil {
			c.lose(err)
		}
		buffers.Put(buffer)
	}
	c.noted = c.noted[:0]
	if cap(c.noted) > keptBuffer {
		c.noted = nil
	}
}

// maySend reports whether a stream may send a frame of data now. If not, the stream is in the queue until leaveSendQueue.
func (c *conn) maySend(s *stream) bool {
	backlog := c.socket.backlog()
	if s.purpose == transport.PurposeHeartbeat && backlog < urgentBacklog {
		return true
	}
	if backlog < record && (len(c.sendQueue) == 0 || c.sendQueue[0] == s) {
		return true
	}
	if !s.queued {
		s.queued, c.sendQueue = true, append(c.sendQueue, s)
	}
	return false
}

// leaveSendQueue takes a stream out of the queue.
func (c *conn) leaveSendQueue(s *stream) {
	if s.queued {
		i := slices.Index(c.sendQueue, s)
		s.queued, c.sendQueue = false, slices.Delete(c.sendQueue, i, i+1)
		c.wakeNext()
	}
}

// drained is called when the kernel has taken bytes that had to wait.
func (c *conn) drained() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeNext()
}

func (c *conn) wakeNext() {
	if len(c.sendQueue) > 0 {
		c.sendQueue[0].writer.Signal()
	}
}
