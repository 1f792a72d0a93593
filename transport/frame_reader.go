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
	src          io.Reader
	maxFrameSize int
	buf          []byte
	// buf[readPos:writePos] holds data that has been read from src but not yet returned to the caller.
	readPos, writePos int
	// pendingErr is deferred until the buffered data has been consumed.
	pendingErr error
	// shouldGrowBuffer is set when a read filled the whole buffer.
	shouldGrowBuffer bool
	// smallFrameCount counts consecutive frames that would fit in maxRetainedBuffer.
	smallFrameCount int
	// partialMessage accumulates a message that spans multiple frames.
	partialMessage []byte

	// meter optionally limits the reader's memory. reservedBytes is the amount reserved from it.
	meter         ReadMeter
	reservedBytes int
}

// ReadMeter limits a FrameReader's memory usage and the time it spends receiving a frame.
type ReadMeter interface {
	// ReserveMemory is called before the reader's buffer grows by change bytes. If it returns an error,
	// Read returns that error. After the buffer has shrunk, it is called with a negative change.
	ReserveMemory(change int) error
	// OnLargeFrame is called with the length of each frame larger than LargeFrameThreshold, before
	// its payload is read.
	OnLargeFrame(length int)
	// SetAwaitingPayload is called with true before the reader blocks on the rest of a large frame, and with false
	// once the frame is complete.
	SetAwaitingPayload(awaiting bool)
}

// SetMeter attaches m to the reader. The caller must call ReleaseBuffer after the last Read.
func (f *FrameReader) SetMeter(m ReadMeter) { f.meter = m }

// ReleaseBuffer releases the reader's buffer. The reader must not be used afterward.
func (f *FrameReader) ReleaseBuffer() {
	f.buf = nil
	f.readPos = 0
	f.writePos = 0
	f.releaseUnusedMemory()
}

// NewFrameReader returns a FrameReader that accepts payloads of up to maxFrame bytes. It panics if
// maxFrame is not between 0 and MaxFrameSize. Passing MaxFrameSize also enables multi-frame messages, which
// have no size limit, so use it only with trusted peers.
func NewFrameReader(src io.Reader, maxFrame int) *FrameReader {
	f := &FrameReader{src: src}
	f.SetMaxFrameSize(maxFrame)
	return f
}

// SetMaxFrameSize changes maxFrame for the following frames.
func (f *FrameReader) SetMaxFrameSize(maxFrame int) {
	if maxFrame < 0 || maxFrame > MaxFrameSize {
		panic(fmt.Sprintf("transport: frame limit %d is outside the range 0..%d", maxFrame, MaxFrameSize))
	}
	f.maxFrameSize = maxFrame
}

// Read returns the next message's payload, which is valid until the next call. It returns io.EOF if src ends
// between frames, and an error wrapping io.ErrUnexpectedEOF if it ends mid-frame. Other errors are
// ErrFrameTooLarge or come from src. Read can be retried after a temporary error such as a timeout.
func (f *FrameReader) Read() ([]byte, error) {
	for {
		payload, more, err := f.readFrame()
		switch {
		case err == io.EOF && f.partialMessage != nil: //nolint:errorlint // readFrame returns io.EOF unwrapped
			return nil, fmt.Errorf("transport: stream ended inside a message: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return nil, err
		case !more && f.partialMessage == nil:
			return payload, nil
		}
		f.partialMessage = append(f.partialMessage, payload...)
		if !more {
			payload, f.partialMessage = f.partialMessage, nil
			return payload, nil
		}
	}
}

// nextFrameLength returns the length of the next frame's payload. The frame's header must be buffered.
func (f *FrameReader) nextFrameLength() (length uint32, more bool) {
	length = binary.BigEndian.Uint32(f.buf[f.readPos:])
	if f.maxFrameSize < MaxFrameSize {
		return length, false
	}
	return length &^ continuationBit, length&continuationBit != 0
}

// readFrame returns the payload of the next frame, and whether its message continues in another frame.
func (f *FrameReader) readFrame() (payload []byte, more bool, err error) {
	f.maybeShrinkBuffer()
	if err := f.fillBuffer(FrameHeaderSize); err != nil {
		return nil, false, err
	}
	length, more := f.nextFrameLength()
	if uint64(length) > uint64(f.maxFrameSize) {
		return nil, false, fmt.Errorf("%w: %d bytes, limit %d", ErrFrameTooLarge, length, f.maxFrameSize)
	}
	frameSize := FrameHeaderSize + int(length)
	if f.meter != nil && length > LargeFrameThreshold {
		f.meter.OnLargeFrame(int(length))
	}
	if f.meter != nil && frameSize > max(readAheadSize, f.writePos-f.readPos) {
		f.meter.SetAwaitingPayload(true)
		defer f.meter.SetAwaitingPayload(false)
	}
	if err := f.fillBuffer(frameSize); err != nil {
		if f.writePos-f.readPos > FrameHeaderSize && errors.Is(err, ErrStreamReset) {
			testprobe.Reached(testprobe.TransportStreamResetMidFrame)
		}
		return nil, false, err
	}
	payload = f.buf[f.readPos+FrameHeaderSize : f.readPos+frameSize : f.readPos+frameSize]
	f.readPos += frameSize
	if frameSize > maxRetainedBuffer {
		f.smallFrameCount = 0
	} else {
		f.smallFrameCount++
	}
	return payload, more, nil
}

func (f *FrameReader) fillBuffer(n int) error {
	for empty := 0; f.writePos-f.readPos < n; {
		if f.pendingErr != nil {
			return f.takePendingErr()
		}
		if err := f.ensureSpace(); err != nil {
			return err
		}
		space := f.buf[f.writePos:]
		read, err := f.src.Read(space)
		f.writePos += read
		f.pendingErr = err
		f.shouldGrowBuffer = read == len(space)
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

func (f *FrameReader) takePendingErr() error {
	err := f.pendingErr
	f.pendingErr = nil
	if errors.Is(err, io.EOF) {
		// io.EOF is permanent: the next Read must not call src again.
		f.pendingErr = err
		if f.readPos != f.writePos {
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
		f.buf = make([]byte, initialReadBufferSize)
	case f.readPos == f.writePos:
		f.readPos, f.writePos = 0, 0
		if f.shouldGrowBuffer && len(f.buf) < readAheadSize && f.reserveMemory(2*len(f.buf)) == nil {
			f.buf = make([]byte, 2*len(f.buf))
		}
	case f.writePos < len(f.buf):
	case f.readPos > 0:
		f.writePos = copy(f.buf, f.buf[f.readPos:f.writePos])
		f.readPos = 0
	default:
		size := min(2*len(f.buf), max(readAheadSize, FrameHeaderSize+f.maxFrameSize))
		if err := f.reserveMemory(size); err != nil {
			return err
		}
		larger := make([]byte, size)
		f.writePos = copy(larger, f.buf)
		f.buf = larger
	}
	return nil
}

func (f *FrameReader) reserveMemory(size int) error {
	if f.meter == nil || size <= max(maxUnmeteredBuffer, f.reservedBytes) {
		return nil
	}
	if err := f.meter.ReserveMemory(size - f.reservedBytes); err != nil {
		return err
	}
	f.reservedBytes = size
	return nil
}

func (f *FrameReader) releaseUnusedMemory() {
	if f.reservedBytes > len(f.buf) {
		_ = f.meter.ReserveMemory(len(f.buf) - f.reservedBytes) // releasing cannot fail
		f.reservedBytes = len(f.buf)
	}
}

// maybeShrinkBuffer releases a large buffer after many consecutive small frames, or immediately if
// the reader has a ReadMeter.
func (f *FrameReader) maybeShrinkBuffer() {
	if len(f.buf) > maxRetainedBuffer && f.readPos == f.writePos && (f.smallFrameCount >= smallFramesBeforeShrink || f.meter != nil) {
		f.buf = make([]byte, readAheadSize)
		f.readPos = 0
		f.writePos = 0
		f.releaseUnusedMemory()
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
	if lockstepv1.DecodeFastPath(payload, m) {
		return nil
	}
	if err := proto.Unmarshal(payload, m); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrMalformed, m.ProtoReflect().Descriptor().Name(), err)
	}
	return nil
}
