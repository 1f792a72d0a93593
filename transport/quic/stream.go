package quic

import (
	"errors"
	"fmt"
	"time"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
)

// maxCoalescedWrite is the size limit for combining a stream's first write with its purpose byte. A larger
// write is sent separately to avoid copying it.
const maxCoalescedWrite = 16 << 10

// stream wraps a QUIC stream whose first byte is its transport.StreamPurpose.
type stream struct {
	quicStream *quicgo.Stream
	purpose    transport.StreamPurpose
	// isPurposeUnsent is set until the purpose byte has been sent with the first write. Only the writing
	// goroutine may access it.
	isPurposeUnsent bool
	writeClosed     bool
}

var _ transport.Stream = (*stream)(nil)

// Purpose implements transport.Stream.
func (s *stream) Purpose() transport.StreamPurpose { return s.purpose }

// Read implements transport.Stream.
func (s *stream) Read(p []byte) (int, error) {
	n, err := s.quicStream.Read(p)
	err = translateStreamError("read", err)
	if errors.Is(err, transport.ErrStreamReset) {
		s.Reset() // reset our side too, to free the stream slot
	}
	return n, err
}

// Write implements transport.Stream.
func (s *stream) Write(p []byte) (int, error) {
	if s.isPurposeUnsent && len(p) > 0 {
		return s.writeWithPurpose(p)
	}
	n, err := s.quicStream.Write(p)
	return n, translateStreamError("write", err)
}

// writeWithPurpose sends the purpose byte followed by p, in one packet if they fit.
func (s *stream) writeWithPurpose(p []byte) (int, error) {
	if len(p) > maxCoalescedWrite {
		if err := s.writePurpose(); err != nil {
			return 0, err
		}
		return s.Write(p)
	}
	prefixed := make([]byte, 1+len(p))
	prefixed[0] = byte(s.purpose)
	copy(prefixed[1:], p)
	n, err := s.quicStream.Write(prefixed)
	if n > 0 {
		s.isPurposeUnsent = false
		n--
	}
	return n, translateStreamError("write", err)
}

func (s *stream) writePurpose() error {
	n, err := s.quicStream.Write([]byte{byte(s.purpose)})
	if n > 0 {
		s.isPurposeUnsent = false
	}
	return translateStreamError("write", err)
}

// CloseWrite implements transport.Stream.
func (s *stream) CloseWrite() error {
	if s.writeClosed {
		return nil
	}
	if s.isPurposeUnsent {
		if err := s.writePurpose(); err != nil {
			return err
		}
	}
	if err := s.quicStream.Close(); err != nil {
		return fmt.Errorf("%w: %w", transport.ErrStreamReset, err)
	}
	s.writeClosed = true
	return nil
}

// Reset implements transport.Stream.
func (s *stream) Reset() {
	s.quicStream.CancelWrite(codeStreamReset)
	s.quicStream.CancelRead(codeStreamReset)
}

// SetReadDeadline implements transport.Stream.
func (s *stream) SetReadDeadline(t time.Time) error { return s.quicStream.SetReadDeadline(t) }

// SetWriteDeadline implements transport.Stream.
func (s *stream) SetWriteDeadline(t time.Time) error { return s.quicStream.SetWriteDeadline(t) }
