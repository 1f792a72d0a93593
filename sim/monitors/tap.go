package monitors

import (
	"encoding/binary"

	"lockstep/transport"
)

// StreamEnd describes one end of a stream.
type StreamEnd struct {
	LocalHost, RemoteHost string
	// PeerIdentity is the identity authenticated by the transport.
	PeerIdentity transport.Peer
	// ProcessID and ConnID identify the local process and connection. Both are unique within a run.
	ProcessID, ConnID uint64
	Purpose           transport.StreamPurpose
	// IsOpener is true on the side that opened the stream.
	IsOpener bool
	// DialAddress is "" for inbound connections.
	DialAddress  string
	ConnClosedCh <-chan struct{}
}

// A streamMonitor sees the messages at one end of a stream. Its methods are called with mu held, and must not keep the payload.
type streamMonitor interface {
	// observeSent is called just before the last bytes of a message are written.
	observeSent(payload []byte)
	// observeReceived is called when the process has read the end of a message, before it can act on it.
	observeReceived(payload []byte)
}

// StreamTap passes the plaintext at one end of a stream to the monitors.
type StreamTap struct {
	checker                 *Checker
	monitors                []streamMonitor
	inSplitter, outSplitter messageSplitter
}

// NewStreamTap returns a tap for one end of a new stream.
func (chk *Checker) NewStreamTap(end StreamEnd) *StreamTap {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	return &StreamTap{checker: chk, monitors: chk.streamMonitors(end)}
}

// streamMonitors returns the monitors that apply to a stream. The caller holds mu.
func (chk *Checker) streamMonitors(end StreamEnd) []streamMonitor {
	return append(chk.peerStreamMonitors(end), chk.servingStreamMonitors(end)...)
}

// RecordWrite records bytes that the process is about to write.
func (t *StreamTap) RecordWrite(p []byte) {
	t.dispatchMessages(&t.outSplitter, p, streamMonitor.observeSent)
}

// RecordRead records bytes that the process has read.
func (t *StreamTap) RecordRead(p []byte) {
	t.dispatchMessages(&t.inSplitter, p, streamMonitor.observeReceived)
}

func (t *StreamTap) dispatchMessages(s *messageSplitter, p []byte, observe func(streamMonitor, []byte)) {
	if len(t.monitors) == 0 {
		return
	}
	t.checker.mu.Lock()
	defer t.checker.mu.Unlock()
	s.split(p, func(payload []byte) {
		for _, m := range t.monitors {
			observe(m, payload)
		}
	})
}

// messageSplitter splits one direction of a stream into messages. It does not use
// transport.FrameReader, which is under test.
type messageSplitter struct {
	partialFrame   []byte
	partialMessage []byte // the payloads of earlier frames of the current message
}

// split buffers p and calls yield for each complete message.
func (s *messageSplitter) split(p []byte, yield func(payload []byte)) {
	const continuationBit = 1 << 31
	s.partialFrame = append(s.partialFrame, p...)
	unread := s.partialFrame
	for len(unread) >= transport.FrameHeaderSize {
		header := binary.BigEndian.Uint32(unread)
		end := transport.FrameHeaderSize + int(header&^continuationBit)
		if len(unread) < end {
			break
		}
		s.partialMessage = append(s.partialMessage, unread[transport.FrameHeaderSize:end]...)
		unread = unread[end:]
		if header&continuationBit == 0 {
			yield(s.partialMessage)
			s.partialMessage = s.partialMessage[:0]
		}
	}
	if len(unread) < len(s.partialFrame) {
		s.partialFrame = append(s.partialFrame[:0], unread...)
	}
}
