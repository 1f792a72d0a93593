package tcp

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"lockstep/transport"
)

// kind says what a frame means. Kinds travel over the network.
type kind uint8

const (
	// kindHello is the first frame of each side. Its value is the initial window of each stream.
	kindHello kind = 1 + iota
	// kindOpen begins a stream. Its value is the purpose.
	kindOpen
	// kindData is followed by as many bytes of a stream as its value says.
	kindData
	// kindEnd says that the sender writes no more on a stream.
	kindEnd
	// kindReset abandons a stream in both directions.
	kindReset
	// kindCredit allows as many more bytes on a stream as its value says. For wholeConn, it allows more streams.
	kindCredit
	// kindBlocked says that the sender waits for a kindCredit.
	kindBlocked
	// kindPing asks for a kindPong.
	kindPing
	kindPong
	// kindClose ends the connection. It is followed by a reason, whose length is its value. In place of kindHello, it says that
	// the listener is busy.
	kindClose
)

const (
	// headerSize is the size of a frame's kind, stream and value. The numbers are big endian.
	headerSize = 1 + 4 + 4
	// wholeConn is the stream of frames that concern the connection. The dialer's streams are odd, and the others even.
	wholeConn = 0
)

// header is a frame without the bytes that follow it.
type header struct {
	kind          kind
	stream, value uint32
}

func (h header) appendTo(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(append(dst, byte(h.kind)), h.stream), h.value)
}

// buffers lends memory for one frame, so that an idle connection keeps none.
var buffers = sync.Pool{New: func() any { return new([record]byte) }}

// frames reads the frames of a connection.
type frames struct {
	from   io.Reader
	header [headerSize]byte
	lent   *[record]byte
}

// next returns a frame. The payload is valid until the next call.
func (f *frames) next() (h header, payload []byte, err error) {
	if f.lent != nil {
		buffers.Put(f.lent)
		f.lent = nil
	}
	if _, err := io.ReadFull(f.from, f.header[:]); err != nil {
		return h, nil, err
	}
	h = header{kind(f.header[0]), binary.BigEndian.Uint32(f.header[1:]), binary.BigEndian.Uint32(f.header[5:])}
	switch {
	case h.value > maxCredit, h.kind == kindData && h.value > maxPayload, h.kind == kindClose && h.value > transport.MaxCloseReason:
		return h, nil, h.violates("its value is too large")
	case h.kind == kindData, h.kind == kindClose:
		f.lent = buffers.Get().(*[record]byte)
		payload = f.lent[:h.value]
		_, err = io.ReadFull(f.from, payload)
	}
	return h, payload, err
}

// violates returns the error for a frame that the protocol does not allow.
func (h header) violates(why string) error {
	return fmt.Errorf("the peer has sent an invalid frame (kind %d, stream %d, value %d): %s", h.kind, h.stream, h.value, why)
}
