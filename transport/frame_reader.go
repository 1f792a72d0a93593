package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// FrameReader splits a byte stream into frames. It only allocates as data arrives, so a bogus length
// cannot exhaust memory. It is not safe for concurrent use.
type FrameReader struct {
	src io.Reader
	max int
	// buf[start:end] holds data that has been read from src but not yet returned to the caller.
	buf        []byte
	start, end int
	// pending is a read error that is deferred until the buffered data has been consumed.
	pending error
	// wantLarger is set when a read filled the whole buffer.
	wantLarger bool
	// smallFrames counts consecutive frames that would fit in keptBuffer.
	smallFrames int
	// message accumulates a message that spans multiple frames.
	message []byte

	// meter optionally limits the reader's memory. metered is the number of bytes reserved from it.
	meter   Meter
	metered int
}

// Meter limits a FrameReader's memory usage and the time it spends receiving a frame.
type Meter interface {
	// ReserveMemory is called before the reader enlarges its buffer by change bytes. If it returns an error, Read
	// returns that error. After the buffer has shrunk, Keep is called with a negative change.
	ReserveMemory(change int) error
	// OnLargeFrame is called with the length of each frame larger than OrdinaryFrame, before its payload is read.
	OnLargeFrame(length int)
	// SetAwaitingPayload is called with true before the reader blocks on the rest of a large frame, and with false
	// once the frame is complete.
	SetAwaitingPayload(rest bool)
}

// SetMeter attaches m to the reader. The caller must call Drop after the last Read.
func (f *FrameReader) SetMeter(m Meter) { f.meter = m }

// Drop releases the reader's buffer. The reader must not be used afterward.
func (f *FrameReader) Drop() {
	f.buf = nil
	f.start = 0
	f.end = 0
	f.shrunk()
}

// NewFrameReader returns a FrameReader that accepts payloads of up to maxFrame bytes. It panics if
// maxFrame is not between 0 and MaxFrame. Passing MaxFrame also enables multi-frame messages, which
// have no size limit, so use it only with trusted peers.
func NewFrameReader(src io.Reader, maxFrame int) *FrameReader {
	f := &FrameReader{src: src}
	f.SetLimit(maxFrame)
	return f
}

// SetLimit changes maxFrame for the following frames.
func (f *FrameReader) SetLimit(maxFrame int) {
	if maxFrame < 0 || maxFrame > MaxFrame {
		panic(fmt.Sprintf("transport: frame limit %d is outside the range 0..%d", maxFrame, MaxFrame))
	}
	f.max = maxFrame
}

// Read returns the next message's payload, which is valid until the next call. It returns io.EOF if src ends
// between frames, and an error wrapping io.ErrUnexpectedEOF if it ends mid-frame. Other errors are
// ErrFrameTooLarge or come from src. Read can be retried after a temporary error such as a timeout.
func (f *FrameReader) Read() ([]byte, error) {
	for {
		payload, more, err := f.frame()
		switch {
		case err == io.EOF && f.message != nil: //nolint:errorlint // frame returns io.EOF unwrapped
			return nil, fmt.Errorf("transport: stream ended inside a message: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return nil, err
		case !more && f.message == nil:
			return payload, nil
		}
		f.message = append(f.message, payload...)
		if !more {
			payload, f.message = f.message, nil
			return payload, nil
		}
	}
}

// length returns the length of the next frame's payload. The frame's header must be buffered.
func (f *FrameReader) length() (length uint32, more bool) {
	length = binary.BigEndian.Uint32(f.buf[f.start:])
	if f.max < MaxFrame {
		return length, false
	}
	return length &^ continuationBit, length&continuationBit != 0
}

// frame returns the payload of the next frame, and whether its message continues in another frame.
func (f *FrameReader) frame() (payload []byte, more bool, err error) {
	f.shrink()
	if err := f.fill(FrameHeader); err != nil {
		return nil, false, err
	}
	length, more := f.length()
	if uint64(length) > uint64(f.max) {
		return nil, false, fmt.Errorf("%w: %d bytes, limit %d", ErrFrameTooLarge, length, f.max)
	}
	whole := FrameHeader + int(length)
	if f.meter != nil && length > OrdinaryFrame {
		f.meter.OnLargeFrame(int(length))
	}
	if f.meter != nil && whole > max(readAhead, f.end-f.start) {
		f.meter.SetAwaitingPayload(true)
		defer f.meter.SetAwaitingPayload(false)
	}
	if err := f.fill(whole); err != nil {
		if f.end-f.start > FrameHeader && errors.Is(err, ErrReset) {
			testprobe.Reached(testprobe.TransportStreamResetMidFrame)
		}
		return nil, false, err
	}
	payload = f.buf[f.start+FrameHeader : f.start+whole : f.start+whole]
	f.start += whole
	if whole > keptBuffer {
		f.smallFrames = 0
	} else {
		f.smallFrames++
	}
	return payload, more, nil
}

// fill reads until n bytes are buffered.
func (f *FrameReader) fill(n int) error {
	for empty := 0; f.end-f.start < n; {
		if f.pending != nil {
			return f.takePending()
		}
		if err := f.ensureSpace(); err != nil {
			return err
		}
		space := f.buf[f.end:]
		read, err := f.src.Read(space)
		f.end += read
		f.pending = err
		f.wantLarger = read == len(space)
		if read == 0 && err == nil {
			empty++
			if empty == maxEmptyReads {
				return io.ErrNoProgress
			}
			continue
		}
		empty = 0
	}
	return nil
}

func (f *FrameReader) takePending() error {
	err := f.pending
	f.pending = nil
	if errors.Is(err, io.EOF) {
		// io.EOF is permanent: the next Read must not call src again.
		f.pending = err
		if f.start != f.end {
			return fmt.Errorf("transport: stream ended inside a frame: %w", io.ErrUnexpectedEOF)
		}
		return io.EOF
	}
	return err
}

// ensureSpace makes room for at least one more byte. The buffer grows only when it is full and at most
// doubles, so it never exceeds twice the size of the received data.
func (f *FrameReader) ensureSpace() error {
	switch {
	case f.buf == nil:
		f.buf = make([]byte, firstReadBuffer)
	case f.start == f.end:
		f.start, f.end = 0, 0
		if f.wantLarger && len(f.buf) < readAhead && f.grow(2*len(f.buf)) == nil {
			f.buf = make([]byte, 2*len(f.buf))
		}
	case f.end < len(f.buf):
	case f.start > 0:
		f.end = copy(f.buf, f.buf[f.start:f.end])
		f.start = 0
	default:
		size := min(2*len(f.buf), max(readAhead, FrameHeader+f.max))
		if err := f.grow(size); err != nil {
			return err
		}
		larger := make([]byte, size)
		f.end = copy(larger, f.buf)
		f.buf = larger
	}
	return nil
}

// grow reserves memory from the meter for a buffer of size bytes.
func (f *FrameReader) grow(size int) error {
	if f.meter == nil || size <= max(freeBuffer, f.metered) {
		return nil
	}
	if err := f.meter.ReserveMemory(size - f.metered); err != nil {
		return err
	}
	f.metered = size
	return nil
}

// shrunk returns unused memory to the meter.
func (f *FrameReader) shrunk() {
	if f.metered > len(f.buf) {
		_ = f.meter.ReserveMemory(len(f.buf) - f.metered) // releasing cannot fail
		f.metered = len(f.buf)
	}
}

// shrink releases a large buffer after many consecutive small frames, or immediately if the reader has a Meter.
func (f *FrameReader) shrink() {
	if len(f.buf) > keptBuffer && f.start == f.end && (f.smallFrames >= smallFramesBeforeShrink || f.meter != nil) {
		f.buf = make([]byte, readAhead)
		f.start = 0
		f.end = 0
		f.shrunk()
	}
}

// ReadMessage resets m and reads the next frame into it. It returns ErrMalformed or any error from
// FrameReader.Read.
func ReadMessage(f *FrameReader, m proto.Message) error {
	payload, err := f.Read()
	if err != nil {
		return err
	}
	return DecodeMessage(payload, m)
}

// DecodeMessage resets m and decodes a frame's payload into it. m keeps no reference to payload.
// The error wraps ErrMalformed.
func DecodeMessage(payload []byte, m proto.Message) error {
	if lockstepv1.DecodeFrequent(payload, m) {
		return nil
	}
	if err := proto.Unmarshal(payload, m); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrMalformed, m.ProtoReflect().Descriptor().Name(), err)
	}
	return nil
}
