package monitors

import (
	"time"

	"lockstep/transport"
)

// Rules from transport/tcp/DESIGN.md.
var (
	// A sender never exceeds its byte or stream credit, and sends no data after an EOF or reset.
	ruleSenderRespectsCredit = newRule("SenderRespectsCredit")
	// Credit is returned for data that was read or discarded.
	ruleCreditIsReturned = newRule("CreditIsReturned")
	// A receiver gives no more credit than its limits allow.
	ruleReceiveWindowIsBounded = newRule("ReceiveWindowIsBounded")
	// Writes, closes and resets are sent immediately.
	ruleFramesAreSentImmediately = newRule("FramesAreSentImmediately")
	// The socket queue stays short enough that data does not delay heartbeats.
	ruleDataNeverBlocksHeartbeats = newRule("DataNeverBlocksHeartbeats")
	// Idle peers are pinged, and every ping gets a response.
	ruleIdlePeersArePinged = newRule("IdlePeersArePinged")
	// A connection closes when its socket closes or the idle timeout expires.
	ruleDeadConnectionsAreClosed = newRule("DeadConnectionsAreClosed")
)

func (w *tcpConnMonitor) require(r protocolRule, ok bool, format string, numbers ...int) {
	w.monitor.require(w.conn, r, ok, format, numbers...)
}

// checkSentFrame checks that an outgoing frame obeys flow control. The frame has already been counted in f.
func (w *tcpConnMonitor) checkSentFrame(h frameHeader, f *flowState) {
	if h.kind == frameOpen || h.kind == frameData {
		w.require(ruleSenderRespectsCredit, f.outbound.remainingCredit() >= 0 && !f.outbound.hasEOF && !f.outbound.isReset,
			"stream %d is used after its end or beyond its credit: %d of %d", int(f.streamID), f.outbound.creditUsed, f.outbound.creditGranted)
	}
	s := f.stream
	if s == nil || h.kind != frameData {
		return
	}
	w.require(ruleDataNeverBlocksHeartbeats, w.sendQueueHasCapacity(s),
		"stream %d sent data with %d bytes still queued for the socket", int(f.streamID), int(w.sendQueueBytes.Int()))
	if !f.inbound.hasEOF && !f.inbound.isReset { // any credit owed is sent before this frame
		w.require(ruleCreditIsReturned, 2*(f.inbound.creditGranted-s.reads.byteCount) >= w.localWindow,
			"the window of stream %d has shrunk from %d to %d bytes", int(f.streamID), w.localWindow, f.inbound.creditGranted-s.reads.byteCount)
	}
}

// sendQueueHasCapacity reports whether the socket's send queue is short enough for s to write.
func (w *tcpConnMonitor) sendQueueHasCapacity(s *monitoredStream) bool {
	const maxHeartbeatBacklog = 64 << 10
	if s.Purpose() == transport.PurposeHeartbeat {
		return w.sendQueueBytes.Int() < maxHeartbeatBacklog
	}
	return int(w.sendQueueBytes.Int()) < w.monitor.MaxTLSRecord
}

// checkStream checks a stream on an open connection. All other goroutines must be blocked.
func (w *tcpConnMonitor) checkStream(s *monitoredStream) {
	f, id := s.flow, int(s.flow.streamID)
	eofDelivered := f.outbound.hasEOF || f.outbound.isReset || f.inbound.isReset || !f.sawOpenFrame
	resetDelivered := f.outbound.isReset || f.inbound.isReset || !f.sawOpenFrame || f.inbound.hasEOF && f.outbound.hasEOF
	w.require(ruleFramesAreSentImmediately, f.outbound.creditUsed >= s.writes.byteCount && (!s.outPipe.writeClosed || eofDelivered) && (!s.resetLocally || resetDelivered),
		"stream %d has unsent data, EOF or reset (sent %d of %d bytes)", id, f.outbound.creditUsed, s.writes.byteCount)
	if s.isFinished() {
		delete(w.streamFlows, f.streamID)
		return
	}
	drained := f.inbound.creditUsed == s.reads.byteCount && !f.inbound.hasEOF && !f.inbound.isReset
	if s.reads.blockedCount > 0 {
		w.require(ruleNoMissedWakeups, drained, "Read on stream %d is blocked although data, EOF or a reset has arrived", id)
	}
	if s.writes.blockedCount > 0 {
		mustWait := f.outbound.remainingCredit() == 0 && f.outbound.isBlocked || !w.sendQueueHasCapacity(s)
		w.require(ruleNoMissedWakeups, mustWait && !f.inbound.isReset,
			"Write on stream %d is blocked with %d bytes of credit, without requesting more, or after a reset", id, f.outbound.remainingCredit())
	}
	if drained && f.inbound.isBlocked {
		w.require(ruleCreditIsReturned, f.inbound.remainingCredit() > 0, "the peer waits for credit on stream %d, although all its data was read", id)
	}
	limit := w.monitor.TCPConfig.MaxStreamWindow
	if w.conn.Peer().Node == "" {
		limit = w.monitor.TCPConfig.StreamWindow
	}
	w.require(ruleReceiveWindowIsBounded, f.inbound.creditGranted-s.reads.byteCount <= limit && (s.reads.byteCount > 0 || f.inbound.creditGranted == w.localWindow),
		"stream %d received credit for %d bytes, but only %d were read", id, f.inbound.creditGranted, s.reads.byteCount)
}

// checkConn checks an open connection. All other goroutines must be blocked.
func (w *tcpConnMonitor) checkConn(c *monitoredConn, now time.Time) {
	w.checkStreamCredit(c)
	idleTime, cfg := min(now.Sub(w.lastReceivedAt), w.monitor.TimeSinceResume()), w.monitor.TCPConfig
	if w.isEncrypted {
		idleTime = min(idleTime, w.monitor.TimeSinceFault(c.Peer())-postFaultGracePeriod) // the monitor cannot see partial TLS records, which count as activity
	}
	slack := cfg.KeepAlive + time.Millisecond // allow for the keepalive timer's granularity and for rounding
	w.require(ruleIdlePeersArePinged, !w.isPongPending && (w.pingSent || idleTime <= cfg.KeepAlive+slack/2),
		"a ping or a pong is missing after %d ms of silence", int(idleTime.Milliseconds()))
	w.require(ruleDeadConnectionsAreClosed, !w.socketClosed && idleTime <= cfg.IdleTimeout+slack,
		"the connection is still open after its socket closed or after %d ms of inactivity", int(idleTime.Milliseconds()))
}

func (w *tcpConnMonitor) checkStreamCredit(c *monitoredConn) {
	credit, offered, unaccepted := w.connFlow.outbound.remainingCredit(), w.connFlow.inbound.remainingCredit(), w.connFlow.inbound.creditUsed-c.acceptedCount
	for _, s := range c.streams {
		if !s.flow.sawOpenFrame {
			credit--
		}
	}
	counted := int(w.streamCredit.Int())
	w.require(ruleCreditIsReturned, counted == credit, "the transport counts credit for %d streams, but has %d", counted, credit)
	peerStreams, open := int(w.peerStreamCount.Int()), len(c.streams)+unaccepted
	w.require(ruleCreditIsReturned, 0 <= peerStreams && peerStreams <= open, "the transport counts %d streams of the peer, but %d are open", peerStreams, open)
	if offered == 0 {
		w.require(ruleCreditIsReturned, unaccepted > 0 || len(c.streams) >= w.monitor.TCPConfig.MaxStreams,
			"the peer cannot open a stream although only %d are open", len(c.streams))
	}
	limit := w.monitor.TCPConfig.MaxStreams
	if c.Peer().Node == "" {
		limit = min(limit, w.monitor.MaxUnacceptedStreams)
	}
	w.require(ruleReceiveWindowIsBounded, offered+unaccepted <= limit, "%d streams may wait to be accepted, more than %d", offered+unaccepted, limit)
	if c.pendingAccepts > 0 {
		w.require(ruleNoMissedWakeups, unaccepted == 0, "AcceptStream is blocked although %d streams have arrived", unaccepted)
	}
	if len(c.pendingOpens) > 0 {
		w.require(ruleNoMissedWakeups, credit == 0, "OpenStream is blocked despite credit for %d streams", credit)
	}
}
