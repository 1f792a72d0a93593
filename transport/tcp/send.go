package tcp

import (
	"slices"

	"lockstep/transport"
)

// All methods in this file except handleSocketDrained require conn.mu to be held.

func (c *conn) bufferFrame(h frameHeader) { c.bufferedFrames = h.appendTo(c.bufferedFrames) }

// sendFrame writes a frame after any buffered ones. It never blocks, and closes the connection on error.
func (c *conn) sendFrame(h frameHeader, payload []byte) {
	c.bufferFrame(h)
	c.flush(payload)
}

// flush writes the buffered frame headers, followed by the last frame's payload.
func (c *conn) flush(payload []byte) {
	if c.err == nil && len(c.bufferedFrames) > 0 {
		buffer := frameBufferPool.Get().(*[maxTLSRecord]byte)
		if _, err := c.secureWriter.Write(append(append(buffer[:0], c.bufferedFrames...), payload...)); err != nil {
			c.dropWithError(err)
		}
		frameBufferPool.Put(buffer)
	}
	c.bufferedFrames = c.bufferedFrames[:0]
	if cap(c.bufferedFrames) > maxRetainedBuffer {
		c.bufferedFrames = nil
	}
}

// maySendOrEnqueue reports whether s may send a data frame now. If not, it queues s until leaveSendQueue is called.
func (c *conn) maySendOrEnqueue(s *stream) bool {
	backlog := c.socket.writeBacklog()
	if s.purpose == transport.PurposeHeartbeat && backlog < maxHeartbeatBacklog {
		return true
	}
	if backlog < maxStreamBacklog && (len(c.sendQueue) == 0 || c.sendQueue[0] == s) {
		return true
	}
	if !s.inSendQueue {
		s.inSendQueue, c.sendQueue = true, append(c.sendQueue, s)
	}
	return false
}

// nextPayloadSize returns how many of the available bytes to put into the next data frame.
func (c *conn) nextPayloadSize(available int) int {
	if c.socket.isCongested() {
		return min(available, congestedPayload)
	}
	return available
}

func (c *conn) leaveSendQueue(s *stream) {
	if s.inSendQueue {
		i := slices.Index(c.sendQueue, s)
		s.inSendQueue, c.sendQueue = false, slices.Delete(c.sendQueue, i, i+1)
		c.wakeNextWriter()
	}
}

// handleSocketDrained is called after the socket has written queued data to the kernel.
func (c *conn) handleSocketDrained() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeNextWriter()
}

func (c *conn) wakeNextWriter() {
	if len(c.sendQueue) > 0 {
		c.sendQueue[0].writeCond.Signal()
	}
}
