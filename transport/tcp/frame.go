package tcp

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"lockstep/transport"
)

// frameKind is a frame type. The values are part of the wire protocol.
type frameKind uint8

const (
	// frameHello is the first frame that each side sends. Its value is the initial stream window.
	frameHello frameKind = 1 + iota
	// frameOpen opens a stream. The header's value field holds the stream's transport.StreamPurpose.
	frameOpen
	// frameData carries stream data. Its value is the payload length.
	frameData
	// frameEnd closes the sender's side of a stream.
	frameEnd
	// frameReset aborts a stream in both directions.
	frameReset
	// frameCredit grants flow control credit. The header's value field is the number of additional bytes
	// allowed on the stream. If the stream ID is 0, it is the number of additional streams allowed.
	frameCredit
	// frameBlocked indicates that the sender has run out of credit.
	frameBlocked
	// framePing is a keepalive probe. The peer responds with framePong.
	framePing
	framePong
	// frameClose closes the connection. Its payload is the reason, and its value is the payload length. A
	// busy listener sends it instead of frameHello.
	frameClose
)

const (
	// headerSize is the size of a frame header: a one-byte kind, a four-byte stream ID and a four-byte
	// value. Integers are big endian.
	headerSize = 1 + 4 + 4
	// controlStreamID is the stream ID for connection-level frames. The dialer opens odd-numbered streams and
	// the listener even-numbered ones.
	controlStreamID = 0
)

type frameHeader struct {
	kind            frameKind
	streamID, value uint32
}

func (h frameHeader) appendTo(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(append(dst, byte(h.kind)), h.streamID), h.value)
}

// frameBufferPool keeps idle connections from holding buffers.
var frameBufferPool = sync.Pool{New: func() any { return new([maxTLSRecord]byte) }}

type frameReader struct {
	src        io.Reader
	headerBuf  [headerSize]byte
	payloadBuf *[maxTLSRecord]byte
}

// readFrame returns a frame. The payload is valid until the next call.
func (f *frameReader) readFrame() (h frameHeader, payload []byte, err error) {
	if f.payloadBuf != nil {
		frameBufferPool.Put(f.payloadBuf)
		f.payloadBuf = nil
	}
	if _, err := io.ReadFull(f.src, f.headerBuf[:]); err != nil {
		return h, nil, err
	}
	h = frameHeader{frameKind(f.headerBuf[0]), binary.BigEndian.Uint32(f.headerBuf[1:]), binary.BigEndian.Uint32(f.headerBuf[5:])}
	switch {
	case h.value > maxFlowCredit, h.kind == frameData && h.value > maxPayload, h.kind == frameClose && h.value > transport.MaxCloseReasonSize:
		return h, nil, h.protocolError("value is too large")
	case h.kind == frameData, h.kind == frameClose:
		f.payloadBuf = frameBufferPool.Get().(*[maxTLSRecord]byte)
		payload = f.payloadBuf[:h.value]
		_, err = io.ReadFull(f.src, payload)
	}
	return h, payload, err
}

func (h frameHeader) protocolError(reason string) error {
	return fmt.Errorf("received an invalid frame (kind %d, stream %d, value %d): %s", h.kind, h.streamID, h.value, reason)
}
