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

func (m *tcpConnMonitor) require(r protocolRule, ok bool, format string, numbers ...int) {
	m.monitor.require(m.conn, r, ok, format, numbers...)
}

// checkSentFrame checks that an outgoing frame obeys flow control. The frame has already been counted in f.
func (m *tcpConnMonitor) checkSentFrame(h frameHeader, f *streamFlowState) {
	if h.kind == frameOpen || h.kind == frameData {
		m.require(ruleSenderRespectsCredit, f.outbound.remainingCredit() >= 0 && !f.outbound.hasEOF && !f.outbound.isReset,
			"stream %d is used after its end or beyond its credit: %d of %d", int(f.streamID), f.outbound.creditUsed, f.outbound.creditGranted)
	}
	s := f.stream
	if s == nil || h.kind != frameData {
		return
	}
	m.require(ruleDataNeverBlocksHeartbeats, m.sendQueueHasCapacity(s),
		"stream %d sent data with %d bytes still queued for the socket", int(f.streamID), int(m.sendQueueBytes.Int()))
	if !f.inbound.hasEOF && !f.inbound.isReset { // any credit owed is sent before this frame
		m.require(ruleCreditIsReturned, 2*(f.inbound.creditGranted-s.readCalls.byteCount) >= m.localWindow,
			"the window of stream %d has shrunk from %d to %d bytes", int(f.streamID), m.localWindow, f.inbound.creditGranted-s.readCalls.byteCount)
	}
}

// sendQueueHasCapacity reports whether the socket's send queue is short enough for s to write.
func (m *tcpConnMonitor) sendQueueHasCapacity(s *monitoredStream) bool {
	const maxHeartbeatBacklog = 64 << 10
	if s.Purpose() == transport.PurposeHeartbeat {
		return m.sendQueueBytes.Int() < maxHeartbeatBacklog
	}
	return int(m.sendQueueBytes.Int()) < m.monitor.MaxStreamBacklog
}

// checkStream checks a stream on an open connection. All other goroutines must be blocked.
func (m *tcpConnMonitor) checkStream(s *monitoredStream) {
	f, id := s.flow, int(s.flow.streamID)
	eofDelivered := f.outbound.hasEOF || f.outbound.isReset || f.inbound.isReset || !f.sawOpenFrame
	resetDelivered := f.outbound.isReset || f.inbound.isReset || !f.sawOpenFrame || f.inbound.hasEOF && f.outbound.hasEOF
	m.require(ruleFramesAreSentImmediately, f.outbound.creditUsed >= s.writeCalls.byteCount &&
		(!s.outPipe.writeClosed || eofDelivered) && (!s.resetLocally || resetDelivered),
		"stream %d has unsent data, EOF or reset (sent %d of %d bytes)", id, f.outbound.creditUsed, s.writeCalls.byteCount)
	if s.isFinished() {
		delete(m.streamFlows, f.streamID)
		return
	}
	drained := f.inbound.creditUsed == s.readCalls.byteCount && !f.inbound.hasEOF && !f.inbound.isReset
	if s.readCalls.blockedCount > 0 {
		m.require(ruleNoMissedWakeups, drained, "Read on stream %d is blocked although data, EOF or a reset has arrived", id)
	}
	if s.writeCalls.blockedCount > 0 {
		mustWait := f.outbound.remainingCredit() == 0 && f.outbound.isBlocked || !m.sendQueueHasCapacity(s)
		m.require(ruleNoMissedWakeups, mustWait && !f.inbound.isReset,
			"Write on stream %d is blocked with %d bytes of credit, without requesting more, or after a reset", id, f.outbound.remainingCredit())
	}
	if drained && f.inbound.isBlocked {
		m.require(ruleCreditIsReturned, f.inbound.remainingCredit() > 0,
			"the peer waits for credit on stream %d, although all its data was read", id)
	}
	limit := m.monitor.TCPConfig.MaxStreamWindow
	if m.conn.Peer().Node == "" {
		limit = m.monitor.TCPConfig.StreamWindow
	}
	m.require(ruleReceiveWindowIsBounded, f.inbound.creditGranted-s.readCalls.byteCount <= limit &&
		(s.readCalls.byteCount > 0 || f.inbound.creditGranted == m.localWindow),
		"stream %d received credit for %d bytes, but only %d were read", id, f.inbound.creditGranted, s.readCalls.byteCount)
}

// checkConn checks an open connection. All other goroutines must be blocked.
func (m *tcpConnMonitor) checkConn(c *monitoredConn, now time.Time) {
	m.checkStreamCredit(c)
	idleTime, cfg := min(now.Sub(m.lastReceivedAt), m.monitor.TimeSinceResume()), m.monitor.TCPConfig
	if m.isEncrypted {
		// the monitor cannot see partial TLS records, which count as activity
		idleTime = min(idleTime, m.monitor.TimeSinceFault(c.Peer())-postFaultGracePeriod)
	}
	slack := cfg.KeepAlive + time.Millisecond // allow for the keepalive timer's granularity and for rounding
	m.require(ruleIdlePeersArePinged, !m.isPongPending && (m.pingSent || idleTime <= cfg.KeepAlive+slack/2),
		"a ping or a pong is missing after %d ms of silence", int(idleTime.Milliseconds()))
	m.require(ruleDeadConnectionsAreClosed, !m.socketClosed && idleTime <= cfg.IdleTimeout+slack,
		"the connection is still open after its socket closed or after %d ms of inactivity", int(idleTime.Milliseconds()))
}

func (m *tcpConnMonitor) checkStreamCredit(c *monitoredConn) {
	credit, offered := m.connFlow.outbound.remainingCredit(), m.connFlow.inbound.remainingCredit()
	unaccepted := m.connFlow.inbound.creditUsed - c.acceptedStreamCount
	for _, s := range c.streams {
		if !s.flow.sawOpenFrame {
			credit--
		}
	}
	counted := int(m.streamCredit.Int())
	m.require(ruleCreditIsReturned, counted == credit, "the transport counts credit for %d streams, but has %d", counted, credit)
	peerStreams, open := int(m.peerStreamCount.Int()), len(c.streams)+unaccepted
	m.require(ruleCreditIsReturned, 0 <= peerStreams && peerStreams <= open,
		"the transport counts %d streams of the peer, but %d are open", peerStreams, open)
	if offered == 0 {
		m.require(ruleCreditIsReturned, unaccepted > 0 || len(c.streams) >= m.monitor.TCPConfig.MaxStreams,
			"the peer cannot open a stream although only %d are open", len(c.streams))
	}
	limit := m.monitor.TCPConfig.MaxStreams
	if c.Peer().Node == "" {
		limit = min(limit, m.monitor.MaxUnacceptedStreams)
	}
	m.require(ruleReceiveWindowIsBounded, offered+unaccepted <= limit, "%d streams may wait to be accepted, more than %d",
		offered+unaccepted, limit)
	if c.pendingAccepts > 0 {
		m.require(ruleNoMissedWakeups, unaccepted == 0, "AcceptStream is blocked although %d streams have arrived", unaccepted)
	}
	if len(c.pendingOpens) > 0 {
		m.require(ruleNoMissedWakeups, credit == 0, "OpenStream is blocked despite credit for %d streams", credit)
	}
}
