package monitors

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"reflect"
	"time"

	"lockstep/transport"
	"lockstep/transport/tcp"
)

// Frame types from transport/tcp/DESIGN.md.
const (
	frameHello = 1 + iota
	frameOpen
	frameData
	frameEnd
	frameReset
	frameCredit
	frameBlocked
	framePing
	framePong
	frameClose

	frameHeaderSize = 9
)

// WrapSecurity wraps s so that the monitor can observe each connection's frames.
func (t *TransportMonitor) WrapSecurity(s tcp.Handshaker) tcp.Handshaker { return tappedSecurity{s, t} }

type tappedSecurity struct {
	inner   tcp.Handshaker
	monitor *TransportMonitor
}

func (s tappedSecurity) Client(ctx context.Context, socket net.Conn) (tcp.HandshakeResult, error) {
	secured, err := s.inner.Client(ctx, socket)
	return s.wrapConn(socket, secured), err
}

func (s tappedSecurity) Server(ctx context.Context, socket net.Conn) (tcp.HandshakeResult, error) {
	secured, err := s.inner.Server(ctx, socket)
	return s.wrapConn(socket, secured), err
}

func (s tappedSecurity) wrapConn(socket net.Conn, inner tcp.HandshakeResult) tcp.HandshakeResult {
	if inner.ReadWriter == nil {
		return inner
	}
	w := &tcpConnMonitor{
		inner: inner.ReadWriter, monitor: s.monitor, isEncrypted: inner.ReadWriter != socket, lastReceivedAt: s.monitor.Clock.Now(),
		streamFlows: map[uint32]*streamFlowState{}, sendQueueBytes: unexportedField(socket, "unwrittenBytes"),
	}
	tapped := inner
	tapped.ReadWriter = w
	tapped.OnEstablished = func(c transport.Conn) {
		w.conn = c
		w.streamCredit = unexportedField(c, "openStreamCredit").FieldByName("remaining")
		w.peerStreamCount = unexportedField(c, "peerStreamCount")
		s.monitor.withLock(func() { s.monitor.pendingTCPConns[c] = w })
		if inner.OnEstablished != nil {
			inner.OnEstablished(c)
		}
	}
	return tapped
}

// unexportedField reads an unexported transport/tcp field, for state that cannot be derived from frames.
func unexportedField(object any, field string) reflect.Value {
	return reflect.ValueOf(object).Elem().FieldByName(field)
}

// A tcpConnMonitor reconstructs the flow control state at one end of a TCP connection from its frames. Its
// fields are guarded by Checker.mu.
type tcpConnMonitor struct {
	inner       io.ReadWriter
	monitor     *TransportMonitor
	conn        transport.Conn
	isEncrypted bool
	// streamCredit is the transport's remaining stream credit, and peerStreamCount is its count of
	// peer-initiated streams.
	sendQueueBytes, streamCredit, peerStreamCount reflect.Value

	inParser, outParser frameParser
	// connFlow is stream 0, whose flow control credit is measured in streams instead of bytes.
	// streamFlows holds the other open streams.
	connFlow    streamFlowState
	streamFlows map[uint32]*streamFlowState
	// localWindow and peerWindow are the window sizes announced in the handshake.
	localWindow, peerWindow int
	// pingSent is set if a ping has been sent since data last arrived.
	lastReceivedAt time.Time
	pingSent       bool
	// isPongPending is set if nothing has been sent or queued since a ping arrived.
	isPongPending bool
	// socketClosed is set if the socket closed before the connection did.
	socketClosed bool
}

// A streamFlowState is a stream's state, as reconstructed from frames.
type streamFlowState struct {
	streamID uint32
	// stream is nil until the process has accepted it.
	stream            *monitoredStream
	sawOpenFrame      bool
	inbound, outbound flowDirection
}

// A flowDirection tracks the flow control credit and state for one direction of a stream.
type flowDirection struct {
	creditGranted, creditUsed int
	// isBlocked is set while the sender has an outstanding credit request.
	isBlocked, hasEOF, isReset bool
}

func (d flowDirection) remainingCredit() int { return d.creditGranted - d.creditUsed }

func (m *tcpConnMonitor) getOrCreateFlow(id uint32) *streamFlowState {
	if m.streamFlows[id] == nil {
		m.streamFlows[id] = &streamFlowState{
			streamID: id, inbound: flowDirection{creditGranted: m.localWindow}, outbound: flowDirection{creditGranted: m.peerWindow},
		}
	}
	return m.streamFlows[id]
}

func (m *tcpConnMonitor) attachFlow(s *monitoredStream) *streamFlowState {
	f := m.getOrCreateFlow(uint32(unexportedField(s.Stream, "id").Uint()))
	f.stream = s
	return f
}

func (m *tcpConnMonitor) Write(p []byte) (int, error) {
	m.monitor.withLock(func() { m.outParser.parse(p, m.observeSentFrame) })
	return m.inner.Write(p)
}

func (m *tcpConnMonitor) Read(p []byte) (int, error) {
	n, err := m.inner.Read(p)
	if m.conn.Context().Err() != nil {
		return n, err
	}
	now := m.monitor.Clock.Now()
	m.monitor.withLock(func() {
		m.lastReceivedAt = now
		m.pingSent = false
		m.socketClosed = err != nil
		m.inParser.parse(p[:n], m.observeReceivedFrame)
	})
	return n, err
}

func (m *tcpConnMonitor) observeSentFrame(h frameHeader) {
	m.isPongPending = false
	switch h.kind {
	case frameHello:
		m.localWindow = h.lengthOrCredit
	case framePing:
		m.pingSent = true
	}
	if f := m.flowForFrame(h); f != nil {
		h.updateCounters(&f.outbound, &f.inbound)
		m.checkSentFrame(h, f)
	}
}

func (m *tcpConnMonitor) observeReceivedFrame(h frameHeader) {
	switch h.kind {
	case frameHello:
		m.peerWindow = h.lengthOrCredit
	case framePing:
		m.isPongPending = m.sendQueueBytes.Int() == 0
	}
	if f := m.flowForFrame(h); f != nil {
		h.updateCounters(&f.inbound, &f.outbound)
	}
}

// flowForFrame returns the flow for a frame, creating it if needed. It returns nil if the stream is closed.
func (m *tcpConnMonitor) flowForFrame(h frameHeader) *streamFlowState {
	if h.kind == frameOpen {
		m.getOrCreateFlow(h.streamID).sawOpenFrame = true
	}
	if h.kind == frameOpen || h.streamID == 0 {
		return &m.connFlow
	}
	return m.streamFlows[h.streamID]
}

type frameHeader struct {
	kind           byte
	streamID       uint32
	lengthOrCredit int
}

func (h frameHeader) updateCounters(own, opposite *flowDirection) {
	switch h.kind {
	case frameOpen:
		own.creditUsed++
	case frameData:
		own.creditUsed += h.lengthOrCredit
	case frameEnd:
		own.hasEOF = own.hasEOF || !own.isReset
	case frameReset:
		own.isReset = true
	case frameBlocked:
		own.isBlocked = true
	case frameCredit:
		opposite.creditGranted += h.lengthOrCredit
		opposite.isBlocked = false
	}
}

type frameParser struct {
	header      [frameHeaderSize]byte
	parsedBytes int
}

// parse consumes p and calls yield for each complete frame.
func (f *frameParser) parse(p []byte, yield func(frameHeader)) {
	for len(p) > 0 {
		copy(f.header[min(f.parsedBytes, frameHeaderSize):], p)
		h := frameHeader{f.header[0], binary.BigEndian.Uint32(f.header[1:]), int(binary.BigEndian.Uint32(f.header[5:]))}
		size := frameHeaderSize
		if h.kind == frameData || h.kind == frameClose {
			size += h.lengthOrCredit
		}
		if f.parsedBytes+len(p) < size {
			f.parsedBytes += len(p)
			return
		}
		p = p[size-f.parsedBytes:]
		f.parsedBytes = 0
		yield(h)
	}
}
