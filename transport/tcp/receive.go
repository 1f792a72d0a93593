package tcp

import (
	"errors"
	"io"
	"math"

	"lockstep/transport"
)

// readLoop reads frames until the socket closes. Frames received after Close are discarded.
func (c *conn) readLoop() {
	defer c.network.untrackConn(c)
	var err error
	for err == nil {
		err = c.receiveFrame()
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errPeerDisconnected // don't let readers mistake this for a clean EOF
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropWithError(err)
}

// receiveFrame handles one frame. Any error is fatal to the connection.
func (c *conn) receiveFrame() error {
	h, payload, err := c.frameReader.readFrame()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case h.kind == frameClose:
		c.markClosed(&transport.CloseError{Reason: string(payload), Remote: true})
		return c.err
	case !c.chargeControlFrame(h):
		return errControlFrameFlood
	case c.err != nil:
		return nil
	case (h.kind == frameHello) != (c.peerInitialWindow == 0):
		return h.protocolError("a hello must be the first frame, and must not be repeated")
	case h.streamID == controlStreamID:
		return c.handleConnFrame(h)
	case h.kind == frameOpen:
		return c.handleOpenFrame(h)
	}
	if s := c.streams[h.streamID]; s != nil {
		return s.handleFrame(h, payload)
	}
	return nil // the frame raced with closing the stream
}

func (c *conn) handleConnFrame(h frameHeader) error {
	switch h.kind { //nolint:exhaustive // the other kinds are stream-level frames
	case frameHello:
		c.peerInitialWindow = int(h.value)
		if c.peerInitialWindow == 0 {
			return h.protocolError("window must not be zero")
		}
	case frameCredit:
		c.changedCond.Broadcast()
		return c.openStreamCredit.add(h)
	case frameBlocked:
		c.isPeerAwaitingCredit = true
		c.grantOpenStreamCredit()
	case framePing:
		if c.socket.writeBacklog() == 0 { // otherwise the pending data serves as the pong
			c.sendFrame(frameHeader{kind: framePong}, nil)
		}
	case framePong:
	default:
		return h.protocolError("this kind is not allowed on stream 0")
	}
	return nil
}

func (c *conn) handleOpenFrame(h frameHeader) error {
	switch {
	case c.isLocalStreamID(h.streamID) || c.streams[h.streamID] != nil:
		return h.protocolError("the stream ID is not available")
	case h.value > math.MaxUint8:
		return h.protocolError("purpose is out of range")
	case c.peerOpenStreamCredit == 0:
		return h.protocolError("too many streams")
	}
	c.peerOpenStreamCredit--
	c.peerStreamCount++
	c.acceptQueue = append(c.acceptQueue, c.newStream(h.streamID, transport.StreamPurpose(h.value)))
	c.changedCond.Broadcast()
	c.parkCallback.fire()
	return nil
}

func (c *conn) isLocalStreamID(id uint32) bool { return id%2 == c.lastStreamID%2 }

func (s *stream) handleFrame(h frameHeader, payload []byte) error {
	if s.openFramePending {
		return h.protocolError("stream has not been opened yet")
	}
	switch h.kind { //nolint:exhaustive // the other kinds are connection-level frames
	case frameData:
		s.recvCredit -= len(payload)
		if s.recvCredit < 0 || s.endReceived || s.resetErr != nil {
			return h.protocolError("stream is closed or its window is full")
		}
		n := copy(s.directReadBuf, payload)
		s.directReadBuf = s.directReadBuf[n:]
		s.recvBuf.Write(payload[n:])
		s.wakeReader()
	case frameEnd:
		s.endReceived = s.endReceived || s.resetErr == nil
		s.wakeReader()
		s.releaseIfFinished()
	case frameReset:
		s.resetErr = errResetByPeer
		s.wakeReader()
		s.writeCond.Signal()
		s.releaseIfFinished()
	case frameCredit:
		s.writeCond.Signal()
		return s.sendCredit.add(h)
	case frameBlocked:
		s.isPeerAwaitingCredit = true
		s.grantByteCredit()
		s.conn.flush(nil) // send any buffered credit
	default:
		return h.protocolError("this kind is not allowed on a stream")
	}
	return nil
}
