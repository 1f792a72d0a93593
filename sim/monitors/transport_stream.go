package monitors

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"lockstep/sim/sandbox"
	"lockstep/transport"
)

var (
	// The data read from a stream is a prefix of the data written to it.
	ruleReadIsPrefixOfWritten = newRule("ReadIsPrefixOfWritten")
	// A reader gets io.EOF only after the writer has called CloseWrite and all data has been read. A
	// later reset from the peer discards neither the data nor the EOF.
	ruleEOFFollowsAllData = newRule("EOFFollowsAllData")
)

// streamTagSize is the size of the ID prepended to each stream direction. The monitor uses it to match
// readers with writers on any transport. It is hidden from the processes.
const streamTagSize = 4

// A streamPipe holds the data written in one direction of a stream.
type streamPipe struct {
	unreadData  bytes.Buffer
	writeClosed bool
}

// monitoredStream monitors one end of a stream. Its fields are guarded by Checker.mu, except for receivedTag
// and unsentTag, which are only used by the reading and writing goroutines.
type monitoredStream struct {
	transport.Stream
	conn    *monitoredConn
	monitor *TransportMonitor
	// flow is the stream's TCP flow control state. It is nil if the frames cannot be observed.
	flow *streamFlowState

	// inPipe and outPipe hold the unread data in each direction. inPipe is nil until the peer's tag has
	// been read.
	inPipe, outPipe        *streamPipe
	receivedTag, unsentTag []byte
	readCalls, writeCalls  ioCallState
	// resetLocally and resetByPeer record the resets seen at this end.
	sawEOF, resetLocally, resetByPeer bool
}

// ioCallState tracks either the Read calls or the Write calls on a stream.
type ioCallState struct {
	blockedCount int
	// byteCount is the number of bytes transferred, including the tag.
	byteCount int
	deadline  time.Time
}

func (c *monitoredConn) wrapStream(inner transport.Stream, count *int) *monitoredStream {
	i := c.monitor.checker
	i.mu.Lock()
	defer i.mu.Unlock()
	s := &monitoredStream{Stream: inner, conn: c, monitor: c.monitor, outPipe: new(streamPipe)}
	s.unsentTag = binary.BigEndian.AppendUint32(nil, uint32(len(i.streamPipesByTag)))
	i.streamPipesByTag = append(i.streamPipesByTag, s.outPipe)
	if c.tcpMonitor != nil {
		s.flow = c.tcpMonitor.attachFlow(s)
	}
	c.streams = append(c.streams, s)
	*count++
	return s
}

func (s *monitoredStream) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return s.Stream.Write(p)
	}
	return s.trackWrite(p, s.Stream.Write)
}

func (s *monitoredStream) TryWrite(p []byte) bool {
	_, err := s.trackWrite(p, func(tagged []byte) (int, error) {
		if sandbox.TryWrite(s.Stream, tagged) {
			return len(tagged), nil
		}
		return 0, os.ErrDeadlineExceeded
	})
	return err == nil
}

func (s *monitoredStream) trackWrite(p []byte, write func([]byte) (int, error)) (int, error) {
	s.monitor.withLock(func() {
		s.outPipe.unreadData.Write(p)
		s.writeCalls.blockedCount++
	})
	tagged := p
	if len(s.unsentTag) > 0 {
		tagged = slices.Concat(s.unsentTag, p)
	}
	n, err := write(tagged)
	tagBytes := min(n, len(s.unsentTag))
	s.unsentTag = s.unsentTag[tagBytes:]
	s.monitor.withLock(func() {
		s.writeCalls.blockedCount--
		s.writeCalls.byteCount += n
		if errors.Is(err, os.ErrDeadlineExceeded) { // the writer may retry
			s.outPipe.unreadData.Truncate(max(0, s.outPipe.unreadData.Len()-len(p)+n-tagBytes))
		}
	})
	return n - tagBytes, err
}

func (s *monitoredStream) CloseWrite() error {
	if len(s.unsentTag) > 0 {
		if _, err := s.trackWrite(nil, s.Stream.Write); err != nil {
			return err
		}
	}
	s.monitor.withLock(func() { s.outPipe.writeClosed = true })
	return s.Stream.CloseWrite()
}

func (s *monitoredStream) Read(p []byte) (int, error) {
	for len(s.receivedTag) < streamTagSize {
		if _, err := s.trackRead(make([]byte, streamTagSize-len(s.receivedTag)), s.receiveTag); err != nil {
			return 0, err
		}
	}
	return s.trackRead(p, s.checkReceivedData)
}

func (s *monitoredStream) trackRead(p []byte, receive func([]byte)) (int, error) {
	s.monitor.withLock(func() { s.readCalls.blockedCount++ })
	n, err := s.Stream.Read(p)
	s.monitor.withLock(func() {
		s.readCalls.blockedCount--
		s.readCalls.byteCount += n
		receive(p[:n])
		switch {
		case errors.Is(err, io.EOF):
			s.sawEOF = true
			s.require(ruleEOFFollowsAllData, s.inPipe != nil && s.inPipe.writeClosed && s.inPipe.unreadData.Len() == 0,
				"Read returned io.EOF after %d bytes, but the writer did not close the stream at that offset", s.readCalls.byteCount)
		case errors.Is(err, transport.ErrStreamReset) && !s.resetLocally:
			s.resetByPeer = true
			s.require(ruleEOFFollowsAllData, s.flow == nil || !s.flow.inbound.hasEOF, "Read returned a reset although EOF arrived first")
		}
	})
	return n, err
}

func (s *monitoredStream) receiveTag(p []byte) {
	s.receivedTag = append(s.receivedTag, p...)
	if len(s.receivedTag) < streamTagSize {
		return
	}
	if tag, pipes := int(binary.BigEndian.Uint32(s.receivedTag)), s.monitor.checker.streamPipesByTag; tag < len(pipes) {
		s.inPipe = pipes[tag]
		pipes[tag] = nil
	}
}

func (s *monitoredStream) checkReceivedData(p []byte) {
	s.require(ruleReadIsPrefixOfWritten, s.inPipe != nil && bytes.Equal(p, s.inPipe.unreadData.Next(len(p))),
		"the %d bytes before stream offset %d differ from the data written", len(p), s.readCalls.byteCount)
}

func (s *monitoredStream) Reset() {
	s.monitor.withLock(func() { s.resetLocally = true })
	s.Stream.Reset()
}

func (s *monitoredStream) SetReadDeadline(t time.Time) error {
	s.monitor.withLock(func() { s.readCalls.deadline = t })
	return s.Stream.SetReadDeadline(t)
}

func (s *monitoredStream) SetWriteDeadline(t time.Time) error {
	s.monitor.withLock(func() { s.writeCalls.deadline = t })
	return s.Stream.SetWriteDeadline(t)
}

func (s *monitoredStream) Park(ready func()) bool {
	return s.monitor.parkAndCountBlocked(s.Stream, &s.readCalls.blockedCount, ready)
}

func (s *monitoredStream) isFinished() bool {
	return s.resetLocally || s.resetByPeer || s.sawEOF && s.outPipe.writeClosed
}

func (s *monitoredStream) require(r protocolRule, ok bool, format string, numbers ...int) {
	s.monitor.require(s.conn, r, ok, format, numbers...)
}

func (s *monitoredStream) checkStalls(now time.Time) {
	slack := time.Millisecond
	if s.flow == nil {
		slack = 2 * time.Second // quic-go runs on true time, and the rate of the clock may have changed since the deadline was set
	}
	for _, c := range [...]ioCallState{s.readCalls, s.writeCalls} {
		if c.blockedCount > 0 {
			pastDeadline := !c.deadline.IsZero() && now.After(c.deadline.Add(slack))
			s.require(ruleNoMissedWakeups, !pastDeadline && !s.isFinished() && !s.conn.isClosed(),
				"Read or Write is still blocked after its deadline passed or its stream or connection closed")
		}
	}
	if s.flow != nil && !s.conn.isClosed() {
		s.conn.tcpMonitor.checkStream(s)
	}
}
